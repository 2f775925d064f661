"""The row about small writes beside a flood of large ones, measured by tests/system/faults/flood.py."""

import statistics

from faults import flood

from .bench import LARGE_HEAP, Bench
from .rows import Row
from .server_kinds import server_kind

# Beside the flood, Apache takes seconds for one small write, so that a shorter run would have hardly any.
SECONDS, SECONDS_QUICK = 15, 1


def measure(bench: Bench, rows: list[Row]) -> None:
    (row,) = rows
    for number in range(1, bench.options.rounds + 1):
        for kind in bench.contenders:
            with bench.attempt(f"row {row.name} of {kind}"):
                found = flood.Measurements()
                flood.measure(server_kind(bench, kind, LARGE_HEAP), SECONDS_QUICK if bench.options.quick else SECONDS, found)
                beside = found.latencies["beside the flood, on the follower"]
                bench.keep(row, kind, number, {
                    "beside_ms": statistics.median(beside), "small_writes": len(beside),
                    "alone_ms": statistics.median(found.latencies["alone, on the follower"]),
                    "flood_mb_per_second": found.flood_mb_per_second[0], "disconnections": found.disconnections,
                })
