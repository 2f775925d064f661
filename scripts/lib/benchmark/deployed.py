"""Rows about what production hosts have: a network volume, and several client threads."""

import contextlib
from pathlib import Path

from . import disks, loads, servers
from .bench import Bench
from .rows import CLIENT_THREADS, CPU, LOOP_TIME, VOLUME_DELAYS, Row


def volumes(bench: Bench, rows: list[Row]) -> None:
    """Each flush takes longer, however much is flushed."""
    slowed: list[disks.Disk] = []
    with bench.running(bench.contenders, large=True, prepare=lambda server: slowed.append(disks.Disk(bench, server))) as running:
        for row in rows:
            for disk in slowed:
                disk.path.write_text("%d %d" % VOLUME_DELAYS[row.point])
                if disk.server in running.values():
                    disk.check()
            loads.measure_row(bench, row, running)


def threads(bench: Bench, rows: list[Row]) -> None:
    """zkd has the threads of a host with eight cores. The event loop then has its thread to itself, so its time can be measured."""
    def split(server: servers.Server) -> None:
        if isinstance(server, servers.Zkd):
            server.extra["nio.numSelectorThreads"] = CLIENT_THREADS

    with bench.running(bench.contenders, prepare=split) as running:
        for row in rows:
            loads.measure_row(bench, row, running, lambda server, args: with_loop_time(bench, server, args, running))


def with_loop_time(bench: Bench, server: servers.Server, args: list[str], running: dict[str, servers.Server]) -> dict[str, float]:
    before = nanoseconds(server)
    report = bench.run(server, args, running.values())
    loop, total = (after - earlier for after, earlier in zip(nanoseconds(server), before))
    return report | ({LOOP_TIME.key: report[CPU.key] * loop / total} if loop else {})


def nanoseconds(server: servers.Server) -> tuple[int, int]:
    """The CPU time of zkd's event loop, and of all threads."""
    loop = total = 0
    for task in Path(f"/proc/{server.pid}/task").iterdir():
        with contextlib.suppress(OSError):      # a thread may end while its files are read
            used = int((task / "schedstat").read_text().split()[0])
            loop += used * ((task / "comm").read_text() == "owner\n")
            total += used
    return loop, total
