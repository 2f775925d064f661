"""The row about idle sessions, which only ping: memory and CPU time of each, and how fast they are opened.

Several load generators hold the sessions. If they exceed one server's open file limit, they are spread over
several standalone servers that run at the same time.
"""

import time

from . import servers
from .bench import thread_seconds
from .loads import CONNECTIONS_PER_SOURCE, shares

# Connections that all generators of a server open at a time. With more than Apache's listen backlog of 50, some would wait for
# seconds.
OPENING = 32
PINGS_PER_TIMEOUT = 3
# The generators hold their sessions this much longer than the measurement takes, because they are not ready at the same moment.
SPARE_SECONDS = 20
SPARE_SECONDS_FEW = 5
FEW_SESSIONS = 10_000
# How long the server's CPU time without sessions is measured.
BASE_SECONDS = 3


def measure(bench, rows):
    (row,) = rows
    share = shares(bench.options.sessions, bench.options.per_process)
    for number in range(1, bench.options.rounds + 1):
        for kind in bench.contenders:
            server = servers.Several([bench.make(kind) for _ in share])
            try:
                with bench.attempt(f"row {row.name} of {kind}"):
                    server.start()
                    bench.keep(row, kind, number, hold(bench.options, server, share))
            finally:
                server.remove()


def hold(options, server, share):
    """Opens the sessions, `share` for each member of `server`; returns the figures."""
    sessions = sum(share)
    # The first session must not expire before the last one is open. But with few sessions, pings must be frequent enough to be
    # measured.
    timeout_ms, quiet = (120_000, 30) if sessions > FEW_SESSIONS else (30_000, 2 if options.quick else 10)
    live, resident, base = server.live(), server.resident(), busy_share(server, BASE_SECONDS)
    generators = []
    try:
        began = time.monotonic()
        for member, some in zip(server.members, share):
            generators += start_all(member, some, quiet, timeout_ms, len(generators))
        for generator in generators:
            servers.read_line(generator, "holding")
        opened = time.monotonic() - began
        grown = server.resident() - resident
        # This comes before server.live(), which makes Java collect its garbage, and so costs CPU time.
        busy = busy_share(server, quiet)
        live = server.live() - live
        for generator in generators:
            servers.finish_bench(generator, quiet + SPARE_SECONDS + 300)
    finally:
        servers.kill_all(generators)
    pings_per_second = sessions * PINGS_PER_TIMEOUT / (timeout_ms / 1000)
    return {
        "sessions": sessions,
        "processes": len(share),
        "opened_per_second": sessions / opened,
        "resident_bytes_per_session": grown / sessions,
        "live_bytes_per_session": live / sessions,
        "server_cpu_us_per_ping": (busy - base) / pings_per_second * 1e6,
        "base_cpu_cores": base,
    }


def start_all(server, sessions, quiet, timeout_ms, first):
    """Starts generators that open `sessions` sessions on one server. Skips `first` source addresses, which are in use."""
    share = shares(sessions, CONNECTIONS_PER_SOURCE)
    opening = max(1, OPENING // len(share))
    spare = SPARE_SECONDS if sessions > FEW_SESSIONS else SPARE_SECONDS_FEW
    return [server.start_bench([
        "idle", "--connections", str(some), "--source", f"127.0.0.{2 + first + i}", "--opening", str(opening), "--seconds",
        str(quiet + spare), "--session-timeout", f"{timeout_ms}ms",
    ]) for i, some in enumerate(share)]


def busy_share(server, seconds):
    """How many cores the server keeps busy."""
    began, before = time.monotonic(), thread_seconds(server.pids)
    time.sleep(seconds)
    return (thread_seconds(server.pids) - before) / (time.monotonic() - began)
