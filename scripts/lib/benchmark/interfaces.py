"""Rows about the tools and the admin API on large trees. Each tree gets a new server, on which one operation follows the other."""

import contextlib
import os
import resource
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import sample_trees, servers
from .bench import Bench, others_percent, others_seconds
from .console_api import Console
from .record import Report
from .rows import Row
from .sample_trees import ROOT

COMMAND_SECONDS_MAX = 1800
# Apache's tools take minutes for the large trees, so they get only those that are this much smaller.
SMALLER = 10
BYSTANDER_INTERVAL_SECONDS = 0.005
WATCHES_PER_SESSION = 100
SET_WATCHES_XID, SET_WATCHES = -8, 101
APACHE_CLASSES = {
    "zkCli.sh": "ZooKeeperMain", "zkSnapShotToolkit.sh": "server.SnapshotFormatter", "zkSnapshotComparer.sh": "server.SnapshotComparer",
    "zkSnapshotRecursiveSummaryToolkit.sh": "server.SnapshotRecursiveSummary", "zkTxnLogToolkit.sh": "server.persistence.TxnLogToolkit",
}


def measure(bench: Bench, rows: list[Row]) -> None:
    large = bench.options.interface_znodes
    for number in range(1, bench.options.rounds + 1):
        for znodes in (max(large // SMALLER, 1), large):
            for shape in sample_trees.SHAPES:
                for kind in bench.binaries if znodes == large else bench.contenders:
                    with (bench.attempt(f"{shape} tree of {znodes} znodes on {kind}"),
                          bench.running([kind], warm=False, prepare=lambda server: configure(bench, server)) as running):
                        TreeRun(bench, rows, kind, number, running[kind], shape, znodes).run()


def configure(bench: Bench, server: servers.Server) -> None:
    server.enable_admin(bench.options.ports)
    # A snapshot would be charged to whichever operation happens to run.
    server.extra["snapCount"] = 2_000_000_000
    if not server.is_java:
        server.extra |= Console.settings()


class TreeRun:
    """The operations on one tree."""

    def __init__(self, bench: Bench, rows: list[Row], kind: str, number: int, server: servers.Server, shape: str, znodes: int) -> None:
        self.bench = bench
        self.rows = {row.name: row for row in rows}
        self.kind = kind
        self.number = number
        self.server = server
        self.shape = shape
        self.paths = sample_trees.paths(shape, znodes)
        self.zkd = bench.binaries.get(kind, bench.options.zkd)
        self.work = server.directory / "work"
        self.work.mkdir()
        self.output = self.work / "output"
        self.export = self.work / "tree.jsonl"
        sample_trees.write_export(self.paths, self.export)

    def run(self) -> None:
        self.time("import", self.fill, is_needed=True)
        if self.server.is_java:
            # Writes would lengthen the log that the offline tools read.
            self.bench.warm(self.server, ("load", "--ops", "get,exists,children", "--znodes", "1", "--size", "1"))
        self.time("export", lambda: self.command(self.zkd, "export", self.server.address, ROOT, lines=len(self.paths)))
        self.time("shell-ls", lambda: self.shell("ls", ROOT))
        self.time("shell-ls-r", lambda: self.shell("ls", "-R", ROOT, lines=len(self.paths)))
        self.offline_tools()
        self.backup_and_restore()
        self.listings()
        self.time("shell-set-acl", lambda: self.shell("setAcl", "-R", ROOT, "world:anyone:cdrwa,ip:127.0.0.1:r"))
        self.time("shell-deleteall", lambda: self.shell("deleteall", ROOT))
        self.console()

    def offline_tools(self) -> None:
        server, count = self.server, len(self.paths)
        logs = server.logs()
        server.take_snapshot()
        snapshot = server.snapshots()[-1]
        self.time("export-files", lambda: self.command(self.zkd, "export", server.data, ROOT, lines=count))
        self.time("zkd-snapshot", lambda: self.command(self.zkd, "snapshot", server.data))
        self.time("zkd-log", lambda: self.command(self.zkd, "log", server.data, lines=count))
        self.time("log-toolkit", lambda: self.print_logs(logs))
        self.time("snapshot-toolkit", lambda: self.script("zkSnapShotToolkit.sh", snapshot, lines=count))
        self.time("snapshot-summary", lambda: self.script("zkSnapshotRecursiveSummaryToolkit.sh", snapshot, ROOT, "1"))
        self.time("snapshot-comparer", lambda: self.script("zkSnapshotComparer.sh", "-l", snapshot, "-r", snapshot, "-b", "1", "-n", "1"))

    def print_logs(self, logs: list[Path]) -> None:
        for log in logs:
            self.script("zkTxnLogToolkit.sh", log)

    def backup_and_restore(self) -> None:
        backups, admin = self.work / "backups", f"127.0.0.1:{self.server.extra['admin.serverPort']}"
        self.time("zkd-backup", lambda: self.command(self.zkd, "backup", backups, "--server", admin), is_needed=self.wants("zkd-restore"))
        self.time("zkd-restore", lambda: self.command(self.zkd, "restore", backups, "--data-dir", self.work / "restored"))

    def listings(self) -> None:
        if not (self.wants("list-sessions") or self.wants("list-watches")):
            return
        with watching_sessions(self.server.port, self.paths) as sessions:
            self.time("list-sessions", lambda: self.command(self.zkd, "session", "list", "--limit", str(sessions), "--server", self.server.address,
                                                            lines=sessions))
            self.time("list-watches", lambda: check_lines("wchp", self.server.word("wchp").count("\n"), len(self.paths)))

    def console(self) -> None:
        if not any(self.wants(name) for name in self.rows if name.startswith("console-")):
            return
        self.fill()
        console = Console(self.server.extra["admin.serverPort"])
        self.time("console-children", lambda: console.get("children", path=ROOT, filter="1"))
        self.time("console-search", lambda: console.get("search", text="no such name"))
        self.time("console-delete", lambda: console.delete_subtree(ROOT, len(self.paths)))

    def fill(self) -> None:
        # Apache has no tool for that.
        self.command(self.zkd, "import", self.export, "--server", self.server.address, "--reset-counters", "--on-conflict", "skip")

    def wants(self, name: str) -> bool:
        return name in self.rows and (self.rows[name].is_in_apache or not self.server.is_java)

    def time(self, name: str, operation: Callable[[], object], is_needed: bool = False) -> None:
        """Measures an operation if its row is wanted. With `is_needed`, later operations depend on it, so it runs anyway."""
        if self.wants(name):
            servers.delete_and_settle([self.output])
            report = measured(self.server, operation) | {"shape": self.shape, "znodes": len(self.paths)}
            self.bench.keep(self.rows[name], self.kind, self.number, report)
        elif is_needed:
            operation()

    def shell(self, *words: str, lines: int = 0) -> None:
        self.script("zkCli.sh", "-server", self.server.address, *words, lines=lines)

    def script(self, name: str, *words: str | Path, lines: int = 0) -> None:
        """Runs one of Apache's scripts, or zkd's replacement for it."""
        if isinstance(self.server, servers.Apache):
            # Apache's client refuses a list of children that is longer than jute.maxbuffer.
            self.command("java", *self.server.jvm_options(), f"-Djute.maxbuffer={1 << 30}", "-cp", self.server.class_path(),
                         f"org.apache.zookeeper.{APACHE_CLASSES[name]}", *words, lines=lines)
            return
        link = self.work / name
        if not link.is_symlink():
            link.symlink_to(self.zkd)
        self.command(link, *words, lines=lines)

    def command(self, *words: str | Path, lines: int = 0) -> None:
        """Runs a command, which must succeed and print at least this many lines."""
        with self.output.open("wb") as file:
            done = subprocess.run(words, stdout=file, stderr=subprocess.PIPE, text=True, timeout=COMMAND_SECONDS_MAX, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"exit code {done.returncode} of {words}\n{done.stderr[-2000:]}")
        with self.output.open("rb") as file:
            # It stops early, because this counts towards the operation's time.
            found = 0
            while found < lines and (piece := file.read(1 << 20)):
                found += piece.count(b"\n")
        check_lines(str(words), found, lines)


def check_lines(what: str, found: int, expected: int) -> None:
    if found < expected:
        raise RuntimeError(f"{what} has printed {found} lines instead of at least {expected}")


def measured(server: servers.Server, operation: Callable[[], object]) -> Report:
    # The output of earlier operations must not be flushed during this one.
    os.sync()
    has_ended = threading.Event()
    with servers.Client(server.port) as client, ThreadPoolExecutor(1) as pool:
        server.reset_peak()
        others, server_before, tool_before = others_seconds([server]), process_cpu_seconds(server.pid), tools_cpu_seconds()
        bystander = pool.submit(longest_read, client, has_ended)
        began = time.monotonic()
        try:
            operation()
        finally:
            seconds = time.monotonic() - began
            has_ended.set()
        return {"seconds": seconds, "tool_cpu_seconds": tools_cpu_seconds() - tool_before,
                "server_cpu_seconds": process_cpu_seconds(server.pid) - server_before, "peak_bytes": server.peak(),
                "pause_ms": bystander.result() * 1000, "others_percent": others_percent(others, others_seconds([server]))}


def process_cpu_seconds(pid: int) -> float:
    """More precise than /proc, and includes threads that have ended. The clock's ID is that of Linux's clock_getcpuclockid."""
    return time.clock_gettime(~pid << 3 | 2)


def tools_cpu_seconds() -> float:
    """Of the child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def longest_read(client: servers.Client, has_ended: threading.Event) -> float:
    """Reads a small znode again and again; returns the longest wait, in seconds."""
    longest = 0.0
    while True:
        began = time.monotonic()
        client.get("/")
        longest = max(longest, time.monotonic() - began)
        if has_ended.wait(BYSTANDER_INTERVAL_SECONDS):
            return longest


@contextlib.contextmanager
def watching_sessions(port: int, paths: list[str]) -> Iterator[int]:
    """Opens sessions that together watch each path once. Gives their number."""
    with contextlib.ExitStack() as stack:
        firsts = range(0, len(paths), WATCHES_PER_SESSION)
        for first in firsts:
            client = stack.enter_context(servers.Client(port, timeout_ms=servers.SESSION_MS_MAX))
            client.exists("/")
            watched = paths[first:first + WATCHES_PER_SESSION]
            # Data watches, then two empty lists.
            request = (struct.pack(">iiqi", SET_WATCHES_XID, SET_WATCHES, client.zxid, len(watched))
                       + b"".join(struct.pack(">i", len(path)) + path.encode() for path in watched) + struct.pack(">ii", 0, 0))
            client.conn.s.sendall(struct.pack(">i", len(request)) + request)
            client.conn.frame()
        yield len(firsts)
