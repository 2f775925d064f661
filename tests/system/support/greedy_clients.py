"""Clients that overload their servers, for client_threads.ClientThreads.

They send prepared frames, so that they leave the CPU to the servers. When a connection breaks, they go on with a new one.
A response that no overload can explain fails the test.
"""
import itertools
import socket
import threading
import time
from collections import Counter

from support.client import Client, Refused, multi_codes, zkwire
from support.codes import BAD_ARGUMENTS, EPHEMERAL, NO_NODE, RUNTIME_INCONSISTENCY, SESSION_EXPIRED, SESSION_MOVED
from support.ensemble import Member
from support.request_bodies import create_body, delete_body, read_body, set_data_body

FLOOD_CONNECTIONS, FLOOD_IN_FLIGHT, FLOOD_BYTES = 12, 16, 512 << 10
# Between two attempts to connect, and between two batches that are refused.
PAUSE_SECONDS = 0.2
BATCH = 500
# In a prepared frame, this stands for a number of the same length.
NUMBER = b"########"


class GreedyClient:
    """Calls `work` with a connection to one of `members`, again and again. `acks` counts the requests that succeeded."""

    session_ms = 60000

    def __init__(self, members: list[Member]) -> None:
        self.members = itertools.cycle(members)
        self.numbers = itertools.count()
        self.acks = self.refusals = self.disconnections = 0
        self.stopped = threading.Event()

    def work(self, client: Client) -> None:
        raise NotImplementedError

    def connect(self, member: Member) -> Client:
        return member.connect(timeout_ms=self.session_ms)

    def run(self, stopped: threading.Event) -> None:
        self.stopped = stopped
        while not stopped.is_set():
            client = None
            try:
                with self.connect(next(self.members)) as client:
                    self.work(client)
            except (OSError, EOFError, Refused) as failure:
                if isinstance(failure, Refused) and failure.code not in (SESSION_EXPIRED, SESSION_MOVED):
                    raise AssertionError("%s has got %s" % (type(self).__name__, failure)) from failure
                self.disconnections += client is not None
                stopped.wait(PAUSE_SECONDS)

    def send_batch(self, client: Client, frames: list[bytes], success: int = 0) -> bool:
        """Sends these requests at once, with a new number in their paths. Returns whether none was refused."""
        client.conn.send(b"".join(frames).replace(NUMBER, b"%08d" % next(self.numbers)))
        codes: Counter[int] = Counter()
        for _ in frames:
            _, _, error, body = client.receive()
            # The response to a failed multi begins with the type -1.
            if body.startswith(zkwire.i32(-1)):
                error = next(code for code in multi_codes(body) if code not in (0, RUNTIME_INCONSISTENCY))
            codes[error] += 1
        for code in codes.keys() - {success, BAD_ARGUMENTS}:
            raise Refused(code)
        self.acks += codes[success]
        self.refusals += codes[BAD_ARGUMENTS]
        return not codes[BAD_ARGUMENTS]


class Flooder(GreedyClient):
    """Overwrites a large znode as fast as it can while `flows` is set. The znode does not grow, so no write may be refused."""

    def __init__(self, member: Member, path: str, flows: threading.Event) -> None:
        super().__init__([member])
        self.frame = zkwire.request(1, "setData", set_data_body(path, b"f" * FLOOD_BYTES))
        self.flows = flows
        self.in_flight = 0

    def work(self, client: Client) -> None:
        self.in_flight = 0
        while not self.stopped.is_set():
            if self.flows.is_set() and self.in_flight < FLOOD_IN_FLIGHT:
                client.conn.send(self.frame)
                self.in_flight += 1
            elif self.in_flight:
                if error := client.receive()[2]:
                    raise Refused(error)
                self.in_flight -= 1
                self.acks += 1
            elif not self.flows.wait(1):
                client.exists("/")


def make_flood(client: Client, members: list[Member], flows: threading.Event) -> list[Flooder]:
    """Creates /flood-0 and so on, and returns their writers, spread over the servers."""
    paths = ["/flood-%d" % number for number in range(FLOOD_CONNECTIONS)]
    for path in paths:
        client.create(path, b"f" * FLOOD_BYTES)
    return [Flooder(member, path, flows) for path, member in zip(paths, itertools.cycle(members))]


class ZnodeLeaker(GreedyClient):
    """Creates znodes below /leak until they are refused, insists for `full_seconds`, deletes them, and takes the next kind."""

    # (bytes of data, flags, znodes in a multi)
    KINDS = ((200_000, 0, 4), (1, EPHEMERAL, BATCH), (1, 0, BATCH), (200_000, EPHEMERAL, 4))

    def __init__(self, members: list[Member], full_seconds: float, flows: threading.Event) -> None:
        super().__init__(members)
        self.full_seconds, self.flows = full_seconds, flows
        self.cleanups = 0
        # Cleanups after which a create has succeeded.
        self.recoveries = 0
        self.full_since: float | None = None
        self.last: Client | None = None

    def connect(self, member: Member) -> Client:
        """Keeps the session, and so the ephemerals."""
        last = self.last
        try:
            self.last = (member.connect(session=last.session, password=last.password, zxid=last.zxid) if last
                         else member.connect())
        except Refused:
            self.last = None
            raise
        return self.last

    def work(self, client: Client) -> None:
        size, flags, count = self.KINDS[self.cleanups % len(self.KINDS)]
        parent = "/leak/" + NUMBER.decode()
        creates = [("create", create_body("%s/%d" % (parent, number), b"l" * size, flags=flags)) for number in range(count)]
        multi = [zkwire.request(1, "multi", zkwire.multi([("create", create_body(parent)), *creates]))]
        # Single creates take what a multi has left, and as much of the reserve for small ephemerals as they can get.
        singles = [zkwire.request(1, "create", create_body("%s-%d" % (parent, number), b"l" * size, flags=flags))
                   for number in range(count)]
        while self.full_since is None or time.monotonic() < self.full_since + self.full_seconds:
            if self.stopped.is_set():
                return
            if not self.flows.wait(PAUSE_SECONDS):
                # Keeps the session.
                client.exists("/leak")
            elif self.send_batch(client, multi):
                self.recoveries = self.cleanups
            elif not self.send_batch(client, singles):
                self.full_since = self.full_since or time.monotonic()
                self.stopped.wait(PAUSE_SECONDS)
        if flags == EPHEMERAL:
            self.last = None
            client.close_session()
            client = self.connect(next(self.members))
        with client:
            delete_leak(client)
        self.cleanups, self.full_since = self.cleanups + 1, None


def delete_leak(client: Client) -> None:
    """Deletes everything below /leak. Ephemerals may vanish meanwhile."""
    def delete_children(parent: str, names: list[str]) -> None:
        for at in range(0, len(names), BATCH):
            codes = client.multi([("delete", delete_body(parent + "/" + name)) for name in names[at:at + BATCH]])
            assert set(codes) <= {0, NO_NODE, RUNTIME_INCONSISTENCY}, "deletes have failed with %s" % set(codes)

    client.sync()
    while names := client.children("/leak"):
        for parent in ("/leak/" + name for name in names if "-" not in name):
            while children := client.children(parent):
                delete_children(parent, children)
        delete_children("/leak", names)


class WatchLeaker(GreedyClient):
    """Watches missing znodes until that is refused, insists for `full_seconds`, and starts again with another kind of watch."""

    def __init__(self, member: Member, full_seconds: float) -> None:
        super().__init__([member])
        self.full_seconds = full_seconds
        paths = ["/missing/%s/%d" % (NUMBER.decode(), number) for number in range(BATCH)]
        # (requests, their error code if the watch is set); the modes of addWatch are persistent and recursive.
        self.kinds = itertools.cycle((
            ([zkwire.request(1, "exists", read_body(path + "w" * 400, watch=True)) for path in paths], NO_NODE),
            ([zkwire.request(1, "addWatch", zkwire.ustr(path) + zkwire.i32(at % 2)) for at, path in enumerate(paths)], 0),
            ([zkwire.request(1, "exists", read_body(path, watch=True)) for path in paths], NO_NODE)))

    def work(self, client: Client) -> None:
        frames, success = next(self.kinds)
        while not self.stopped.is_set() and self.send_batch(client, frames, success):
            pass
        end = time.monotonic() + self.full_seconds
        while time.monotonic() < end and not self.stopped.wait(PAUSE_SECONDS):
            self.send_batch(client, frames, success)


class NonReader(GreedyClient):
    """Asks for hundreds of MiB of /flood-0, reads nothing, and closes the connection after `seconds`. `acks` counts these."""

    session_ms = 20000

    def __init__(self, member: Member, uses_multi: bool, seconds: float) -> None:
        super().__init__([member])
        self.seconds = seconds
        read = read_body("/flood-0")
        self.requests = (zkwire.request(1, "multiRead", zkwire.multi([("getData", read)] * 20)) * 30 if uses_multi
                         else zkwire.request(1, "getData", read) * 600)

    def work(self, client: Client) -> None:
        client.conn.s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        client.conn.send(self.requests)
        self.acks += 1
        self.stopped.wait(self.seconds)
