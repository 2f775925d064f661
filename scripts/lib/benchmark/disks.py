"""Rows about a disk that is slow or hangs: what clients notice, and how much memory the server needs.

slow_disk.c replaces the server's fdatasync and fsync. One load runs through all phases and reports every
second by itself. A phase consists of the seconds that lie completely in it.
"""

import contextlib
import fcntl
import statistics
import subprocess
import time
from pathlib import Path

from . import servers

SOURCE = Path(__file__).resolve().parent / "slow_disk.c"
COMPILE_SECONDS_MAX = 60
SLOW_MS = 100
STUCK_SECONDS, STUCK_SECONDS_QUICK = 10, 3
# Beside the gets, some connections write: (connections, writes per second of all together). These writes are so rare that they
# cost the gets little, and the same amount with a slow disk: a connection's next write comes after two flushes at the earliest.
# While the disk hangs, each of 400 connections soon has a write that waits, or 8,000 get one after the other.
WRITERS = {"disk-slow": (8, 20), "disk-stuck": (400, 400), "disk-stuck-many": (8000, 800)}
# The writers run this much longer than the gets, because they start before them and end after them.
SPARE_SECONDS = 4
WAIT_SECONDS_MAX = 200


class Disk:
    """Slows down or stops the flushes of a server. Must be made before the server starts."""

    def __init__(self, bench, server):
        self.server, self.library = server, library(bench)
        self.path = server.directory / "disk"
        self.path.touch()
        self.lock = contextlib.ExitStack()
        server.environment |= {"LD_PRELOAD": self.library, "SLOW_DISK": str(self.path)}

    def check(self):
        """Fails if the server has not loaded slow_disk.so. A static binary does not, and would look unaffected by the disk."""
        for pid in self.server.pids:
            if Path(self.library).name not in Path(f"/proc/{pid}/maps").read_text():
                raise RuntimeError(f"{self.server.name} has not loaded {self.library}, so its disk cannot be slowed down; "
                                   "is it a static binary?")

    def slow(self):
        self.path.write_text(str(SLOW_MS))

    def hang(self):
        """Every flush waits until `heal`."""
        file = self.lock.enter_context(open(self.path, "rb"))
        fcntl.flock(file, fcntl.LOCK_EX)

    def heal(self):
        self.lock.close()
        self.path.write_text("")


def library(bench):
    """Returns the path of slow_disk.so, and compiles it the first time."""
    path = Path(bench.directory) / "slow_disk.so"
    if not path.exists():
        command = ["cc", "-O2", "-shared", "-fPIC", "-o", str(path), str(SOURCE)]
        subprocess.run(command, check=True, timeout=COMPILE_SECONDS_MAX)
    return str(path)


def slow(bench, row, kind, number):
    """One server, a slow disk, gets and a few writes."""
    one_server(bench, row, kind, number, Disk.slow, phase_seconds(bench.options))


def stuck(bench, row, kind, number):
    """One server, a disk that hangs, gets and writes that wait. The row fails if a write is not acknowledged in the end."""
    seconds = STUCK_SECONDS_QUICK if bench.options.quick else STUCK_SECONDS
    one_server(bench, row, kind, number, Disk.hang, seconds)


def one_server(bench, row, kind, number, trouble, trouble_seconds):
    """`trouble` is the method of Disk that begins the second phase."""
    seconds = phase_seconds(bench.options)
    connections, rate = WRITERS[row.name]
    connections = min(connections, bench.options.per_process)
    server = bench.make(kind)
    disk = Disk(bench, server)
    generators = []
    try:
        server.start()
        disk.check()
        bench.warm(server)
        writers = ["load", "--ops", "set", "--root", "/writers", "--connections", str(connections), "--rate", str(rate),
                   "--per-second", "--seconds", str(2 * seconds + trouble_seconds + SPARE_SECONDS)]
        generators.append(server.start_holding(writers))
        report = run_phases(server, server, ["--ops", "get"], [
            ("before", seconds, None), ("during", trouble_seconds, lambda: trouble(disk)), ("after", seconds, disk.heal),
        ])
        writes = servers.finish_bench(generators[0], WAIT_SECONDS_MAX)
    finally:
        disk.heal()
        servers.kill_all(generators)
        server.remove()
    bench.keep(row, kind, number, report | {
        "trouble_seconds": trouble_seconds, "writers": connections, "writes_per_second": rate,
        "get_max_ms": report["load"]["max_us"] / 1000,
        "write_max_ms": writes["max_us"] / 1000, "writes": writes,
    }, writers)


def slow_follower(bench, row, kind, number):
    """Three servers. The disk of one is slow, and clients use the other two."""
    seconds = phase_seconds(bench.options)
    ensemble = bench.make(kind, 3)
    disks = {member: Disk(bench, member) for member in ensemble.members}
    try:
        ensemble.start()
        for disk in disks.values():
            disk.check()
        bench.warm(ensemble)
        leader, (follower, other) = ensemble.leader(), ensemble.followers()
        disk = disks[follower]
        report = run_phases(ensemble.only([leader, other]), leader, ["--ops", "set"], [
            ("before", seconds, None), ("during", seconds, disk.slow), ("after", seconds, disk.heal),
        ], follower)
    finally:
        ensemble.remove()
    bench.keep(row, kind, number, report)


def phase_seconds(options):
    """One second longer than --seconds, because a phase begins and ends in the middle of a second."""
    return options.seconds + 1


def run_phases(server, observed, args, phases, follower=None):
    """Runs one load through several phases: (name, seconds, what to do at the beginning).

    Returns the figures of each phase, with the memory of the server `observed`, and of `follower` if there is one.
    """
    seconds = sum(seconds for _, seconds, _ in phases)
    load = server.start_holding(["load", *args, "--per-second", "--seconds", str(seconds + 1)])
    spans, report = {}, {}
    try:
        for name, seconds, begin in phases:
            if begin:
                begin()
            observed.reset_peak()
            began, bytes_before = time.time(), observed.peak()
            time.sleep(seconds)
            spans[name] = (began, time.time())
            report |= {f"peak_bytes_{name}": observed.peak(), f"grown_bytes_{name}": observed.peak() - bytes_before}
            if follower:
                report[f"follower_bytes_{name}"] = follower.resident()
        done = servers.finish_bench(load, WAIT_SECONDS_MAX)
    finally:
        servers.kill_all([load])
    for name, span in spans.items():
        report |= {f"{key}_{name}": value for key, value in in_span(done, *span).items()}
    return report | {"load": done}


def in_span(report, began, ended):
    """Mean and lowest throughput, and the median of the seconds' p99, of all seconds between two moments."""
    since = report["began_unix_ms"] / 1000
    numbers = [n for n in range(int(ended - since) + 1) if began <= since + n and since + n + 1 <= ended]
    # The generator does not report the last seconds if they have no answers.
    ops = [(report["second_ops"][n:] or [0])[0] for n in numbers]
    # In a second without any answer, clients have waited for all of that second.
    p99 = [report["second_p99_us"][n] if count else 1e6 for n, count in zip(numbers, ops)]
    return {"rate": statistics.mean(ops), "least_rate": min(ops), "p99_us": statistics.median(p99)}
