"""Rows about `zkd backup`: what clients notice of it, and how long it and the other tools take compared with `cp`.

Log, snapshots and backups are on the same disk. The server writes no snapshots of its own, so that the load without a backup is
as calm as it can be.

The latency of a disk drifts by more within a minute than a backup adds to it. So two equal servers get the load in short turns,
and only one of them is backed up. Outside its turns a server is stopped by SIGSTOP, and so is its backup. Their clocks go on: the
backup speeds up sooner and writes parts of the log more often than it would otherwise.
"""

import shutil
import signal
import statistics
import subprocess
import time
from pathlib import Path
from typing import Any

from . import servers
from .bench import Bench
from .fills import FILL, FILL_SECONDS_MAX
from .histograms import quantile_us
from .record import Report
from .rows import Row

COMMAND_SECONDS_MAX = 600
TURN_SECONDS = 1
TURNS_MAX = 3600


def measure(bench: Bench, rows: list[Row]) -> None:
    pair = [bench.make("zkd"), bench.make("zkd")]
    try:
        for server in pair:
            start_filled(bench, server)
        for row in rows:
            for number in range(1, bench.options.rounds + 1):
                pair.reverse()
                bench.keep(row, "zkd", number, one_round(bench, row, *pair) | {"znodes": bench.options.znodes}, row.args)
    finally:
        for server in pair:
            server.remove()


def start_filled(bench: Bench, server: servers.Zkd) -> None:
    server.enable_admin(bench.options.ports)
    server.extra["snapCount"] = 2_000_000_000
    server.start()
    server.run_bench(["fill", "--root", "/filled", "--znodes", str(bench.options.znodes), "--size", "100", *FILL], FILL_SECONDS_MAX)
    # The znodes of the load.
    server.run_bench(["fill", *FILL], FILL_SECONDS_MAX)


def one_round(bench: Bench, row: Row, server: servers.Zkd, other: servers.Zkd) -> Report:
    backups = server.directory / "backups"
    shutil.rmtree(backups, ignore_errors=True)
    backup = [server.binary, "backup", backups, "--server", f"127.0.0.1:{server.extra['admin.serverPort']}"]
    if row.name == "backup-tools":
        return tools(bench, server, backup, backups)
    if row.name == "backup-snapshot":
        return in_turns(server, other, row, backup, TURNS_MAX)
    turns = max(2, round(bench.options.seconds * 9))
    if row.name == "backup-none":
        return in_turns(server, other, row, ["sleep", str(TURNS_MAX)], turns)
    seconds_of(backup)
    return in_turns(server, other, row, [*backup, "--continuous"], turns)


def seconds_of(command: list[str | Path], output: Path = Path("/dev/null")) -> float:
    began = time.monotonic()
    with output.open("wb") as file:
        done = subprocess.run(command, stdout=file, stderr=subprocess.PIPE, text=True, timeout=COMMAND_SECONDS_MAX, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"exit code {done.returncode} of {command}\n{done.stderr[-2000:]}")
    return time.monotonic() - began


def tools(bench: Bench, server: servers.Zkd, backup: list[str | Path], backups: Path) -> dict[str, float]:
    work = server.directory / "work"
    work.mkdir()
    # A new txn, so that there is a new snapshot.
    server.wait("/filled")
    report = {"backup_seconds": seconds_of(backup)}
    snapshot = server.snapshots()[-1]
    report["snapshot_bytes"] = snapshot.stat().st_size
    report["cp_seconds"] = seconds_of(["cp", snapshot, work / "copy"]) + seconds_of(["sync", work / "copy"])
    report["restore_seconds"] = seconds_of([server.binary, "restore", backups, "--data-dir", work / "data"])
    report["export_seconds"] = seconds_of([server.binary, "export", server.address, "/filled"], work / "export")
    report["export_files_seconds"] = seconds_of([server.binary, "export", server.data, "/filled"], work / "export")
    with bench.running(["zkd"], warm=False) as running:
        report["import_seconds"] = seconds_of([server.binary, "import", work / "export", "--server", running["zkd"].address])
    shutil.rmtree(work)
    return report


def in_turns(server: servers.Zkd, other: servers.Zkd, row: Row, backup: list[str | Path], turns: int) -> Report:
    """Loads both servers until the backup of the first one has ended, or for at most `turns` turns."""
    during: list[Report] = []
    without: list[Report] = []
    for each in (server, other):
        each.signal(signal.SIGSTOP)
    process = subprocess.Popen(backup, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    try:
        while len(during) < turns and (not during or process.poll() is None):
            during.append(turn(server, row, [server.process, process]))
            without.append(turn(other, row, [other.process]))
        if process.poll():
            raise RuntimeError(f"exit code {process.returncode} of zkd backup\n{process.communicate()[1][-2000:]}")
    finally:
        servers.kill_all([process])
        for each in (server, other):
            each.signal(signal.SIGCONT)
    ratios = [one["p99_us"] / calm["p99_us"] for one, calm in zip(during, without, strict=True)]
    return {"p99_us": p99(during), "p99_without_us": p99(without), "p99_percent": 100 * p99(during) / p99(without),
            "turn_percent": 100 * statistics.median(ratios), "turn_p99_us": [one["p99_us"] for one in during],
            "turn_p99_without_us": [calm["p99_us"] for calm in without]}


def turn(server: servers.Zkd, row: Row, processes: list[Any]) -> Report:
    generator = server.start_bench([*row.args, "--seconds", str(TURN_SECONDS), "--warmup", "0.05", "--histogram"])
    for process in processes:
        process.send_signal(signal.SIGCONT)
    report: Report = servers.finish_bench(generator, COMMAND_SECONDS_MAX)
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    return report


def p99(reports: list[Report]) -> float:
    return quantile_us(reports, 0.99)
