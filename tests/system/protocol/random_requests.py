"""Do zkd and Apache ZooKeeper 3.9 answer random requests alike?

    tests/system/run protocol/random_requests.py --zkd target/release/zkd [--seed N] [--seeds N] [--requests N]

Valid and invalid requests, random but repeatable, go as the same bytes to both servers, one at a time.
Replies and watch events are compared field by field. Times only have to be there; session ids and passwords
must correspond one to one; sets may have any order. After each request every session is pinged, so that all
its events have arrived. Takes about 20 seconds for 1000 requests.

Some differences are known, and some requests are never sent, because they harm Apache and zkd refuses them:
deleteContainer, createSession, createTTL with other flags, limits on the root, and addWatch without a path.
"""
import argparse
import random
import struct
import sys

from support import servers
from support.client import NOTIFICATION_XID, zkwire
from support.codes import AUTH_FAILED, MARSHALLING_ERROR, UNIMPLEMENTED
from support.request_bodies import create_body, delete_body, read_body, set_acl_body, set_data_body

SESSIONS = 4
# Longer than the test takes. Otherwise sessions would expire at different moments on the two servers.
SESSION_TIMEOUT_MS = 3_600_000
ANSWER_SECONDS = 60
SETTINGS = {"maxSessionTimeout": str(SESSION_TIMEOUT_MS)}
PING_XID = -2


class Difference(Exception):
    """The two servers do not answer alike."""


class Connection:
    """One connection to one server."""

    def __init__(self, port, connect_request):
        self.conn = zkwire.Conn("127.0.0.1", port, ANSWER_SECONDS)
        self.conn.send(connect_request)

    def frames(self, is_last):
        """The frames up to one for which `is_last` is true. If the server closes the connection, None is the last one."""
        frames = []
        while True:
            try:
                frame = self.conn.frame()
            except (EOFError, OSError):
                return frames + [None]
            frames.append(frame)
            if is_last(frame):
                return frames


def is_reply(frame):
    return struct.unpack(">i", frame[:4])[0] != NOTIFICATION_XID


def closes_connection(reply):
    """Whether the server closes the connection after this reply: to an unknown operation, or a refused identity."""
    zxid, error = struct.unpack(">qi", reply[4:16])
    return error == AUTH_FAILED or (error == UNIMPLEMENTED and zxid == -1)


class Session:
    """One session on each of the two servers. Wherever there are two of something, zkd's comes first."""

    def __init__(self, comparison, connect_requests=None):
        self.comparison, self.xid = comparison, 0
        connect_requests = connect_requests or (zkwire.connect_request(timeout=SESSION_TIMEOUT_MS),) * 2
        self.connections = [Connection(port, request) for port, request in zip(comparison.ports, connect_requests)]
        replies = [connection.frames(lambda _: True)[0] for connection in self.connections]
        fields = [reply and struct.unpack(">iiq", reply[:16]) for reply in replies]
        if any(field is None for field in fields) or fields[0][1] != fields[1][1]:
            raise Difference("connect: %s / %s" % tuple(replies))
        self.ids = [session for _, _, session in fields]
        self.passwords = [reply[20:36] for reply in replies]
        # Both are false if the servers answer that the session has expired.
        self.is_accepted = self.is_open = fields[0][1] != 0
        if self.is_accepted:
            comparison.session_ids[self.ids[0]] = self.ids[1]

    def exchange(self, op, request):
        """Sends the same bytes to both servers, and compares everything up to the reply."""
        for connection in self.connections:
            try:
                connection.conn.send(request)
            except OSError:
                pass                # the server has closed it; frames() finds that out
        frames = [connection.frames(is_reply) for connection in self.connections]
        self.comparison.compare(op, *frames)
        reply = frames[0][-1]
        if reply is None:
            self.is_open = False
        elif closes_connection(reply):
            self.comparison.compare("close", *[connection.frames(lambda _: False) for connection in self.connections])
            self.is_open = False

    def close(self):
        for connection in self.connections:
            connection.conn.close()


class RandomRequests:
    """Makes requests that change and read a small tree, so that most of them have an effect."""

    def __init__(self, rng):
        self.random = rng

    def path(self):
        r = self.random
        if r.random() < 0.08:
            return r.choice(["", "/", "a", "/d/", "//d", "/d//x", "/d/./x", "/d/..", "/d/x\0y", "/d/\u00e9", "/d/\ue000",
                             "/zookeeper", "/zookeeper/config", "/no/such", None, b"/d/\xff\xfe"])
        return "/d/" + "/".join(r.choice("abcd") for _ in range(r.randrange(1, 4)))

    def acl(self):
        r = self.random
        if r.random() < 0.75:
            return zkwire.OPEN_ACL
        entry = lambda: (r.choice([1, 2, 4, 8, 16, 31, 15, 0, -1, 64]), *r.choice([
            ("world", "anyone"), ("world", "x"), ("auth", ""), ("auth", "x"), ("digest", "u:h"), ("digest", "bad"),
            ("digest", "super:x:y"), ("ip", "127.0.0.1"), ("ip", "10.0.0.0/8"), ("ip", "1.2.3"), ("ip", "127.0.0.0/33"),
            ("ip", "::1"), ("ip", "2001:db8::/32"), ("ip", "1::2::3"), ("ip", "::/129"), ("ip", "::1%lo"),
            ("super", ""), ("sasl", "x"), ("nobody", "x"), (None, "x"), ("digest", None)]))
        return r.choice([[], None, [entry()], [entry(), entry()], [(31, "world", "anyone"), entry()], [(31, "auth", "")],
                         [(31, "auth", ""), (1, "world", "anyone")]])

    def data(self):
        return self.random.choice([None, b"", b"x", b"data", bytes(100)])

    def version(self):
        return self.random.choice([-1, -1, -1, 0, 0, 1, 2, 5, -2])

    # All that follow return (operation, body).

    def create(self):
        r = self.random
        path = self.path()
        if r.random() < 0.3 and isinstance(path, str):
            path = path.rstrip("/") + r.choice(["/s-", "/", "s"])
        op = r.choice(["create", "create", "create2", "createContainer"])
        flags = 4 if op == "createContainer" else r.choice([0, 0, 0, 0, 1, 2, 3, 4])
        if op != "createContainer" and r.random() < 0.03:
            flags = r.choice([5, 6, 7, -1, 99])
        return op, create_body(path, self.data(), self.acl(), flags)

    def write(self, is_in_multi=False):
        r, choice = self.random, self.random.random()
        if choice < 0.5:
            return self.create()
        if choice < 0.7:
            return "delete", delete_body(self.path(), self.version())
        if choice < 0.9 or is_in_multi:
            if r.random() < (0.4 if is_in_multi else 0.1):
                return "check", delete_body(self.path(), self.version())
            return "setData", set_data_body(self.path(), self.data(), self.version())
        return "setACL", set_acl_body(self.path(), self.acl(), self.version())

    def multi(self):
        return "multi", zkwire.multi([self.write(is_in_multi=True) for _ in range(self.random.randrange(0, 5))])

    def read(self):
        r = self.random
        watch = r.random() < 0.4
        op = r.choice(["exists", "getData", "getData", "getChildren", "getChildren2", "getACL", "getEphemerals",
                       "getAllChildrenNumber", "whoAmI", "sync", "multiRead", "checkWatches", "removeWatches",
                       "setWatches", "setWatches2", "addWatch"])
        if op in ("exists", "getData", "getChildren", "getChildren2"):
            return op, read_body(self.path(), watch)
        if op in ("getACL", "getEphemerals", "getAllChildrenNumber", "sync"):
            return op, zkwire.ustr(self.path())
        if op == "whoAmI":
            return op, b""
        if op == "multiRead":
            reads = [(r.choice(["getData", "getChildren"]), read_body(self.path(), watch)) for _ in range(r.randrange(4))]
            return op, zkwire.multi(reads)
        if op in ("checkWatches", "removeWatches"):
            return op, zkwire.ustr(self.path()) + zkwire.i32(r.choice([1, 2, 3, 3, 4, 5, 9]))
        if op == "addWatch":
            return op, zkwire.ustr(r.choice(["/p/one", "/p/two", "/r/one", "/r"])) + zkwire.i32(r.choice([0, 1]))
        lists = [[self.path() or "/d" for _ in range(r.randrange(3))] for _ in range(3)]
        if op == "setWatches2":
            lists += [["/p/one"], ["/r"]]
        return op, zkwire.i64(r.choice([0, 1 << 60])) + b"".join(zkwire.vec(paths, zkwire.ustr) for paths in lists)

    def write_below_persistent_watches(self):
        r = self.random
        path = r.choice(["/p", "/p/one", "/p/two", "/r", "/r/one", "/r/one/x", "/p/one/y"])
        if r.random() < 0.5:
            return "create", create_body(path)
        if r.random() < 0.5:
            return "delete", delete_body(path)
        return "setData", set_data_body(path, b"z")

    def auth(self):
        r = self.random
        if r.random() < 0.08:
            scheme, data = r.choice([("world", b""), ("nobody", b"x"), (None, b"x"), ("digest", None), ("super", b"")])
        else:
            scheme, data = r.choice([("digest", b"u:p"), ("digest", b"v:p"), ("ip", b""), ("digest", b"nocolon"),
                                     ("digest", b"")])
        return "auth", zkwire.i32(r.choice([0, 7])) + zkwire.ustr(scheme) + zkwire.buf(data)

    def next(self):
        choice = self.random.random()
        if choice < 0.42:
            op, body = self.write()
        elif choice < 0.55:
            op, body = self.multi()
        elif choice < 0.62:
            op, body = self.write_below_persistent_watches()
        elif choice < 0.96:
            op, body = self.read()
        elif choice < 0.985:
            op, body = self.auth()
        else:
            op, body = self.random.choice([("ping", b""), ("sasl", zkwire.buf(b"x")), (999, b""), (0, b""), ("ping", b"xx")])
        # Some bodies end too early. Not those of auth and sasl, after which the servers close the connection, nor those of
        # setWatches, of which Apache may have done one half.
        if self.random.random() < 0.03 and body and op not in ("auth", "sasl", "setWatches", "setWatches2"):
            body = body[:self.random.randrange(len(body))]
        if self.random.random() < 0.03 and op not in ("sasl", "ping"):
            body += b"behind"
        return op, body


class Comparison:
    """The requests of one seed."""

    def __init__(self, ports, seed, session_ids):
        """`session_ids` is {zkd's id: Apache's id}, also of earlier comparisons."""
        self.ports, self.random, self.session_ids = ports, random.Random(seed), session_ids
        self.requests = RandomRequests(self.random)
        # {error code: how many replies had it}
        self.replies = {}
        self.sessions = []
        # What a failing test reports: (number, operation, body).
        self.last_request = (0, "", b"")

    # ---- comparing ----

    def compare(self, op, ours, apaches):
        """Compares the frames that the servers have sent: events in any order, and then a reply or the end."""
        if len(ours) != len(apaches):
            raise Difference("zkd sends %d frames and Apache %d: %s / %s" % (
                len(ours), len(apaches), decode_all(op, ours), decode_all(op, apaches)))
        events = [sorted(event_fields(frame) for frame in frames if frame is not None and not is_reply(frame))
                  for frames in (ours, apaches)]
        if events[0] != events[1]:
            raise Difference("events: %s / %s" % tuple(events))
        if (ours[-1] is None) != (apaches[-1] is None):
            raise Difference("only one server closes the connection: %s / %s" % (decode_all(op, ours), decode_all(op, apaches)))
        if ours[-1] is not None:
            self.compare_replies(op, ours[-1], apaches[-1])

    def compare_replies(self, op, *frames):
        (kind, reply, _), (apaches_kind, apaches_reply, _) = (zkwire.decode_frame(frame, op) for frame in frames)
        error = reply.get("err", 0)
        self.replies[error] = self.replies.get(error, 0) + 1
        if kind != apaches_kind and not op.startswith("multi"):
            raise Difference("%s / %s" % (reply, apaches_reply))
        for one in (reply, apaches_reply):
            if one["err"] == MARSHALLING_ERROR:
                # Apache sends an empty list after some of these errors in a multi. Clients do not read it.
                one.pop("results", None)
        found, expected = self.comparable(reply, is_zkds=True), self.comparable(apaches_reply, is_zkds=False)
        if found != expected:
            raise Difference("%s / %s" % (found, expected))

    def comparable(self, value, is_zkds):
        """A reply, or a part of it, in a form that must be equal on both servers."""
        if isinstance(value, dict):
            result = {}
            for key, field in value.items():
                if key in ("ctime", "mtime"):
                    result[key] = bool(field)
                elif key == "ephemeralOwner":
                    result[key] = self.session_ids.get(field, field) if is_zkds else field
                elif key in ("children", "ephemerals", "acl", "clientInfo"):
                    result[key] = sorted(field, key=repr)
                else:
                    result[key] = self.comparable(field, is_zkds)
            return result
        if isinstance(value, (list, tuple)):
            if len(value) == 3 and value[0] == "getChildren":
                return ["getChildren", value[1], sorted(value[2])]
            return [self.comparable(item, is_zkds) for item in value]
        return value

    # ---- sending ----

    def send_next(self, number):
        session = self.random.choice(self.sessions)
        choice = self.random.random()
        if choice < 0.01:
            self.replace(session, self.reconnect(session, has_right_password=self.random.random() < 0.7))
            return
        session.xid += 1
        if choice < 0.02:
            session.exchange("closeSession", zkwire.request(session.xid, "closeSession"))
            self.replace(session, Session(self))
            return
        op, body = self.requests.next()
        self.last_request = (number, op, body)
        session.exchange(op if isinstance(op, str) else "unknown", zkwire.request(session.xid, op, body))
        if not session.is_open:
            self.replace(session, Session(self))

    def reconnect(self, session, has_right_password):
        """Takes the session to new connections. The old ones are closed, even if the password is wrong."""
        requests = [zkwire.connect_request(timeout=SESSION_TIMEOUT_MS, session=one,
                                           passwd=password if has_right_password else b"y" * 16)
                    for one, password in zip(session.ids, session.passwords)]
        new = Session(self, requests)
        self.compare("reconnect", *[connection.frames(lambda _: False) for connection in session.connections])
        new.xid = session.xid
        return new if new.is_accepted else Session(self)

    def replace(self, old, new):
        old.close()
        self.sessions[self.sessions.index(old)] = new

    def receive_events(self):
        """Pings every session, and so compares all events that the last request has triggered."""
        for session in list(self.sessions):
            session.exchange("ping", zkwire.request(PING_XID, "ping"))
            if not session.is_open:
                self.replace(session, Session(self))

    def run(self, requests):
        self.sessions = [Session(self) for _ in range(SESSIONS)]
        first = self.sessions[0]
        for path in ("/d", "/p", "/r"):
            first.xid += 1
            first.exchange("create", zkwire.request(first.xid, "create", create_body(path)))
        for number in range(requests):
            self.send_next(number)
            self.receive_events()
        for session in self.sessions:
            session.close()


def event_fields(frame):
    _, event, _ = zkwire.decode_frame(frame, "")
    return (event["zxid"], event["type"], event["state"], event["path"])


def decode_all(op, frames):
    return [None if frame is None else zkwire.decode_frame(frame, op)[1] for frame in frames]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--zkd", metavar="PATH",
                        help="the zkd binary to test; without it, Apache is compared with itself, to check the test")
    parser.add_argument("--seed", type=int, default=1, help="the first seed (default 1)")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds (default 1)")
    parser.add_argument("--requests", type=int, default=1000, help="for each seed (default 1000)")
    args = parser.parse_args()
    replies, session_ids = {}, {}
    # All seeds use the same servers, so that each one finds what the earlier ones have left.
    server = servers.Zkd(args.zkd, extra=SETTINGS | servers.APACHES_PASSWORDS) if args.zkd else servers.Apache39(extra=SETTINGS)
    with server, servers.Apache39(extra=SETTINGS) as apache:
        for seed in range(args.seed, args.seed + args.seeds):
            comparison = Comparison([server.port, apache.port], seed, session_ids)
            try:
                comparison.run(args.requests)
            except Difference as difference:
                number, op, body = comparison.last_request
                print("seed %d: the answers to request %d differ, or to what came just after it; it was %s with the body %s\n"
                      "zkd / Apache: %s" % (seed, number, op, body.hex(), difference))
                return 1
            for code, count in comparison.replies.items():
                replies[code] = replies.get(code, 0) + count
    print("%d random requests are answered as by Apache; replies by error code: %s" % (
        args.seeds * args.requests, ", ".join("%d: %d" % pair for pair in sorted(replies.items(), reverse=True))))
    return 0


if __name__ == "__main__":
    sys.exit(main())
