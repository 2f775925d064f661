"""Rows about a tree of many znodes: memory, and how long a start, a snapshot and a new learner take."""

import datetime
import os
import statistics
import subprocess
import time

from support.waiting import wait_until

FILL = ("--connections", "8", "--depth", "64", "--session-timeout", "10m")
FILL_SECONDS_MAX = 3600
# Between two looks for a new snapshot, this many writes are sent. A larger tree takes more looks until one is due.
WRITES_PER_LOOK = 20_000
LOOKS_MAX = 5000
# How long the server may take for the snapshot after these writes.
SNAPSHOT_SECONDS_MAX = 300
# If a snapshot's file has not changed for this long, it is complete.
UNCHANGED_SECONDS = 2
POLL_SECONDS = UNCHANGED_SECONDS / 10


def measure(bench, rows):
    rows = {row.name: row for row in rows}
    for kind in bench.contenders:
        if "memory" in rows or "start" in rows:
            alone(bench, kind, rows, "flat", ["--size", "100"])
        if "tree" in rows:
            alone(bench, kind, rows, "real", ["--children", "100"])
        if "learner" in rows:
            learner(bench, kind, rows["learner"])


def alone(bench, kind, rows, shape, args):
    """Fills one server, lets it write a snapshot, and restarts it."""
    server = bench.make(kind)
    try:
        server.start()
        empty, live = server.resident(), server.live()
        fill = ["fill", "--znodes", str(bench.options.znodes), "--shape", shape, *args, *FILL]
        report = server.run_bench(fill, FILL_SECONDS_MAX)
        each = 1 / report["znodes"]
        report["live_bytes_per_znode"] = (server.live() - live) * each
        started = snapshot(server) | {"znodes": report["znodes"]}
        seconds = []
        for _ in range(bench.options.rounds):
            server.stop()
            seconds.append(server.start(report["last_path"]))
        started |= {"start_seconds": statistics.median(seconds), "all_start_seconds": seconds}
        report["again_bytes_per_znode"] = (server.resident() - empty) * each
    finally:
        server.remove()
    if shape == "flat":
        keep(bench, rows, "memory", kind, report, fill)
        keep(bench, rows, "start", kind, started, fill)
    else:
        # On average, the last component of a path has 24 bytes and the data 47; see src/tools/bench/shape.rs and its test.
        report["over_bytes_per_znode"] = report["server_bytes_per_znode"] - 24 - 47
        report["again_over_bytes_per_znode"] = report["again_bytes_per_znode"] - 24 - 47
        keep(bench, rows, "tree", kind, report | started, fill)


def keep(bench, rows, name, kind, report, args):
    if name in rows:
        bench.keep(rows[name], kind, 1, report, args)


def snapshot(server):
    """Writes until the server has written a new snapshot; returns its figures."""
    known = set(server.snapshots())
    for number in range(LOOKS_MAX):
        load = ["load", "--ops", "set", "--size", "10", "--znodes", "10", "--connections", "8", "--depth", "64"]
        server.run_bench([*load, "--root", f"/nudge-{number}", "--count", str(WRITES_PER_LOOK), "--warmup", "0"], 600)
        if set(server.snapshots()) - known:
            break
    complaint = f"{server.name} has written no snapshot after {LOOKS_MAX * WRITES_PER_LOOK} writes; its data are in {server.data}"
    new = wait_until(lambda: [path for path in server.snapshots() if path not in known], complaint, SNAPSHOT_SECONDS_MAX,
                     POLL_SECONDS)
    return snapshot_figures(new[-1])


def snapshot_figures(path):
    """Waits until the file is complete. Its time is that from its creation to its last change."""
    wait_until(lambda: time.time() - path.stat().st_mtime >= UNCHANGED_SECONDS, f"{path} is still being written",
               FILL_SECONDS_MAX, POLL_SECONDS)
    stat = path.stat()
    return {"snapshot_seconds": stat.st_mtime - birth(path), "snapshot_bytes": stat.st_size}


def birth(path):
    """When the file was created, in seconds since 1970. Python's os.stat does not know it."""
    done = subprocess.run(["stat", "-c", "%w", str(path)], capture_output=True, text=True, check=True,
                          env={**os.environ, "TZ": "UTC"})
    day, clock, _zone = done.stdout.split()
    whole, _, fraction = clock.partition(".")
    moment = datetime.datetime.fromisoformat(f"{day}T{whole}+00:00")
    return moment.timestamp() + float(f"0.{fraction}")


def learner(bench, kind, row):
    """A follower of three servers comes back without its data, and gets them from the leader."""
    ensemble = bench.make(kind, 3)
    try:
        ensemble.start()
        fill = ["fill", "--znodes", str(bench.options.znodes), "--size", "100", *FILL]
        report = ensemble.run_bench(fill, FILL_SECONDS_MAX)
        for number in range(1, bench.options.rounds + 1):
            follower = ensemble.followers()[0]
            follower.stop()
            for path in (follower.data / "version-2").iterdir():
                path.unlink()
            seconds = follower.start(report["last_path"])
            bench.keep(row, kind, number, {"learner_seconds": seconds, "znodes": report["znodes"]}, fill)
    finally:
        ensemble.remove()
