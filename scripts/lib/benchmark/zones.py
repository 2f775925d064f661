"""Rows about members in different zones: a write at a follower, and whether a read elsewhere sees it at once.

Relays delay the quorum connections, and slow_disk.c the flushes. Clients are next to their servers. The floor is one round trip
and one flush: the stub server behind one relay.
"""

import contextlib
import queue
import socket
import statistics
import threading
import time

from . import disks, servers
from .bench import Bench
from .record import Report
from .rows import Row

FLUSH_MS = 1
# Per second of --seconds.
WRITES, SESSIONS = 25, 5


class Distance(contextlib.ExitStack):
    """Relays that delay all bytes by half of a round trip."""

    round_trip_ms = 0.0

    def relay_to(self, target: int) -> int:
        listener = self.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.callback(listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self.accept, args=(listener, target), daemon=True).start()
        return int(listener.getsockname()[1])

    def accept(self, listener: socket.socket, target: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                caller, callee = self.enter_context(listener.accept()[0]), self.enter_context(socket.socket())
                if callee.connect_ex(("127.0.0.1", target)) != 0:
                    caller.close()
                    continue
                for source, sink in ((caller, callee), (callee, caller)):
                    sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=self.receive, args=(source, sink), daemon=True).start()

    def receive(self, source: socket.socket, sink: socket.socket) -> None:
        in_flight: queue.SimpleQueue[tuple[float, bytes] | None] = queue.SimpleQueue()

        def deliver() -> None:
            with contextlib.suppress(OSError):
                for due, piece in iter(in_flight.get, None):
                    time.sleep(max(0, due - time.monotonic()))
                    sink.sendall(piece)
                sink.shutdown(socket.SHUT_RDWR)

        threading.Thread(target=deliver, daemon=True).start()
        with contextlib.suppress(OSError):
            while piece := source.recv(1 << 16):
                in_flight.put((time.monotonic() + self.round_trip_ms / 2000, piece))
        in_flight.put(None)


def measure(bench: Bench, rows: list[Row]) -> None:
    early = [row for row in rows if row.name.endswith("-early")]
    for kind in bench.kinds(rows):
        # Only zkd has the setting.
        for some in ([row for row in rows if row not in early], early) if kind == "zkd" else (rows,):
            if some:
                with bench.attempt(f"zones of {kind}"), Distance() as distance:
                    measure_kind(bench, some, kind, distance, some is early)


def measure_kind(bench: Bench, rows: list[Row], kind: str, distance: Distance, is_early: bool) -> None:
    whole = bench.make(kind, 3)
    members = [whole] if kind == "floor" else whole.members
    slow_disks = [disks.Disk(bench, member) for member in members]
    for number, member in enumerate(members, 1):
        member.ensemble_lines = [relayed(line, number, distance) for line in member.ensemble_lines]
        member.extra |= {"earlyCommit": "true"} if is_early else {}
    try:
        whole.start()
        bench.warm(whole, ("load", "--ops", "set"))
        for disk in slow_disks:
            disk.check()
            disk.path.write_text(str(FLUSH_MS))
        if kind == "floor":
            port, readers = distance.relay_to(whole.port), {}
        else:
            port, other = (follower.port for follower in whole.followers())
            readers = {"stale_at_leader": whole.leader().port, "stale_at_follower": other}
        reports: dict[float, list[Report]] = {}
        for row in rows:
            distance.round_trip_ms = row.point
            if row.point not in reports:
                paths = [f"/{row.name}-{number}" for number in range(bench.options.rounds)]
                reports[row.point] = [writes_at(port, readers, path, bench.options.seconds) for path in paths]
            for number, report in enumerate(reports[row.point], 1):
                bench.keep(row, kind, number, report)
    finally:
        whole.remove()


def relayed(line: str, number: int, distance: Distance) -> str:
    """A line of member `number`, which reaches the others' quorum ports through relays."""
    if not line.startswith("server.") or line.startswith(f"server.{number}="):
        return line
    start, quorum_port, election_port = line.split(":")
    return f"{start}:{distance.relay_to(int(quorum_port))}:{election_port}"


def writes_at(port: int, readers: dict[str, int], path: str, seconds: float) -> Report:
    """`readers` has the port for each figure of stale reads. They take turns, so that each reads right after a write."""
    writes, sessions = [], []
    stale: dict[str, list[bool]] = {key: [] for key in readers}
    with contextlib.ExitStack() as stack:
        for _ in range(1 + int(SESSIONS * seconds)):
            began = time.monotonic()
            writer = stack.enter_context(servers.Client(port))
            sessions.append(time.monotonic() - began)
        writer.create(path)
        clients = [(key, stack.enter_context(servers.Client(at))) for key, at in readers.items()]
        for number in range(2 * max(1, int(WRITES * seconds))):
            value, began = b"%d" % number, time.monotonic()
            writer.set(path, value)
            writes.append(time.monotonic() - began)
            for key, reader in clients[number % 2::2]:
                stale[key].append(reader.get(path)[0] != value)
    return {"p50_us": statistics.median(writes) * 1e6, "session_us": statistics.median(sessions) * 1e6} | {
        key: 100 * statistics.mean(reads) for key, reads in stale.items()}
