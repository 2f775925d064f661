"""Clients with several writes in flight, and a model of what they were acknowledged.

Each client behaves as real ones do: it keeps its session when a connection breaks, goes to another server at
once, and tells that server the last zxid it has seen. The check at the end: every acknowledged write is
there, with the zxid that the acknowledgement named. A write without an answer may be there or not. Nothing
else may be there.
"""
import itertools
import random
import struct

from support.client import NO_PASSWORD, Refused, stat_of, zkwire
from support.client_threads import ClientThreads
from support.codes import BAD_VERSION, EPHEMERAL, SESSION_EXPIRED
from support.request_bodies import create_body, delete_body, set_data_body

ROOT = "/load"
IN_FLIGHT = 8
# If a client has more znodes than this, it deletes more than it creates.
ZNODES = 150
# A paused server accepts connections and answers nothing. After this time the client tries another one.
ANSWER_SECONDS = 1.5
# How long a client waits when no server serves, before it tries again.
RETRY_SECONDS = 0.002
NO_SESSION = (0, NO_PASSWORD)


class PipelinedWriter:
    """A client that owns the znode /load/<name> and everything below it.

    It sets that znode again and again, always with the version that it expects, so that a lost or repeated write shows.
    """

    def __init__(self, name, members, seed):
        self.members = members
        self.root = "%s/%s" % (ROOT, name)
        self.random = random.Random(seed)
        self.numbers = itertools.count()
        # Acknowledged creates: {path: (data, czxid)}.
        self.created = {}
        # Creates and deletes without an answer: {path: data, or None for a delete}.
        self.unanswered = {}
        # Paths whose delete was acknowledged.
        self.deleted = set()
        # The last acknowledged set of the root: (version, data, mzxid).
        self.last_set = (0, b"", 0)
        self.sent_version = 0
        self.client = None
        # (id, password)
        self.session = NO_SESSION
        # The acknowledged ephemeral of the session: (session id, path).
        self.ephemeral = None
        self.zxid = self.xid = 0
        self.acks = self.sessions = self.connections = 0
        # Requests in flight, in the order in which they were sent: (kind, details).
        self.in_flight = []

    # ---- the client ----

    def run(self, stopped):
        """Writes until the event `stopped` is set."""
        while not stopped.is_set():
            try:
                if self.client is None and not self.connect():
                    stopped.wait(RETRY_SECONDS)
                    continue
                self.write(stopped)
            except (OSError, EOFError, struct.error):
                self.disconnect()
            except Refused as refused:
                if refused.code != SESSION_EXPIRED:
                    raise
                self.disconnect()
        self.receive_all()

    def connect(self):
        """Connects to a random server; returns whether that has worked."""
        member = self.random.choice(self.members)
        session, password = self.session
        timeout_ms = self.random.randrange(1200, 3500)
        try:
            self.client = member.connect(timeout_ms=timeout_ms, session=session, password=password, zxid=self.zxid,
                                         xid=self.xid, seconds=ANSWER_SECONDS)
        except Refused:
            self.session = NO_SESSION       # it has expired
            return False
        except (OSError, EOFError, struct.error):
            return False
        self.connections += 1
        if not session:
            self.sessions += 1
        self.check_after_connect()
        return True

    def check_after_connect(self):
        """The new server must show everything that this client was acknowledged through other servers."""
        client = self.client
        # This has to hold without a sync: the client has told the server the zxid of its last acknowledgement.
        self.read_root()
        client.sync()
        if self.ephemeral:
            owner, path = self.ephemeral
            if owner == client.session:
                assert client.exists(path), "%s is gone, but its session %#x lives" % (path, owner)
            else:
                # The old session may have been declared dead by a leader that had already lost its quorum. Then the ephemeral
                # stays until the next leader finds out. So nothing can be said about it.
                self.ephemeral = None
        if self.session[0] != client.session:
            self.session = client.session, client.password
            path = "%s/e-%x" % (self.root, client.session)
            client.create(path, b"", EPHEMERAL)
            self.ephemeral = client.session, path
        self.read_root()

    def read_root(self):
        data, stat = self.client.get(self.root)
        self.check_root(data, stat)
        self.sent_version = stat["version"]

    def check_root(self, data, stat):
        version, acknowledged, mzxid = self.last_set
        assert stat["version"] >= version, "%s has version %d, but version %d was acknowledged" % (
            self.root, stat["version"], version)
        if stat["version"] == version and version:
            assert (data, stat["mzxid"]) == (acknowledged, mzxid), (
                "version %d of %s: expected the acknowledged data %s with mzxid %#x, found %s with %#x" % (
                    version, self.root, acknowledged, mzxid, data, stat["mzxid"]))

    def write(self, stopped):
        while not stopped.is_set():
            while len(self.in_flight) < IN_FLIGHT:
                self.send_random()
            self.receive()

    def disconnect(self):
        """Forgets the connection and the requests in flight. What they would have changed stays in `unanswered`."""
        if self.client is not None:
            self.zxid, self.xid = max(self.zxid, self.client.zxid), self.client.xid
            self.client.close()
        self.client = None
        self.in_flight.clear()

    def receive_all(self):
        try:
            while self.in_flight:
                self.receive()
        except (OSError, EOFError, struct.error):
            self.disconnect()

    def end_session(self, closes):
        """Closes the session, or disconnects and lets it expire."""
        try:
            if self.client is not None and closes:
                self.client.close_session()
        except (OSError, EOFError, struct.error, Refused):
            pass
        self.disconnect()
        self.session = NO_SESSION

    def send_random(self):
        choice = self.random.random()
        if choice < 0.03:
            self.send("sync", self.root, "sync", zkwire.ustr(self.root))
        elif choice < 0.4:
            self.sent_version += 1
            data = b"%d-%d" % (self.sent_version, next(self.numbers))
            self.send("set", (self.sent_version, data), "setData", set_data_body(self.root, data, self.sent_version - 1))
        elif choice < 0.5:
            data = b"%d" % next(self.numbers)
            self.send("pair", None, "multi", zkwire.multi([("setData", set_data_body(self.root + half, data))
                                                           for half in ("-a", "-b")]))
        elif choice < 0.74 or len(self.created) < ZNODES:
            path = "%s/n%08d" % (self.root, next(self.numbers))
            self.unanswered[path] = data = self.random.randbytes(self.random.randrange(600))
            self.send("create", (path, data), "create", create_body(path, data))
        else:
            path = self.random.choice(list(self.created))
            del self.created[path]
            self.unanswered[path] = None
            self.send("delete", path, "delete", delete_body(path))

    def send(self, kind, details, op, body):
        # Noted before it is sent: even if sending fails, the server may have got the request.
        self.in_flight.append((kind, details))
        self.client.send(op, body)

    def receive(self):
        _, zxid, error, reply = self.client.receive()
        kind, details = self.in_flight.pop(0)
        if error == SESSION_EXPIRED:
            raise EOFError()                # the server closes the connection as well
        if error == BAD_VERSION and kind == "set":
            # A set from an earlier connection, sent to a server that was cut off, was carried out after all.
            self.receive_all()
            if self.client is not None:
                self.read_root()
            return
        if error:
            raise AssertionError("expected that a %s of %s succeeds, got error %d" % (kind, details, error))
        self.acks += 1
        if kind == "set":
            version, data = details
            stat = stat_of(zkwire.Decoder(reply))
            assert (stat["version"], stat["mzxid"]) == (version, zxid), (
                "a set of %s: expected version %d and mzxid %#x, got %s" % (self.root, version, zxid, stat))
            self.last_set = version, data, zxid
        elif kind == "create":
            path, data = details
            self.created[path] = data, zxid
            del self.unanswered[path]
        elif kind == "delete":
            self.deleted.add(details)
            del self.unanswered[details]

    # ---- the check ----

    def check(self, tree):
        """Compares the tree of a server with what this client was acknowledged."""
        data, stat, _ = tree[self.root]
        self.check_root(data, stat)
        found = {path: (data, stat["czxid"]) for path, (data, stat, _) in tree.items()
                 if path.startswith(self.root + "/n")}
        for path, created in self.created.items():
            assert found.get(path) == created, "the create of %s was acknowledged with (data, czxid) %s, found %s" % (
                path, created, found.get(path))
        for path, (data, _) in found.items():
            assert path not in self.deleted, "%s is there, but its delete was acknowledged" % path
            assert path in self.created or self.unanswered.get(path, b"?") in (data, None), (
                "%s is there, but no client has created it" % path)
        a, b = tree[self.root + "-a"], tree[self.root + "-b"]
        assert (a[0], a[1]["mzxid"]) == (b[0], b[1]["mzxid"]), "a multi was carried out by half: %s and %s" % (a, b)


def running_writers(writers):
    """`wait_for_acks` waits for the requests that are in flight now, and for new ones."""
    return ClientThreads(writers, acks=3 * IN_FLIGHT)


def set_up(ensemble, names, seed):
    """Creates the znodes that the writers own; returns the writers."""
    rng = random.Random(seed)
    writers = [PipelinedWriter(name, ensemble.members, rng.random()) for name in names]
    client = ensemble.wait_for_roles().connect()
    client.create(ROOT)
    for writer in writers:
        for path in (writer.root, writer.root + "-a", writer.root + "-b"):
            client.create(path)
    client.close_session()
    return writers
