"""Rows about `zkd backup`: what clients notice of it, and how long it and the other tools take beside `cp`.

Log, snapshots and backups are on the same disk. The server writes no snapshots of its own, so that the load without a backup is
as calm as it can be.
"""

import shutil
import statistics
import subprocess
import time
from pathlib import Path
from typing import Any

from . import servers
from .bench import Bench
from .fills import FILL, FILL_SECONDS_MAX
from .rows import Row

COMMAND_SECONDS_MAX = 600


def measure(bench: Bench, rows: list[Row]) -> None:
    server = bench.make("zkd")
    port = servers.free_port(bench.options.ports)
    server.extra |= {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": port,
                     "admin.rateLimiterIntervalInMS": 1, "snapCount": 2_000_000_000}
    backups = server.directory / "backups"
    backup = [server.binary, "backup", backups, "--server", f"127.0.0.1:{port}"]
    try:
        server.start()
        server.run_bench(["fill", "--root", "/filled", "--znodes", str(bench.options.znodes), "--size", "100", *FILL], FILL_SECONDS_MAX)
        for row in rows:
            for number in range(1, bench.options.rounds + 1):
                if row.name == "backup-tools":
                    report = tools(bench, server, backup, backups)
                elif row.name == "backup-log":
                    seconds_of(backup)
                    report = beside(server, row, [*backup, "--continuous"], bench.options.seconds * 2)
                else:
                    shutil.rmtree(backups, ignore_errors=True)
                    # As long as the backup of a million znodes takes under load.
                    report = beside(server, row, backup, bench.options.seconds * 11)
                bench.keep(row, "zkd", number, report | {"znodes": bench.options.znodes}, row.args)
    finally:
        server.remove()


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


def beside(server: servers.Zkd, row: Row, backup: list[str | Path], seconds: float) -> dict[str, Any]:
    """Runs the load with the backup, and without it before and afterwards, because the speed of a disk drifts."""
    def load(seconds: float) -> list[str]:
        return [*row.args, "--seconds", str(seconds), "--warmup", "1", "--per-second"]

    before = server.run_bench(load(seconds / 4), COMMAND_SECONDS_MAX)
    generator = server.start_holding(load(seconds))
    process = subprocess.Popen(backup, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    began = time.time()
    try:
        during = servers.finish_bench(generator, COMMAND_SECONDS_MAX)
        is_stopped = "--continuous" in backup and process.poll() is None
        if is_stopped:
            process.terminate()
        _, errors = process.communicate(timeout=COMMAND_SECONDS_MAX)
        if process.returncode != 0 and not is_stopped:
            raise RuntimeError(f"exit code {process.returncode} of zkd backup\n{errors[-2000:]}")
    finally:
        servers.kill_all([generator, process])
    after = server.run_bench(load(seconds / 4), COMMAND_SECONDS_MAX)
    last_written = max(file.stat().st_mtime for file in server.directory.glob("backups/*/manifest.json"))
    return during | {
        "backup_seconds": last_written - began,
        "p99_without_us": (before["p99_us"] + after["p99_us"]) / 2,
        "quiet_second_p99_us": statistics.median(before["second_p99_us"] + after["second_p99_us"]),
        "backup_second_p99_us": statistics.median(during["second_p99_us"]),
    }
