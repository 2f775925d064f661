"""What is measured at the end of each cycle."""

import os
import re
import statistics
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from support.client import Client
from support.waiting import wait_until

from old_age.counters import expect
from old_age.servers import OperatedMember, Servers

# {what was measured, with its unit: value}
Sample = dict[str, float]

MIB = 1 << 20
LATENCY_REQUESTS = 1000
PROBE = "/probe"
# A server finds its empty pages within a second, keeps them for another, and returns them in its next round. It does not report that.
RETURN_SECONDS = 3
# Gauges of `mntr` that must return to 0 after each cycle.
TRANSIENT = ("global_sessions", "ephemerals_count", "watch_count", "watch_memory_bytes", "outstanding_requests")


def named(servers: Servers) -> dict[str, OperatedMember]:
    return {"steady": servers.steady, "paused": servers.paused, "restarted": servers.restarted}


def measure_files(servers: Servers, backups: Path) -> Sample:
    sample = {}
    for name, directory in {**{name: Path(one.server.data_dir) for name, one in named(servers).items()}, "backups": backups}.items():
        files = []
        for path in directory.rglob("*"):
            # A server writes its small files under a temporary name, and renames them.
            with suppress(FileNotFoundError):
                files.append(path.stat())
        sample[f"disk space, MiB: {name}"] = sum(file.st_blocks for file in files) * 512 / MIB
        sample[f"files: {name}"] = len(files)
    return sample


def process_status(member: OperatedMember) -> dict[str, int]:
    text = Path(f"/proc/{member.server.pid}/status").read_text()
    return {name: int(value) for name, value in re.findall(r"^(\w+):\s+(\d+)", text, re.M)}


def measure_processes(servers: Servers) -> Sample:
    """Waits until the clients' traces are gone."""
    sample: Sample = {}
    for name, member in named(servers).items():
        def left() -> dict[str, float | None]:
            return {gauge: value for gauge in TRANSIENT if (value := member.metric(gauge)) != 0}

        wait_until(lambda: not left(), lambda: f"all clients have gone, but server {member.number} reports {left()}")
        expect(member.metric("digest_mismatches_count"), 0, f"digest mismatches on server {member.number}")
        sample[f"file descriptors: {name}"] = len(os.listdir(f"/proc/{member.server.pid}/fd"))
        sample[f"threads: {name}"] = process_status(member)["Threads"]
        sample[f"metric series: {name}"] = len(member.metric_series())
        sample[f"znodes: {name}"] = float(member.mntr()["znode_count"])
    time.sleep(RETURN_SECONDS)
    for name, member in named(servers).items():
        status = process_status(member)
        # The pages of the binary are left out, because the kernel drops them when it likes.
        sample[f"memory, MiB: {name}"] = (status["RssAnon"] + status["VmSwap"]) * 1024 / MIB
    return sample


def measure_latency(servers: Servers, control: Servers) -> Sample:
    """The median latency at the leader, and its ratio to that of the idle ensemble `control`.

    The speed of a machine and its disk drifts by more than 10% in two hours. Requests go to both ensembles in turn, so the ratio
    does not depend on that.
    """
    clients = [ensemble.client(ensemble.wait_for_roles()) for ensemble in (servers, control)]
    requests: dict[str, Callable[[Client], object]] = {"write": lambda client: client.set(PROBE, bytes(100)),
                                                       "read": lambda client: client.get(PROBE)}
    for client in clients:
        client.create(PROBE)
    sample = {}
    for name, request in requests.items():
        times: dict[Client, list[float]] = {client: [] for client in clients}
        for _ in range(LATENCY_REQUESTS):
            for client in clients:
                began = time.perf_counter()
                request(client)
                times[client].append(time.perf_counter() - began)
        aged, idle = map(statistics.median, times.values())
        sample[f"{name} latency, relative to the idle ensemble"] = aged / idle
        sample[f"{name} latency, µs"] = aged * 1e6
    for client in clients:
        client.delete(PROBE)
        client.close_session()
    return sample
