"""Rows that are one run of the load generator on each server. The servers keep running and take turns."""

import os
import statistics
import time

from .rows import CPU

# The approximate number of connections to one server for which one source address has ephemeral ports.
CONNECTIONS_PER_SOURCE = 12_000
SESSION_MS = 600_000
FLUSHES = 300
# The default of --seconds.
SECONDS = 8


def measure(bench, rows, prepare=None):
    """Rows with the same number of servers use the same servers. `prepare` may change a server's settings before it starts."""
    for count in sorted({row.servers for row in rows}):
        of_count = [row for row in rows if row.servers == count]
        running = {}
        try:
            for row in of_count:
                for kind in bench.kinds(of_count):
                    if kind not in running:
                        with bench.attempt(f"start of {kind} for row {row.name}"):
                            running[kind] = bench.started(kind, count, row.group == "big", prepare=prepare)
                measure_row(bench, row, running)
        finally:
            for server in running.values():
                server.remove()


def measure_row(bench, row, running, run=None):
    """A server that fails is removed from `running`, because the load may have left znodes on it. `run` replaces `bench.run`."""
    args = arguments(bench.options, row)
    more = {"flush_us": flush_us(bench.directory)} if any(figure.key == "flush_us" for figure in row.figures) else {}
    for number in range(1, bench.options.rounds + 1):
        for kind, server in list(running.items()):
            with bench.attempt(f"row {row.name} of {kind}", on_failure=lambda: running.pop(kind).remove()):
                if number == 1 and server.is_java:
                    warm_for_row(bench, row, server, args)
                report = run(server, args) if run else bench.run(server, args, running.values())
                if kind == "floor" and row.servers > 1:
                    report = ensemble_floor(bench, server, args, report, row.servers)
                bench.keep(row, kind, number, report | more, args)
                server.purge()


def warm_for_row(bench, row, server, args):
    """Repeats the row's own load without measuring it: the general warm-up has not run all of its code."""
    until = time.monotonic() + bench.options.warmup / 2 * row.warmup_factor
    while time.monotonic() < until:
        server.run_bench(args, bench.options.seconds + 1200)


def ensemble_floor(bench, floor, args, report, members):
    """Turns the report of one floor into that of an ensemble, where one member serves a read, but every member logs a write.

    With writes, only the CPU time can be derived.
    """
    ops = value_of(args, "--ops")
    if ops == "get":
        return report
    if "," not in ops:
        return {CPU.key: report[CPU.key] * members, "one_floor": report}
    sets = floor.run_bench(["set" if word == ops else word for word in args], bench.options.seconds + 1200)
    other_members = (members - 1) * report["set_ops"] / report["ops"] * sets[CPU.key]
    return {CPU.key: report[CPU.key] + other_members, "one_floor": report, "one_floor_sets": sets}


def arguments(options, row):
    """The generator's arguments: those of the row, the duration, and more source addresses for many connections."""
    args = list(row.args)
    connections = int(value_of(args, "--connections"))
    if connections > CONNECTIONS_PER_SOURCE:
        args += ["--source", sources(connections), "--session-timeout", f"{SESSION_MS}ms"]
    if row.count:
        count = max(connections, int(row.count * min(1, options.seconds / SECONDS)))
        args += ["--count", str(count), "--warmup", "0"]
        if "delete" in args:
            args += ["--stock", str(-(-count // connections))]
    elif row.timed:
        args += ["--seconds", str(options.seconds), "--warmup", str(min(2, options.seconds / 4))]
    return args


def value_of(args, name):
    return args[args.index(name) + 1]


def sources(connections, first=0):
    """Enough source addresses for `connections` connections. Skips `first` addresses, which are in use."""
    return ",".join(f"127.0.0.{2 + first + i}" for i in range(-(-connections // CONNECTIONS_PER_SOURCE)))


def shares(total, most):
    """Distributes `total` evenly to as few as possible, each with `most` at most."""
    count = -(-total // most)
    return [total // count + (i < total % count) for i in range(count)]


def flush_us(directory):
    """The median time of one fdatasync here, in µs, after 1 KiB was written to space that was allocated before."""
    path = os.path.join(directory, "flush")
    took = []
    with open(path, "wb", buffering=0) as file:
        os.posix_fallocate(file.fileno(), 0, FLUSHES * 1024)
        for _ in range(FLUSHES):
            began = time.perf_counter()
            file.write(b"x" * 1024)
            os.fdatasync(file.fileno())
            took.append(time.perf_counter() - began)
    os.remove(path)
    return statistics.median(took) * 1e6
