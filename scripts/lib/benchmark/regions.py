"""Rows about three members that are 70 ms apart. Clients are next to their servers.

The IP packets are delayed (tests/system/support/distance.py), so TCP's handshakes and windows take part. That needs root.
"""

import json
import multiprocessing
import signal
import statistics
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor

from faults.failover_time import MeasuredEnsemble
from support.client import Client
from support.distance import Distance, long_lines
from support.ensemble import Ensemble, Member
from support.named_hosts import enter_network_now
from support.network_namespaces import PartitionedEnsemble
from support.waiting import wait_until

from .bench import Bench
from .record import Report
from .rows import REGION_ROUND_TRIP_MS, Row
from .server_kinds import server_kind

SIZE = 3
# Per second of --seconds.
REQUESTS = 10
POLL_SECONDS = 0.005
# TCP's window takes a number of round trips to open.
RAMP_UP_SECONDS = 2


def measure(bench: Bench, rows: list[Row]) -> None:
    for kind in bench.contenders:
        # The network namespaces must not outlast these rows.
        with bench.attempt(f"regions of {kind}"), ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as child:
            for row, number, report in child.submit(measure_kind, bench, rows, kind).result():
                bench.keep(row, kind, number, report)


def measure_kind(bench: Bench, rows: list[Row], kind: str) -> list[tuple[Row, int, Report]]:
    enter_network_now(SIZE)
    measured = MeasuredEnsemble(server_kind(bench, kind), PartitionedEnsemble)
    reports = []
    with long_lines(SIZE, Distance()) as lines, measured.ensemble as ensemble:
        try:
            measured.set_up()
            # At a distance, far too few requests would pass to warm up a JVM.
            load(bench, ensemble.members, bench.options.warmup)
            lines.set_distance(Distance((REGION_ROUND_TRIP_MS,)))
            for row in rows:
                for number in range(1, bench.options.rounds + 1):
                    reports.append((row, number, STEPS[row.name](bench, measured)))
        finally:
            measured.stop()
    return reports


def roles(ensemble: Ensemble) -> tuple[Member, list[Member]]:
    """The leader, and the followers by their IDs."""
    leader = ensemble.wait_for_roles()
    return leader, [member for member in ensemble if member is not leader]


def median_ms(bench: Bench, request: Callable[[], object]) -> float:
    times = []
    for _ in range(1 + int(REQUESTS * bench.options.seconds)):
        began = time.monotonic()
        request()
        times.append(time.monotonic() - began)
    return statistics.median(times) * 1000


def at_both(bench: Bench, measured: MeasuredEnsemble, request: Callable[[Client], object]) -> Report:
    leader, followers = roles(measured.ensemble)
    with leader.connect() as near, followers[0].connect() as far:
        return {"leader_ms": median_ms(bench, lambda: request(near)), "follower_ms": median_ms(bench, lambda: request(far))}


def writes(bench: Bench, measured: MeasuredEnsemble) -> Report:
    return at_both(bench, measured, lambda client: client.set("/", bytes(1024)))


def syncs(bench: Bench, measured: MeasuredEnsemble) -> Report:
    return at_both(bench, measured, Client.sync)


def load(bench: Bench, members: list[Member], seconds: float) -> Report:
    servers = ",".join(f"{member.host}:{member.port}" for member in members)
    command = [*bench.options.bench, "load", "--ops", "set", "--connections", "16", "--depth", "32", "--znodes", "64",
               "--seconds", str(seconds), "--warmup", str(RAMP_UP_SECONDS), "--server", servers, "--json"]
    report: Report = json.loads(subprocess.check_output(command, timeout=seconds + 600))
    return report


def pipelined_writes(bench: Bench, measured: MeasuredEnsemble) -> Report:
    _, followers = roles(measured.ensemble)
    return load(bench, followers[:1], bench.options.seconds)


def moved_session(bench: Bench, measured: MeasuredEnsemble) -> Report:
    _, followers = roles(measured.ensemble)
    client = followers[0].connect()

    def move_and_read() -> None:
        nonlocal client
        client.close()
        followers.reverse()
        client = followers[0].resume_session(client)
        client.get("/")

    report = {"moved_ms": median_ms(bench, move_and_read)}
    client.close_session()
    return report


def failover(_bench: Bench, measured: MeasuredEnsemble) -> Report:
    measured.measure(signal.SIGKILL)
    return {"gap_ms": measured.gaps_ms[signal.SIGKILL][-1]}


def rejoin(_bench: Bench, measured: MeasuredEnsemble) -> Report:
    """The follower with the lower ID takes longer, because it has to ask for a call back."""
    _, (follower, _) = roles(measured.ensemble)
    follower.stop()
    began = time.monotonic()
    follower.launch()
    wait_until(lambda: follower.mode() == "follower", f"server {follower.number} does not rejoin", poll_seconds=POLL_SECONDS)
    return {"rejoin_ms": (time.monotonic() - began) * 1000}


STEPS = {"regions-write": writes, "regions-sync": syncs, "regions-pipelined": pipelined_writes, "regions-moved": moved_session,
         "regions-failover": failover, "regions-rejoin": rejoin}
