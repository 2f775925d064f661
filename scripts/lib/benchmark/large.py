"""Rows about a large tree. In each round, one server is filled and then goes through the steps of all selected rows.

The snapshot schedule is the server's default: nothing here sets snapCount or snapSizeLimitInKb.
"""

import signal
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from . import data_files, servers
from .bench import Bench
from .fills import FILL, FILL_SECONDS_MAX
from .histograms import quantile_us
from .loads import SESSION_MS
from .record import Report, progress
from .rows import SETS_PER_SECOND, Row

# The group `huge` also measures this size, as a further column.
REFERENCE_ZNODES = 1_000_000
# The znodes are two levels below it.
ROOT = "/a/b/c/d/e/filled"
HEAP = "-Xmx8g"
LATENCY_SECONDS_MAX = 60
SLICE_SECONDS_MAX = 10
SLICES_MAX = 200
# The log's growth for this many sets gives the length of one.
SAMPLE_SETS = 20_000
PIPELINED = ("--connections", "8", "--depth", "64")
MULTIS = ("load", "--ops", "multi10", "--connections", "64")
AT_RATE = ("--connections", "64", "--rate", str(SETS_PER_SECOND))


def measure(bench: Bench, rows: list[Row]) -> None:
    """The group `large`: all kinds of servers."""
    for number in range(1, bench.options.rounds + 1):
        for kind in bench.contenders:
            if kind.startswith("Apache 3.8"):
                progress(f"{kind} is left out: it has no command that takes a snapshot")
            else:
                LargeTree(bench, rows, kind, bench.options.large_znodes).measure(number)
        for row in rows:
            if step_of(row) == "multi" and bench.options.floor:
                with bench.running(["floor"]) as running:
                    args = [*MULTIS, "--size", str(bench.options.size), "--seconds", str(bench.options.seconds)]
                    bench.keep(row, "floor", number, bench.run(running["floor"], args, running.values()))


def measure_huge(bench: Bench, rows: list[Row]) -> None:
    """The group `huge`: zkd and the baseline, and zkd with a smaller tree for comparison. It has only one round."""
    znodes = bench.options.huge_znodes
    reference = znodes // 2 if bench.options.quick else REFERENCE_ZNODES
    if reference < znodes:
        of_tree = [row for row in rows if step_of(row) != "empty"]
        LargeTree(bench, of_tree, "zkd", reference, f"zkd, {reference:,} znodes").measure(1)
    for kind in bench.contenders:
        if not kind.startswith("Apache"):
            LargeTree(bench, rows, kind, znodes).measure(1)


def step_of(row: Row) -> str:
    return row.name.partition("-")[2]


class LargeTree:
    """Each step returns the report of the row that has its name."""

    def __init__(self, bench: Bench, rows: list[Row], kind: str, znodes: int, column: str = "") -> None:
        self.bench, self.options = bench, bench.options
        self.rows = {step_of(row): row for row in rows}
        self.kind, self.znodes, self.column = kind, znodes, column or kind
        self.tree = ["--root", ROOT, "--znodes", str(znodes), "--size", str(self.options.size)]
        self.sets = ["load", "--ops", "set", "--filled", *self.tree, "--session-timeout", f"{SESSION_MS}ms", "--timeout", "10m"]
        self.server = self.make()
        self.last_path = ""
        self.empty_resident = self.empty_live = 0

    def make(self) -> servers.Server:
        server: servers.Server = self.bench.make(self.kind, heap=HEAP)
        # By default, zkd refuses data beyond a quarter of the machine's memory.
        server.extra["dataMaxBytes"] = "off"
        server.enable_admin(self.options.ports)
        return server

    def measure(self, round_number: int) -> None:
        steps = {"fill": self.fill, "kill": self.start_after_kill, "snapshot": self.snapshot, "start": self.start_from_snapshot,
                 "latency": self.latency, "latency-snapshot": self.latency_during_snapshot,
                 "latency-purge": self.latency_during_purge, "multi": self.multis,
                 "cycles": self.cycles, "follower": self.follower, "empty": self.latency_of_empty_tree}
        needed = set(self.rows)
        if needed & {"start", "follower", "latency-purge"}:
            needed.add("snapshot")
        if needed - {"empty"}:
            needed.add("fill")
        try:
            for name, step in steps.items():
                if name in needed and (self.last_path or name in ("fill", "empty")):
                    with self.bench.attempt(f"step {name} of {self.column}"):
                        report = step() | {"znodes": self.znodes, "size_bytes": self.options.size}
                        if name in self.rows:
                            self.bench.keep(self.rows[name], self.column, round_number, report)
        finally:
            self.server.kill()
            self.server.remove()

    def timed(self, seconds: float) -> Report:
        return {"seconds": seconds, "us_per_znode": seconds / self.znodes * 1e6, "peak_bytes": self.server.peak()}

    def fill(self) -> Report:
        self.server.start()
        with servers.Client(self.server.port) as client:
            for depth in range(2, ROOT.count("/") + 1):
                client.create("/".join(ROOT.split("/")[:depth]))
        self.empty_resident, self.empty_live = self.server.resident(), self.server.live()
        with data_files.purging(self.server):
            report: Report = self.server.run_bench(["fill", *self.tree, *FILL], FILL_SECONDS_MAX)
            report |= self.timed(report["seconds"])
            if "kill" in self.rows:
                self.server.kill()
        self.last_path = report["last_path"]
        return report | {"peak_bytes_per_znode": (report["peak_bytes"] - self.empty_resident) / self.znodes}

    def start_after_kill(self) -> Report:
        return self.timed(self.server.start(self.last_path))

    def snapshot(self) -> Report:
        data_files.wait_for_snapshots(self.server)
        self.server.purge()
        # Its session is a new txn, so that no existing snapshot is up to date.
        self.server.wait(self.last_path)
        began = time.monotonic()
        self.server.take_snapshot()
        return self.timed(time.monotonic() - began) | {"snapshot_bytes": self.server.snapshots()[-1].stat().st_size}

    def start_from_snapshot(self) -> Report:
        data_files.wait_for_snapshots(self.server)
        self.server.kill()
        data_files.keep_only_snapshot(self.server)
        return self.timed(self.server.start(self.last_path)) | {
            "again_bytes_per_znode": (self.server.resident() - self.empty_resident) / self.znodes,
            "live_bytes_per_znode": (self.server.live() - self.empty_live) / self.znodes,
        }

    def latency(self) -> Report:
        return self.at_rate(self.server, self.sets)

    def latency_of_empty_tree(self) -> Report:
        self.server.kill()
        self.server.remove()
        self.server = self.make()
        self.server.start()
        return self.at_rate(self.server, ["load", "--ops", "set", "--size", str(self.options.size)])

    def at_rate(self, server: servers.Server, sets: list[str]) -> Report:
        """Includes the snapshots that the server chooses to write meanwhile, which may be none."""
        if server.is_java:
            self.bench.warm(server, sets)
        data_files.wait_for_snapshots(server)
        server.purge()
        seconds = 1 if self.options.quick else min(10 * self.options.seconds, LATENCY_SECONDS_MAX)
        report: Report = server.run_bench([*sets, *AT_RATE, "--seconds", str(seconds), "--warmup", str(seconds / 20)], seconds + 600)
        return report

    def latency_during_snapshot(self) -> Report:
        data_files.wait_for_snapshots(self.server)
        self.server.purge()
        return self.latency_during(self.server.take_snapshot)

    def latency_during_purge(self) -> Report:
        data_files.wait_for_snapshots(self.server)
        command = self.server.cleanup_command()
        with data_files.one_snapshot_too_many(self.server):
            return self.latency_during(lambda: subprocess.run(command, capture_output=True, check=True))

    def latency_during(self, work: Callable[[], object]) -> Report:
        """The load runs in short slices from the beginning of `work` to its end, since its duration is not known before."""
        seconds = min(max(self.znodes / 1e6, 0.5), SLICE_SECONDS_MAX)
        args = [*self.sets, *AT_RATE, "--seconds", str(seconds), "--histogram"]
        with ThreadPoolExecutor(1) as pool:
            first = self.server.start_holding([*args, "--warmup", "0.2", "--per-second"])
            began, working = time.monotonic(), pool.submit(work)
            slices = [servers.finish_bench(first, seconds + 600)]
            while not working.done() and len(slices) < SLICES_MAX:
                slices.append(self.server.run_bench([*args, "--warmup", "0"], seconds + 600))
            working.result()
        return {"p99_us": quantile_us(slices, 0.99), "p999_us": quantile_us(slices, 0.999), "max_us": quantile_us(slices, 1),
                "seconds": time.monotonic() - began, "peak_bytes": self.server.peak()}

    def cycles(self) -> Report:
        """Compares a snapshot with the log since the snapshot before it.

        The sets are unthrottled, but pause while a snapshot is written. Otherwise the result would only show how much log fits
        into the duration of a snapshot, and would be lower than at a moderate write rate.
        """
        server = self.server
        before = data_files.log_bytes(server)
        server.run_bench([*self.sets, *PIPELINED, "--count", str(SAMPLE_SETS), "--warmup", "0"], 600)
        txn_bytes = (data_files.log_bytes(server) - before) / SAMPLE_SETS
        data_files.wait_for_snapshots(server)
        zxids, sizes = [data_files.newest_snapshot_zxid(server)], []
        generator = server.start_bench([*self.sets, *PIPELINED, "--seconds", "86400"])
        try:
            # The first snapshot only ends the cycle that the earlier steps have begun.
            for _ in range(2):
                generator.send_signal(signal.SIGCONT)
                data_files.wait_while_running(server, lambda: generator.poll() is not None or data_files.newest_snapshot_zxid(server) > zxids[-1],
                                      "it begins a snapshot")
                if generator.poll() is not None:
                    raise RuntimeError(f"the load generator has exited: {generator.communicate()[1][-2000:]}")
                generator.send_signal(signal.SIGSTOP)
                data_files.wait_for_snapshots(server)
                zxids.append(data_files.newest_snapshot_zxid(server))
                sizes.append(server.snapshots()[-1].stat().st_size)
                server.purge()
        finally:
            servers.kill_all([generator])
        logged = (zxids[-1] - zxids[-2]) * txn_bytes
        return {"snapshot_bytes_per_log_byte": sizes[-1] / logged, "log_bytes_per_cycle": logged,
                "txn_bytes": txn_bytes, "zxids": zxids[1:], "sizes": sizes, "peak_bytes": server.peak()}

    def multis(self) -> Report:
        """The time includes the snapshots that they cause."""
        args = [*MULTIS, *self.sets[3:], "--seconds", str(self.options.seconds * 3), "--warmup", str(self.options.warmup / 2)]
        report: Report = self.bench.run(self.server, args, [self.server])
        return report

    def follower(self) -> Report:
        """The leader's weight makes it a quorum by itself, so the machine has to hold only two copies of the tree."""
        data_files.wait_for_snapshots(self.server)
        self.server.kill()
        snapshot = data_files.keep_only_snapshot(self.server)
        leader, follower = pair = [self.make(), self.make()]
        ensemble = servers.Ensemble(pair, self.options.ports, init_limit=300)
        try:
            for member in pair:
                member.ensemble_lines += ["group.1=1:2", "weight.1=3", "weight.2=1"]
            (leader.data / "version-2").mkdir()
            snapshot.rename(leader.data / "version-2" / snapshot.name)
            leader.start(self.last_path)
            data_files.wait_for_snapshots(leader)
            seconds = follower.start(self.last_path)
            return {"seconds": seconds, "us_per_znode": seconds / self.znodes * 1e6, "peak_bytes": follower.peak()}
        finally:
            ensemble.kill()
            ensemble.remove()
