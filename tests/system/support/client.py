"""A ZooKeeper client for tests. It has one session on one connection, and sends what the test asks for, valid or
not."""
import struct

from support.codes import NO_NODE, SESSION_EXPIRED
from support.request_bodies import create_body, delete_body, read_body, set_data_body, zkwire

STAT = struct.Struct(">qqqqiiiqiiq")
STAT_FIELDS = ("czxid", "mzxid", "ctime", "mtime", "version", "cversion", "aversion", "ephemeralOwner", "dataLength",
               "numChildren", "pzxid")
# Znodes that Client.tree asks for at once.
TREE_BATCH = 200
NO_PASSWORD = b"\0" * 16
# Unless a test asks for another one.
SESSION_TIMEOUT_MS = 60000
NOTIFICATION_XID = -1


class Refused(Exception):
    """The server has answered with an error code."""

    def __init__(self, code):
        super().__init__("error %d" % code)
        self.code = code


def error_code(call, *args, **kwargs):
    """Calls the function and returns the error code that the server answered, 0 for success."""
    try:
        call(*args, **kwargs)
    except Refused as refused:
        return refused.code
    return 0


def data_of(reply):
    """(data, Stat) of the reply to getData."""
    decoder = zkwire.Decoder(reply)
    data = decoder.buffer()
    return data, stat_of(decoder)


def stat_of(decoder):
    return dict(zip(STAT_FIELDS, STAT.unpack(decoder.take(STAT.size))))


def children_of(reply):
    decoder = zkwire.Decoder(reply)
    return sorted(decoder.string() for _ in range(decoder.int()))


def acl_of(reply):
    decoder = zkwire.Decoder(reply)
    return [(decoder.int(), decoder.string(), decoder.string()) for _ in range(decoder.int())]


def multi_codes(reply):
    """The error code of each part of a multi; all are 0 if the multi was carried out."""
    decoder, codes = zkwire.Decoder(reply), []
    while True:
        kind, is_end, error = decoder.int(), decoder.bool(), decoder.int()
        if is_end:
            return codes
        if kind == -1:
            error = decoder.int()
        elif kind in (zkwire.OPS["create"], zkwire.OPS["create2"]):
            decoder.string()
        if kind in (zkwire.OPS["setData"], zkwire.OPS["create2"]):
            stat_of(decoder)
        codes.append(error)


def event_of(frame):
    """(type, path) of a notification."""
    assert struct.unpack(">i", frame[:4]) == (NOTIFICATION_XID,), "expected a watch event, got the frame %s" % frame.hex()
    event_type, _ = struct.unpack(">ii", frame[16:24])
    return event_type, zkwire.Decoder(frame[24:]).string()


class Client:
    """One session on one connection. It sends no pings, so it has to send a request before the session expires.

    To resume a session on a new connection, pass `session`, `password`, `zxid` and `xid` of the client before
    (ensemble.Member.resume_session does). `seconds` limits how long each call waits for the server.
    """

    def __init__(self, port, timeout_ms=SESSION_TIMEOUT_MS, session=0, password=NO_PASSWORD, seconds=60, zxid=0, xid=0,
                 host="127.0.0.1", tls=None):
        self.conn = zkwire.Conn(host, port, seconds)
        if tls is not None:
            self.conn.s = tls.wrap_socket(self.conn.s)
        # The last zxid that this client has seen. A server that has not reached it yet closes the connection.
        self.zxid = zxid
        try:
            self.conn.send(zkwire.connect_request(last_zxid=zxid, timeout=timeout_ms, session=session, passwd=password))
            reply = self.conn.frame()
        except (OSError, EOFError):
            self.conn.close()
            raise
        _, self.timeout_ms, self.session = struct.unpack(">iiq", reply[:16])
        self.password = reply[20:36]
        if self.timeout_ms == 0:
            self.conn.close()
            raise Refused(SESSION_EXPIRED)
        # Real clients, too, go on counting on the next connection.
        self.xid = xid

    def send(self, op, body=b""):
        """Sends a request without waiting for the reply; returns its xid."""
        self.xid += 1
        self.conn.send(zkwire.request(self.xid, op, body))
        return self.xid

    def receive(self):
        """(xid, zxid, error, body) of the next reply. Watch events before it are dropped."""
        while True:
            frame = self.conn.frame()
            xid, zxid, error = struct.unpack(">iqi", frame[:16])
            if xid != NOTIFICATION_XID:
                self.zxid = max(self.zxid, zxid)
                return xid, zxid, error, frame[16:]

    def call(self, op, body=b""):
        """Sends a request and returns the body of its reply; raises Refused if the reply is an error."""
        sent = self.send(op, body)
        xid, _, error, reply = self.receive()
        if xid != sent:
            raise AssertionError("expected the reply to request %d (%s), got the reply to request %d" % (sent, op, xid))
        if error:
            raise Refused(error)
        return reply

    def create(self, path, data=b"", flags=0, acl=zkwire.OPEN_ACL, op="create"):
        reply = self.call(op, create_body(path, data, acl=acl, flags=flags))
        return zkwire.Decoder(reply).string()

    def set(self, path, data, version=-1):
        self.call("setData", set_data_body(path, data, version))

    def delete(self, path, version=-1):
        self.call("delete", delete_body(path, version))

    def get(self, path):
        """(data, Stat)."""
        return data_of(self.call("getData", read_body(path)))

    def exists(self, path):
        """Whether getData finds the znode. Errors other than NoNode are raised."""
        code = error_code(self.get, path)
        if code not in (0, NO_NODE):
            raise Refused(code)
        return code == 0

    def reconfig(self, joining=None, leaving=None, members=None, version=-1):
        """Returns the text of the configuration that is in force afterwards."""
        body = b"".join(map(zkwire.ustr, (joining, leaving, members))) + struct.pack(">q", version)
        return data_of(self.call("reconfig", body))[0].decode()

    def children(self, path):
        return children_of(self.call("getChildren", read_body(path)))

    def acl(self, path):
        return acl_of(self.call("getACL", zkwire.ustr(path)))

    def auth(self, credentials, scheme="digest"):
        self.call("auth", zkwire.i32(0) + zkwire.ustr(scheme) + zkwire.buf(credentials))

    def who_am_i(self):
        """The identities that the server knows this client by, sorted (scheme, id) pairs."""
        decoder = zkwire.Decoder(self.call("whoAmI"))
        return sorted((decoder.string(), decoder.string()) for _ in range(decoder.int()))

    def multi(self, ops):
        """Sends (op, body) pairs as one multi; returns the error code of each."""
        return multi_codes(self.call("multi", zkwire.multi(ops)))

    def sync(self, path="/"):
        self.call("sync", zkwire.ustr(path))

    def tree(self, path="/"):
        """Every znode from `path` down: {path: (data, Stat, ACL)}."""
        found = {}
        waiting = [path]
        while waiting:
            batch, waiting = waiting[:TREE_BATCH], waiting[TREE_BATCH:]
            requests = b""
            for at in batch:
                for op, body in (("getData", read_body(at)), ("getACL", zkwire.ustr(at)), ("getChildren", read_body(at))):
                    self.xid += 1
                    requests += zkwire.request(self.xid, op, body)
            self.conn.send(requests)
            replies = [[self.receive() for _ in range(3)] for _ in batch]
            for at, (data, acl, children) in zip(batch, replies):
                for _, _, error, _ in (data, acl, children):
                    if error:
                        raise Refused(error)
                found[at] = (*data_of(data[3]), acl_of(acl[3]))
                waiting += [at.rstrip("/") + "/" + child for child in children_of(children[3])]
            # Apache lists the znode of a generated secret, which only the superuser can read.
            waiting = [path for path in waiting if path != "/zookeeper/sessionSecret"] if "/zookeeper" in batch else waiting
        return found

    def close(self):
        """Closes the connection. The session lives on until its timeout."""
        self.conn.close()

    def close_session(self):
        """Ends the session and closes the connection."""
        self.call("closeSession")
        self.conn.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()
