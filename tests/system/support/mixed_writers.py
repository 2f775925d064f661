"""Clients that make every kind of write, and a model of the tree that must be the result.

A client has one request in flight. So its model knows the exact answer to the next request, errors and the
parts of multis included. If a connection breaks, its last request may have been carried out or not. Then the
client sets the znode aside with both states until nobody writes any more, and the servers must show one of
the two. Clients keep their sessions and take them from server to server.
"""
import dataclasses
import random
import struct
import time

from support.client import NO_PASSWORD, Refused, event_of, multi_codes, stat_of, zkwire
from support.codes import (BAD_VERSION, CONTAINER, EPHEMERAL, NO_CHILDREN_FOR_EPHEMERALS, NO_NODE, NODE_DATA_CHANGED,
                           NODE_EXISTS, NOT_EMPTY, RUNTIME_INCONSISTENCY, SEQUENTIAL, SESSION_EXPIRED, SESSION_MOVED, TTL)
from support.request_bodies import check_body, create_body, delete_body, read_body, set_acl_body, set_data_body
from support.waiting import wait_until

ROOT = "/mix"
QUOTA = "/zookeeper/quota"
USER = "mix:secret"
# The digest ids: base64 of SHA-1.
USER_ID = "mix:gf2dCKzX51zpjx7TMMEvYz4eDhQ="
OTHER_ID = "other:tz05ELVFBMUiiBYibDY6e+xrsto="
# If a client has more znodes than this, it deletes more than it creates.
ZNODES = 60
# Some sessions outlast a restart of all servers, and some do not.
TIMEOUTS_MS = (4000, 10000, 15000)
# Clients leave sessions with this timeout without closing them.
SHORT_TIMEOUT_MS = TIMEOUTS_MS[0]
ANSWER_SECONDS = 3
EVENT_SECONDS = 10
# How long a client waits when no server serves, before it tries again.
RETRY_SECONDS = 0.02
# The leader looks for TTL znodes that are due every second. A new leader counts their time from its election.
TTL_MS = 1500

OPEN_ACL = zkwire.OPEN_ACL
# What a client asks for, and what the server stores: it replaces `auth` by the client's identities.
ACLS = [
    (OPEN_ACL, OPEN_ACL),
    ([(31, "digest", USER_ID)], [(31, "digest", USER_ID)]),
    ([(31, "auth", "")], [(31, "digest", USER_ID)]),
    ([(1, "world", "anyone"), (31, "auth", "")], [(1, "world", "anyone"), (31, "digest", USER_ID)]),
    ([(31, "ip", "0.0.0.0/0"), (5, "digest", OTHER_ID)], [(31, "ip", "0.0.0.0/0"), (5, "digest", OTHER_ID)]),
    ([(31, "world", "anyone"), (3, "ip", "10.0.0.0/8")], [(31, "world", "anyone"), (3, "ip", "10.0.0.0/8")]),
]


@dataclasses.dataclass
class ExpectedZnode:
    """What a client knows of a znode. A field is None if no answer has told it."""
    data: bytes
    acl: list
    owner: int = 0              # the session of an ephemeral
    version: int = 0
    aversion: int = 0
    czxid: int = None
    mzxid: int = None
    # A container or TTL znode, which the leader deletes by itself at some time.
    is_deleted_by_leader: bool = False

    def differences(self, found):
        """{field: (expected, found)} of a znode (data, Stat, ACL) that a server shows."""
        data, stat, acl = found
        pairs = {"data": (self.data, data), "acl": (self.acl, acl), "version": (self.version, stat["version"]),
                 "aversion": (self.aversion, stat["aversion"]), "czxid": (self.czxid, stat["czxid"]),
                 "mzxid": (self.mzxid, stat["mzxid"])}
        if not self.is_deleted_by_leader:
            pairs["owner"] = self.owner, stat["ephemeralOwner"]
        return {name: pair for name, pair in pairs.items() if pair[0] is not None and pair[0] != pair[1]}


class ConnectionLost(Exception):
    """The connection broke before the answer came. The request may have been carried out or not."""


class MixedWriter:
    """A client that owns the znode /mix/<name> and everything below it. Its sessions have one of these timeouts."""

    def __init__(self, name, members, seed, timeouts_ms=TIMEOUTS_MS):
        self.root = "%s/%s" % (ROOT, name)
        self.members = list(members)
        self.random = random.Random(seed)
        # Znodes in a certain state: {path: ExpectedZnode}.
        self.known = {}
        # Znodes in one of several states: {path: [ExpectedZnode, or None for "does not exist"]}.
        self.uncertain = {}
        # Sequential creates without an answer, so that their names are unknown: (prefix, ExpectedZnode).
        self.unnamed = []
        self.last_number = 0
        self.client = None
        self.member = None
        self.session, self.password = 0, NO_PASSWORD
        # A session that this client has tried to close, without an answer.
        self.maybe_closed_session = 0
        self.zxid = self.xid = 0
        # When each write was acknowledged, by time.monotonic().
        self.ack_times = []
        self.acks = self.refusals = self.failed_multis = self.watches = 0
        self.sessions = self.expired = self.moves = 0
        self.timeouts_ms, self.timeout_ms = timeouts_ms, timeouts_ms[-1]

    # ---- connections ----

    def connect(self, member=None):
        """Connects to this server or a random one. Returns False if that fails or if the session has expired."""
        member = member or self.random.choice(self.members)
        if self.session and self.member is not member:
            self.moves += 1
        self.member = member
        if not self.session:
            self.timeout_ms = self.random.choice(self.timeouts_ms)
        try:
            self.client = member.connect(timeout_ms=self.timeout_ms, session=self.session, password=self.password,
                                         zxid=self.zxid, xid=self.xid, seconds=ANSWER_SECONDS)
            if not self.session:
                self.sessions += 1
            self.session, self.password = self.client.session, self.client.password
            self.client.auth(USER.encode())
            self.client.sync(self.root)
        except Refused as refused:
            if refused.code == SESSION_EXPIRED and self.session:
                self.expired += self.session != self.maybe_closed_session
                self.forget_session()
            self.disconnect()
            return False
        except (OSError, EOFError, struct.error):
            self.disconnect()
            return False
        return True

    def forget_session(self):
        """The session has ended or will end. Its ephemerals are deleted at some time."""
        session, self.session, self.password = self.session, 0, NO_PASSWORD
        for path, znode in list(self.known.items()):
            if znode.owner and znode.owner == session:
                self.set_aside(path, znode, None)
        for states in self.uncertain.values():
            if any(state and state.owner == session for state in states):
                states.append(None)

    def disconnect(self):
        if self.client is not None:
            self.zxid, self.xid = max(self.zxid, self.client.zxid), self.client.xid
            self.client.close()
        self.client = None

    def ask(self, op, body=b""):
        """Sends a request; returns (zxid, error, reply). Raises ConnectionLost if no answer comes."""
        try:
            sent = self.client.send(op, body)
            xid, zxid, error, reply = self.client.receive()
        except (OSError, EOFError, struct.error) as failure:
            self.disconnect()
            raise ConnectionLost() from failure
        assert xid == sent, "expected the answer to request %d, got the answer to request %d" % (sent, xid)
        if error in (SESSION_EXPIRED, SESSION_MOVED):
            self.disconnect()
            raise ConnectionLost()
        return zxid, error, reply

    def expect(self, error, op, body):
        """Sends a request that must be answered with this error code, 0 for success; returns (reply, zxid)."""
        zxid, found, reply = self.ask(op, body)
        assert found == error, "expected that server %d answers %s with %d, got %d; the request's body is %r" % (
            self.member.number, op, error, found, body)
        self.refusals += bool(error)
        if not error:
            self.count_ack()
        return reply, zxid

    def count_ack(self):
        self.acks += 1
        self.ack_times.append(time.monotonic())

    # ---- the model ----

    def set_aside(self, path, *states):
        """From now on the znode is in one of these states; None stands for "does not exist"."""
        self.known.pop(path, None)
        self.uncertain[path] = list(states)

    def new_path(self):
        self.last_number += 1
        return "%s/n%06d" % (self.root, self.last_number)

    def random_data(self):
        return self.random.randbytes(self.random.randrange(400))

    def random_acl(self):
        """(what to ask for, what the server must store)."""
        return self.random.choice(ACLS)

    def random_paths(self, count=1):
        """Up to `count` znodes that exist for certain and have no children."""
        paths = [path for path, znode in self.known.items() if not znode.is_deleted_by_leader]
        return self.random.sample(paths, min(count, len(paths)))

    # ---- the writes ----

    def write(self):
        """Makes a random change, mostly by one request."""
        choices = [(self.create, 4), (self.create_container_or_ttl, 2), (self.create_sequential, 1), (self.delete, 3),
                   (self.set_data, 5), (self.set_acl, 2), (self.multi, 3), (self.failing_multi, 2),
                   (self.refused_request, 2), (self.sync, 1), (self.set_quota, 0.3), (self.watch, 0.3),
                   (self.close_session, 0.3), (self.let_session_expire, 0.1), (self.change_server, 0.5)]
        if len(self.known) > ZNODES:
            choices.append((self.delete, 8))
        changes, weights = zip(*choices)
        self.random.choices(changes, weights)[0]()

    def create(self):
        path, data, (asked, stored) = self.new_path(), self.random_data(), self.random_acl()
        flags = self.random.choice((0, 0, EPHEMERAL))
        znode = ExpectedZnode(data, stored, self.session if flags else 0)
        op = self.random.choice(("create", "create2"))
        try:
            _, zxid = self.expect(0, op, create_body(path, data, asked, flags))
        except ConnectionLost:
            self.set_aside(path, znode, None)
            return
        znode.czxid = znode.mzxid = zxid
        self.known[path] = znode

    def create_container_or_ttl(self):
        path, data = self.new_path(), self.random_data()
        deleted_later = ExpectedZnode(data, OPEN_ACL, is_deleted_by_leader=True)
        if self.random.random() < 0.5:
            self.set_aside(path, deleted_later, None)
            try:
                self.expect(0, "createTTL", create_body(path, data, flags=TTL, ttl_ms=TTL_MS))
            except ConnectionLost:
                pass
            return
        # The leader deletes a container only after it has had a child.
        self.set_aside(path, ExpectedZnode(data, OPEN_ACL, owner=None), None)
        try:
            self.expect(0, "createContainer", create_body(path, data, flags=CONTAINER))
            self.set_aside(path + "/child", ExpectedZnode(b"", OPEN_ACL), None)
            self.expect(0, "create", create_body(path + "/child"))
            self.expect(0, "delete", delete_body(path + "/child"))
        except ConnectionLost:
            return
        self.set_aside(path, deleted_later, None)
        self.set_aside(path + "/child", None)

    def create_sequential(self):
        # Each create has a prefix of its own. So if the answer is lost, there is at most one name to look for.
        prefix = self.new_path() + "-"
        data, (asked, stored) = self.random_data(), self.random_acl()
        flags = SEQUENTIAL | self.random.choice((0, EPHEMERAL))
        znode = ExpectedZnode(data, stored, self.session if flags & EPHEMERAL else 0)
        try:
            reply, zxid = self.expect(0, "create2", create_body(prefix, data, asked, flags))
        except ConnectionLost:
            self.unnamed.append((prefix, znode))
            return
        decoder = zkwire.Decoder(reply)
        path, stat = decoder.string(), stat_of(decoder)
        assert path.startswith(prefix) and len(path) == len(prefix) + 10, "expected %s and ten digits, got %s" % (prefix, path)
        assert (stat["czxid"], stat["dataLength"]) == (zxid, len(data)), "expected czxid %#x and %d bytes, got %s" % (
            zxid, len(data), stat)
        znode.czxid = znode.mzxid = zxid
        self.known[path] = znode

    def delete(self):
        for path in self.random_paths():
            znode = self.known[path]
            try:
                self.expect(0, "delete", delete_body(path, self.random.choice((-1, znode.version))))
            except ConnectionLost:
                self.set_aside(path, znode, None)
                return
            del self.known[path]

    def set_data(self):
        for path in self.random_paths():
            self.set_data_of(path)

    def set_data_of(self, path):
        old, data = self.known[path], self.random_data()
        new = dataclasses.replace(old, data=data, version=old.version + 1, mzxid=None)
        try:
            reply, zxid = self.expect(0, "setData", set_data_body(path, data, self.random.choice((-1, old.version))))
        except ConnectionLost:
            self.set_aside(path, old, new)
            return
        stat = stat_of(zkwire.Decoder(reply))
        assert (stat["version"], stat["mzxid"]) == (new.version, zxid), "%s: expected version %d and mzxid %#x, got %s" % (
            path, new.version, zxid, stat)
        new.mzxid = zxid
        self.known[path] = new

    def set_acl(self):
        for path in self.random_paths():
            old, (asked, stored) = self.known[path], self.random_acl()
            new = dataclasses.replace(old, acl=stored, aversion=old.aversion + 1)
            try:
                self.expect(0, "setACL", set_acl_body(path, asked, self.random.choice((-1, old.aversion))))
            except ConnectionLost:
                self.set_aside(path, old, new)
                return
            self.known[path] = new

    def multi(self):
        """One txn with a check, create, create2 of an ephemeral, setData and delete."""
        if len(self.known) < 8:
            return
        changed, deleted, checked = (self.random_paths(3) + [None] * 3)[:3]
        if checked is None:
            return
        created_path, ephemeral_path, data = self.new_path(), self.new_path(), self.random_data()
        ops = [("check", check_body(checked, self.known[checked].version)),
               ("create", create_body(created_path, data)),
               ("setData", set_data_body(changed, data, self.known[changed].version)),
               ("create2", create_body(ephemeral_path, data, flags=EPHEMERAL)),
               ("delete", delete_body(deleted))]
        old = self.known[changed]
        new = dataclasses.replace(old, data=data, version=old.version + 1, mzxid=None)
        created, ephemeral = ExpectedZnode(data, OPEN_ACL), ExpectedZnode(data, OPEN_ACL, self.session)
        try:
            codes, zxid = self.ask_multi(ops)
        except ConnectionLost:
            self.set_aside(changed, old, new)
            self.set_aside(deleted, self.known[deleted], None)
            self.set_aside(created_path, created, None)
            self.set_aside(ephemeral_path, ephemeral, None)
            return
        assert codes == [0] * len(ops), "expected that every part of a multi succeeds, got %s" % codes
        self.count_ack()
        created.czxid = created.mzxid = ephemeral.czxid = ephemeral.mzxid = new.mzxid = zxid
        self.known.update({changed: new, created_path: created, ephemeral_path: ephemeral})
        del self.known[deleted]

    def ask_multi(self, ops):
        """Sends a multi; returns the error code of each part, and the zxid."""
        zxid, error, reply = self.ask("multi", zkwire.multi(ops))
        assert error == 0, "expected that a multi reports errors in its parts, got error %d" % error
        return multi_codes(reply), zxid

    def failing_multi(self):
        """A multi with one part that fails changes nothing.

        The parts before that one are answered with 0, those after it with RuntimeInconsistency.
        """
        target = next(iter(self.random_paths()), None)
        if target is None:
            return
        version = self.known[target].version
        good = [("create", create_body(self.new_path(), b"never")), ("setData", set_data_body(target, b"never")),
                ("check", check_body(target, version)), ("delete", delete_body(target))]
        bad = [(("create", create_body(target)), NODE_EXISTS),
               (("setData", set_data_body(target, b"", version + 7)), BAD_VERSION),
               (("check", check_body(target, version + 9)), BAD_VERSION),
               (("delete", delete_body(self.root + "/missing")), NO_NODE)]
        before = self.random.sample(good[:2], self.random.randrange(3))
        (op, code), after = self.random.choice(bad), self.random.sample(good, self.random.randrange(3))
        if code == BAD_VERSION:
            # A set before the failing part would change the version.
            before = [part for part in before if part[0] != "setData"]
        try:
            codes, _ = self.ask_multi(before + [op] + after)
        except ConnectionLost:
            return                          # it changes nothing, whether it was carried out or not
        self.failed_multis += 1
        expected = [0] * len(before) + [code] + [RUNTIME_INCONSISTENCY] * len(after)
        assert codes == expected, "a failing multi on server %d, %s: expected the error codes %s, got %s" % (
            self.member.number, self.member.server.name, expected, codes)

    def refused_request(self):
        target = next(iter(self.random_paths()), None)
        if target is None:
            return
        znode = self.known[target]
        error, op, body = self.random.choice((
            (NODE_EXISTS, "create", create_body(target)),
            (BAD_VERSION, "setData", set_data_body(target, b"", znode.version + 3)),
            (BAD_VERSION, "delete", delete_body(target, znode.version + 3)),
            (BAD_VERSION, "setACL", set_acl_body(target, OPEN_ACL, znode.aversion + 3)),
            (NO_NODE, "delete", delete_body(self.root + "/missing")),
            (NO_NODE, "create2", create_body(self.root + "/missing/child")),
            (NOT_EMPTY, "delete", delete_body(ROOT)),
            *([(NO_CHILDREN_FOR_EPHEMERALS, "create", create_body(target + "/child"))] if znode.owner else [])))
        try:
            self.expect(error, op, body)
        except ConnectionLost:
            pass

    def sync(self):
        try:
            self.expect(0, "sync", zkwire.ustr(self.root))
        except ConnectionLost:
            pass

    def set_quota(self):
        """Sets limits on this client's own znodes. The servers do not enforce them."""
        quota = QUOTA + self.root
        limits = b"count=%d,bytes=%d" % (self.random.randrange(100, 10000), self.random.randrange(1, 1 << 30))
        try:
            for path in (QUOTA + ROOT, quota):
                self.ask("create", create_body(path))
            _, error, _ = self.ask("setData", set_data_body(quota + "/zookeeper_limits", limits))
            if error == NO_NODE:
                self.expect(0, "create", create_body(quota + "/zookeeper_limits", limits))
                self.expect(0, "create", create_body(quota + "/zookeeper_stats", b"count=0,bytes=0"))
        except ConnectionLost:
            pass

    def watch(self):
        """A second session, on another server, must get an event for a change that this client makes."""
        path = next(iter(self.random_paths()), None)
        others = [member for member in self.members if member is not self.member]
        if path is None or not others:
            return
        try:
            with self.random.choice(others).connect(timeout_ms=SHORT_TIMEOUT_MS, seconds=EVENT_SECONDS) as watcher:
                self.sessions += 1
                watcher.auth(USER.encode())
                watcher.sync(path)
                watcher.call("getData", read_body(path, watch=True))
                before = self.known[path].version
                self.set_data_of(path)
                if path in self.known and self.known[path].version > before:
                    event = event_of(watcher.conn.frame())
                    assert event == (NODE_DATA_CHANGED, path), "expected NodeDataChanged of %s, got %s" % (path, event)
                    watcher.close_session()
                    self.watches += 1
        except (OSError, EOFError, struct.error):
            pass                            # the watcher's server is gone, and the watch with it
        except Refused as refused:
            assert refused.code in (SESSION_EXPIRED, SESSION_MOVED), refused

    def close_session(self):
        """Closes the session. That deletes its ephemerals at once."""
        session = self.session
        try:
            self.expect(0, "closeSession", b"")
        except ConnectionLost:
            self.maybe_closed_session = session     # connect() finds out
            return
        self.disconnect()
        self.session, self.password = 0, NO_PASSWORD
        for path, znode in list(self.known.items()):
            if znode.owner == session:
                del self.known[path]
        for states in self.uncertain.values():
            if any(state and state.owner == session for state in states):
                states[:] = [None]

    def let_session_expire(self):
        """Leaves a session with a short timeout without a word, and goes on with a new one."""
        if self.timeout_ms == SHORT_TIMEOUT_MS:
            self.disconnect()
            self.forget_session()

    def change_server(self):
        """Takes the session to another server, of another kind if there is one."""
        kind = self.member.server.name
        others = [member for member in self.members if member.server.name != kind] or self.members
        self.disconnect()
        self.connect(self.random.choice(others))

    def run(self, stopped):
        """Writes until the event `stopped` is set."""
        while not stopped.is_set():
            if self.client is None and not self.connect():
                stopped.wait(RETRY_SECONDS)
                continue
            self.write()

    # ---- the check, when no client writes ----

    def keep_alive(self):
        """Keeps the session alive. If it has expired, the client gets a new one."""
        if self.client is not None:
            try:
                self.ask("sync", zkwire.ustr(self.root))
                return
            except ConnectionLost:
                pass
        wait_until(self.connect, "no server accepts the client of %s" % self.root)

    def pending_deletes(self, tree):
        """Paths in the tree that servers still have to delete by themselves: containers, TTL znodes, old ephemerals."""
        deleted_later = [path for path, states in self.uncertain.items()
                         if any(state and state.is_deleted_by_leader for state in states)]
        owners = {state.owner for states in self.uncertain.values() for state in states if state and state.owner}
        old_ephemerals = [path for path, (_, stat, _) in tree.items() if path.startswith(self.root + "/")
                          and stat["ephemeralOwner"] in owners - {self.session}]
        return [path for path in deleted_later if path in tree] + old_ephemerals

    def check(self, tree):
        """Compares a server's tree with the model. Afterwards the model knows the znodes that were uncertain."""
        found = {path: znode for path, znode in tree.items() if path.startswith(self.root + "/")}
        for path, expected in self.known.items():
            assert path in found, "%s was acknowledged and is not there; expected %s" % (path, expected)
            differences = expected.differences(found[path])
            assert not differences, "%s is not as it was acknowledged; (expected, found): %s" % (path, differences)
        for path, states in self.uncertain.items():
            if path not in found:
                assert any(state is None or state.is_deleted_by_leader for state in states), (
                    "%s is not there; expected one of %s" % (path, states))
                continue
            assert any(state and not state.differences(found[path]) for state in states), (
                "%s is %s; expected one of %s" % (path, found[path], states))
        for prefix, expected in self.unnamed:
            paths = [path for path in found if path.startswith(prefix)]
            assert len(paths) <= 1, "one sequential create has made several znodes: %s" % paths
            for path in paths:
                differences = expected.differences(found[path])
                assert not differences, "%s is not as it was asked for; (expected, found): %s" % (path, differences)
                self.uncertain[path] = [expected]
        for path in found:
            assert path in self.known or path in self.uncertain, (
                "%s is there, but was never created, or its delete was acknowledged" % path)
        self.learn(found)

    def learn(self, found):
        """Takes over what a server shows of the uncertain znodes. Containers with children stay uncertain."""
        for path in self.uncertain:
            if path not in found or path.count("/") != 3:
                continue
            data, stat, acl = found[path]
            if stat["ephemeralOwner"] in (0, self.session) and not stat["numChildren"]:
                self.known[path] = ExpectedZnode(data, acl, stat["ephemeralOwner"], stat["version"], stat["aversion"],
                                                 stat["czxid"], stat["mzxid"])
        self.uncertain = {path: states for path, states in self.uncertain.items() if path in found and path not in self.known}
        self.unnamed = []


def summary(writers):
    """What these clients have done, in words."""
    total = lambda name: sum(getattr(writer, name) for writer in writers)
    return ("%d writes acknowledged, %d refused as expected, %d multis failed as expected, %d watches fired; %d sessions, "
            "%d of them expired, %d changes of server" % tuple(
                map(total, ("acks", "refusals", "failed_multis", "watches", "sessions", "expired", "moves"))))


def set_up(ensemble, names, seed, timeouts_ms=TIMEOUTS_MS):
    """Creates the znodes that the writers own; returns the writers."""
    rng = random.Random(seed)
    writers = [MixedWriter(name, ensemble.members, rng.random(), timeouts_ms) for name in names]
    with ensemble.wait_for_roles().connect() as client:
        client.create(ROOT)
        for writer in writers:
            client.create(writer.root)
        client.close_session()
    return writers
