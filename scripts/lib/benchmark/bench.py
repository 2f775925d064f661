"""One run of scripts/bench: starts servers, runs the load generator on them, and records the reports."""

import contextlib
import os
import resource
import tempfile
import time
import traceback
from pathlib import Path

from . import servers
from .record import progress

# Apache keeps the last 500 writes in memory. With values of 1 MB, its usual heap is too small for that.
LARGE_HEAP = "-Xmx4000m"
# If other processes use more than this share of a core, the report says so.
OTHERS_PERCENT_MAX = 10
WARMUP_JVMS_MAX = 3
# Without a JIT compiler, only caches and buffers have to fill.
NATIVE_WARMUP_SECONDS = 1


class Bench:
    def __init__(self, options, record, directory):
        self.options = options
        self.record = record
        self.directory = directory
        # What has failed so far.
        self.failures = []

    @property
    def contenders(self):
        """The kinds that are measured in every row. Some rows have the floor, too; see `kinds`."""
        return [*self.binaries, *(f"Apache {version}" for version in self.options.apache)]

    @property
    def binaries(self):
        """{kind: path} of the builds of zkd."""
        return {"zkd": self.options.zkd} | ({"baseline": self.options.baseline} if self.options.baseline else {})

    @contextlib.contextmanager
    def attempt(self, what, on_failure=None):
        """Reports a failure of any kind and continues after the block, so that the other measurements are not lost."""
        try:
            yield
        except Exception:
            progress(f"{what} failed:\n{traceback.format_exc()}")
            self.failures.append(what)
            if on_failure:
                on_failure()

    def kinds(self, rows):
        return self.contenders + (["floor"] if self.options.floor and all(row.floor for row in rows) else [])

    def make(self, kind, count=1, heap=None):
        """Returns a server of this kind, or an ensemble of `count`, without starting it. The floor is always one server.

        `heap` is a JVM option that overrides the usual heap size.
        """
        if count > 1 and kind != "floor":
            return servers.Ensemble([self.make(kind, heap=heap) for _ in range(count)], self.options.ports)
        place = tempfile.mkdtemp(prefix=kind.split()[0].lower() + "-", dir=self.directory)
        common = (self.options.bench, place, self.options.ports)
        if kind in self.binaries:
            return servers.Zkd(*common, binary=self.binaries[kind])
        if kind == "floor":
            return servers.Floor(*common)
        java_options = self.options.java_options + ([heap] if heap else [])
        return servers.Apache(*common, version=kind.split()[1], java_options=java_options)

    def started(self, kind, count=1, large=False, warm=True, prepare=None):
        """Returns a running server. `prepare` may change its settings first. With `warm`, it has run under load for a while."""
        server = self.make(kind, count, LARGE_HEAP if large else None)
        try:
            if prepare:
                prepare(server)
            server.start()
            if warm:
                self.warm(server)
        except BaseException:
            server.remove()
            raise
        progress(f"{kind} runs as process {server.pid}")
        return server

    @contextlib.contextmanager
    def running(self, kinds, count=1, large=False, warm=True, prepare=None):
        """Gives {kind: server}; see `started`."""
        started = {}
        try:
            for kind in kinds:
                started[kind] = self.started(kind, count, large, warm, prepare)
            yield started
        finally:
            for server in started.values():
                server.remove()

    def warm(self, server, load=("load",)):
        """Runs a load that is not measured, so that Java compiles the code that runs often. Several JVMs share the cores for that."""
        warmup = self.options.warmup
        seconds = warmup * min(len(server.pids), WARMUP_JVMS_MAX) if server.is_java else min(warmup, NATIVE_WARMUP_SECONDS)
        if seconds:
            server.run_bench([*load, "--seconds", str(seconds), "--warmup", "0"], seconds + 200)

    def run(self, server, args, all_servers):
        """Runs the load generator; returns its report, with the CPU time that other processes than `all_servers` used meanwhile."""
        before = others_seconds(all_servers)
        report = server.run_bench(args, self.options.seconds + 1200)
        return report | {"others_percent": others_percent(before, others_seconds(all_servers))}

    def keep(self, row, kind, round_number, report, args=()):
        """Records a report and prints its first figures."""
        self.record.add(row.name, kind, round_number, report, args)
        shown = [f"{figure.title} {report[figure.key] / figure.scale:,.1f} {figure.unit}"
                 for figure in row.figures if report.get(figure.key) is not None][:4]
        progress(f"{row.name:22} {kind:13}", ", ".join(shown), warning_about_others(report))


def warning_about_others(report):
    others = report.get("others_percent", 0)
    return f"(other processes used {others:.0f} % of a core)" if others > OTHERS_PERCENT_MAX else ""


def cpu_seconds(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def thread_seconds(pids):
    """CPU seconds of all threads that run now. Precise to a nanosecond, where cpu_seconds has hundredths of a second.

    Threads that have ended are missing, so only differences over short times mean something.
    """
    nanoseconds = 0
    for pid in pids:
        for task in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(OSError):      # a thread may end while its file is read
                nanoseconds += int((task / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9


def others_seconds(running):
    """(now, CPU seconds that the machine has spent so far on anything but these servers and the load generator)."""
    ticks = [int(n) for n in Path("/proc/stat").read_text().splitlines()[0].split()[1:9]]
    user, nice, system, _idle, _iowait, irq, softirq, _steal = ticks
    busy = (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")
    usage = [resource.getrusage(who) for who in (resource.RUSAGE_CHILDREN, resource.RUSAGE_SELF)]
    pids = {pid for server in running for pid in server.pids}
    own = sum(one.ru_utime + one.ru_stime for one in usage) + sum(map(cpu_seconds, pids))
    return time.monotonic(), busy - own


def others_percent(before, after):
    return round(max(0.0, after[1] - before[1]) / (after[0] - before[0]) * 100, 1)


def raise_descriptors(wanted):
    """Raises the limit of open files as far as the system allows, and returns it.

    Servers and load generators inherit the limit. Each session needs a file descriptor in both.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for limit in (wanted, hard):
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(limit, soft), max(limit, hard)))
            return max(limit, soft)
    return soft
