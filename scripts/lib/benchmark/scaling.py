"""Tables about how costs grow, for example with the number of connections. Each point is measured on new servers
by short runs.

Memory is measured first, before anything else has made the server grow. Then the server warms up, and the
loads follow.
"""

import socket
import struct
from concurrent.futures import ThreadPoolExecutor

from support.servers import mntr

from . import servers
from .bench import cpu_seconds
from .fills import FILL_SECONDS_MAX
from .idle import OPENING
from .loads import CONNECTIONS_PER_SOURCE, SESSION_MS, sources
from .servers import Client

SECONDS_MAX = 4
# The limit on the total data in a tree of large znodes, in bytes.
DATA_BYTES_MAX = 200_000_000
SIZED_ZNODES_MAX = 100_000
ENSEMBLE_ZNODES = 100_000
# With fewer items, the server's memory says nothing about one item, or the time to fill a tree nothing about one create.
CONNECTIONS_FOR_MEMORY = 100
ZNODES_FOR_MEMORY = 10_000
ZNODES_FOR_TIME = 100_000
WATCHES_FOR_MEMORY = 10_000
ALL_PERMISSIONS = 31
WATCHERS = 100
WATCHED_MAX = 10_000


def measure(bench, rows):
    for row in rows:
        measure_point = MEASURES[row.name.rsplit("-", 1)[0]]
        for number in range(1, bench.options.rounds + 1):
            for kind in bench.contenders:
                point = Point(bench)
                count = row.point if row.name.startswith("servers") else 1
                with bench.running([kind], count, large=row.name.startswith("size"), warm=False) as running:
                    report = measure_point(point, running[kind], row.point)
                bench.keep(row, kind, number, report | {"parts": point.reports})


class Point:
    """Runs the load generator for one point of a table, and keeps its reports."""

    def __init__(self, bench):
        self.bench = bench
        self.options = bench.options
        self.reports = []

    def run(self, server, args):
        report = server.run_bench(args, FILL_SECONDS_MAX)
        self.reports.append({"args": args, "report": report})
        return report

    def load(self, server, ops, *args):
        """Runs a load of one kind of operation; returns the server's CPU time for one."""
        seconds = min(self.options.seconds, SECONDS_MAX)
        load = ["load", "--ops", ops, "--seconds", str(seconds), "--warmup", "1", *args]
        return self.run(server, load)["server_cpu_us_per_op"]

    def gets_and_sets(self, server, *args):
        self.bench.warm(server)
        return {"get_cpu_us": self.load(server, "get", *args), "set_cpu_us": self.load(server, "set", *args)}

    def filled(self, server, znodes, size, *args, connections=8, depth=64):
        """Fills a tree, then gets and sets its znodes."""
        tree = ["--znodes", str(znodes), "--size", str(size), *args]
        fill = self.run(server, ["fill", *tree, "--root", "/filled", "--connections", str(connections), "--depth", str(depth)])
        report = {"znodes": znodes}
        if znodes >= ZNODES_FOR_MEMORY or znodes * size >= DATA_BYTES_MAX // 2:
            report["server_bytes_per_znode"] = fill["server_bytes_per_znode"]
        if znodes >= ZNODES_FOR_TIME:
            report["create_cpu_us"] = fill["server_cpu_us_per_op"]
        return report | self.gets_and_sets(server, "--filled", "--root", "/filled", *tree)


def connections(point, server, count):
    count = min(count, point.options.per_process)
    many = ["--source", sources(count)] if count > CONNECTIONS_PER_SOURCE else []
    report, common = {}, ["--connections", str(count), "--session-timeout", f"{SESSION_MS}ms", *many]
    if count >= CONNECTIONS_FOR_MEMORY:
        report["bytes_per_item"] = point.run(server, ["idle", "--seconds", "0.5", *common])["server_bytes_per_session"]
    return report | point.gets_and_sets(server, *common)


def depth(point, server, count):
    return point.gets_and_sets(server, "--connections", "16", "--depth", str(count))


def tree(point, server, count):
    return point.filled(server, count, 100)


def siblings(point, server, count):
    znodes = point.options.znodes
    return point.filled(server, znodes, 100, "--children", str(min(count, znodes)))


def watches(point, server, count):
    """Sets unwatched znodes while `count` watches are registered. Then all watches fire."""
    sets = ["--root", "/elsewhere"]
    if count == 0:
        point.bench.warm(server)
        return {"set_cpu_us": point.load(server, "set", *sets)}
    watchers = min(WATCHERS, count // 100) if count <= WATCHERS * WATCHED_MAX else count // WATCHED_MAX
    seconds = min(point.options.seconds, SECONDS_MAX)
    args = ["watch", "--connections", str(watchers), "--znodes", str(count // watchers), "--size", "100", "--depth", "64",
            "--hold", str(seconds + point.options.warmup + 4), "--session-timeout", f"{SESSION_MS}ms"]
    watch = server.start_holding(args)
    point.bench.warm(server, ("load", "--root", "/warm"))
    set_cpu_us = point.load(server, "set", *sets)
    report = servers.finish_bench(watch, FILL_SECONDS_MAX)
    point.reports.append({"args": args, "report": report})
    if count < WATCHES_FOR_MEMORY:
        del report["server_bytes_per_watch"]
    return report | {"set_cpu_us": set_cpu_us}


def sessions(point: Point, server: servers.Server, count: int) -> dict[str, float]:
    """The clients leave without ending their sessions, so that the limit of open files does not matter."""
    def open_session(_: int) -> None:
        with Client(server.port, timeout_ms=SESSION_MS) as client:
            # A reset frees the port at once.
            client.conn.s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    resident, seconds = server.resident(), cpu_seconds(server.pid)
    with ThreadPoolExecutor(OPENING) as pool:
        list(pool.map(open_session, range(count)))
    report = {"bytes_per_item": (server.resident() - resident) / count, "session_cpu_us": (cpu_seconds(server.pid) - seconds) / count * 1e6}
    report |= point.gets_and_sets(server)
    left = int(mntr(server.port)["global_sessions"])
    if left < count:
        raise RuntimeError(f"only {left} of {count} sessions have lasted")
    return report


def acl(point: Point, server: servers.Server, count: int) -> dict[str, float]:
    znodes = ["--root", "/filled", "--znodes", "100"]
    parent = point.run(server, ["fill", *znodes])["last_path"].rpartition("/")[0]
    entries = [(ALL_PERMISSIONS, "digest", f"user{number}:hash") for number in range(count - 1)] + [(ALL_PERMISSIONS, "ip", "127.0.0.1")]
    with Client(server.port) as client:
        for name in client.children(parent):
            client.call("setACL", servers.request_bodies.set_acl_body(f"{parent}/{name}", entries))
    return point.gets_and_sets(server, "--filled", *znodes)


def size(point, server, count):
    znodes = min(SIZED_ZNODES_MAX, DATA_BYTES_MAX // max(count, 1))
    fill_depth = max(1, min(64, 2_000_000 // max(count, 1)))
    return point.filled(server, znodes, count, "--children", "100", connections=2, depth=fill_depth)


def ensemble(point, server, count):
    """`count` is the number of servers."""
    fill = ["fill", "--root", "/filled", "--znodes", str(ENSEMBLE_ZNODES), "--size", "100", "--connections", "8", "--depth", "64"]
    report = {"server_bytes_per_znode": point.run(server, fill)["server_bytes_per_znode"]}
    point.bench.warm(server)
    wide, deep = ["--connections", "48", "--depth", "4"], ["--connections", "96", "--depth", "8"]
    return report | {"get_cpu_us": point.load(server, "get", *wide), "set_cpu_us": point.load(server, "set", *deep),
                     "mix_cpu_us": point.load(server, "get=70,set=30", *wide)}


MEASURES = {"connections": connections, "depth": depth, "tree": tree, "siblings": siblings, "watches": watches,
            "sessions": sessions, "acl": acl, "size": size, "servers": ensemble}
