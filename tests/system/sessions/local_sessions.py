"""Do local sessions live and die as with Apache ZooKeeper 3.8?

    tests/system/run sessions/local_sessions.py --zkd target/release/zkd [--verbose]

The same clients connect to three servers of each kind, with localSessionsEnabled, without and with
localSessionsUpgradingEnabled. Compared are the answers of a leader and of a follower, and how many zxids each
step has used, apart from the one that zkd takes for the claim of a client that reconnects. Takes about 60 seconds.
"""
import sys
import time

from support.client import Client, Refused
from support.codes import EPHEMERAL
from support.ensemble import Ensemble, apache38, zkd
from support.program import argument_parser
from support.request_bodies import create_body
from support.comparisons import count_differences
from support.waiting import wait_until

# A session's timeout is at least two ticks.
SETTINGS = {"tickTime": "500", "localSessionsEnabled": "true"}
SHORT_TIMEOUT_MS = 1000
MARKER = "/marker"


class Transcript:
    """What clients do on an ensemble of one kind, and what comes of it, line by line."""

    def __init__(self, ensemble, logs_claims):
        self.logs_claims = logs_claims
        self.leader = ensemble.wait_for_roles()
        self.follower, self.other_follower = ensemble.followers()
        # Its session is global or local like the others.
        self.observer = self.leader.connect()
        self.observer.create(MARKER, b"")
        self.lines = []

    def last_zxid(self):
        """The last zxid, less those that this function has used. It writes, because a sync at an Apache leader does not wait for
        a commit that a follower has applied already."""
        self.observer.set(MARKER, b"")
        stat = self.observer.get(MARKER)[1]
        return stat["mzxid"] - stat["version"]

    def step(self, title, action, claims=False):
        """Does it, and notes how it has ended and how many zxids it has used."""
        before = self.last_zxid()
        try:
            result, outcome = action(), "ok"
            if claims and self.logs_claims:
                before += 1
        except Refused as refused:
            result, outcome = None, "error %d" % refused.code
        except (OSError, EOFError):
            result, outcome = None, "connection closed"
        self.lines.append("%s: %s, %d zxids" % (title, outcome, self.last_zxid() - before))
        return result

    def note(self, text):
        self.lines.append(text)

    def check_server(self, role, member, other):
        """Everything that clients do on one server. `other` is where their sessions move to."""
        path = "/" + role
        client = self.step(role + ": connect", member.connect)
        self.note("%s: the session id begins with the server's number: %s" % (role, client.session >> 56 == member.number))
        self.step(role + ": create", lambda: client.create(path, b"data"))
        self.step(role + ": read", lambda: client.get(path))
        client.close()
        client = self.step(role + ": reconnect", lambda: reconnect(member, client))
        self.step(role + ": move to another server", lambda: reconnect(other, client).close())
        self.step(role + ": read on the old connection", lambda: client.get(path))
        # A local session is claimed before the first write that is forwarded.
        self.step(role + ": create by a multi", lambda: client.multi([("create", create_body(path + "/m"))]),
                  claims=member is not self.leader)
        self.step(role + ": close the session", client.close_session)
        self.step(role + ": reconnect to the closed session", lambda: reconnect(member, client).close())

        for op in ("create", "create2", "multi"):
            self.check_ephemeral("%s, ephemeral by %s" % (role, op), "/ephemeral-%s-%s" % (role, op), op, member, other)

        client = self.step(role + ": connect with a short timeout", lambda: member.connect(timeout_ms=SHORT_TIMEOUT_MS))
        before = self.last_zxid()
        client.close()
        wait_until(lambda: has_expired(member, client), "%s: a session without a client does not expire" % role)
        self.note("%s: the session expires, %d zxids" % (role, self.last_zxid() - before))

    def check_ephemeral(self, title, path, op, member, other):
        """A local session creates an ephemeral, and may have to become a global one for that."""
        client, body = member.connect(), create_body(path, flags=EPHEMERAL)
        self.step(title + ": create", lambda: client.multi([("create", body)]) if op == "multi" else client.call(op, body))
        self.note("%s: it exists: %s" % (title, self.observer.exists(path)))
        if self.observer.exists(path):
            owner = self.observer.get(path)[1]["ephemeralOwner"]
            self.note("%s: it belongs to the session: %s" % (title, owner == client.session))
        self.step(title + ": create a second one", lambda: client.create(path + "-2", flags=EPHEMERAL))
        moved = self.step(title + ": move to another server", lambda: move(other, client), claims=True)
        last = moved or client
        self.step(title + ": read", lambda: last.get("/"))
        self.step(title + ": close the session", last.close_session)
        self.note("%s: it exists afterwards: %s" % (title, self.observer.exists(path)))
        client.close()

    def run(self):
        self.check_server("follower", self.follower, self.other_follower)
        self.check_server("leader", self.leader, self.follower)
        self.observer.close_session()
        return self.lines


def reconnect(member, client):
    """Takes the session to a new connection, once the server has applied everything that the client has seen."""
    with member.connect() as other:
        other.sync()
        other.close_session()
    return Client(member.port, session=client.session, password=client.password, zxid=client.zxid, xid=client.xid)


def move(member, client):
    """Reconnects. The sync makes the claim."""
    moved = reconnect(member, client)
    moved.sync()
    return moved


def has_expired(member, client):
    # A connection keeps the session alive, so the timeout has to pass before each attempt.
    time.sleep(3 * SHORT_TIMEOUT_MS / 1000)
    try:
        reconnect(member, client).close()
    except Refused:
        return True
    return False


def transcript(kind, upgrading):
    with Ensemble(kind, 3, {**SETTINGS, "localSessionsUpgradingEnabled": upgrading}) as ensemble:
        return ["localSessionsUpgradingEnabled=%s, %s" % (upgrading, line) for line in Transcript(ensemble, kind is not apache38).run()]


def main():
    args = argument_parser(__doc__, with_verbose=True).parse_args()
    differences = steps = 0
    for upgrading in ("false", "true"):
        lines = transcript(zkd(args.zkd), upgrading)
        differences += count_differences(lines, transcript(apache38, upgrading), args.verbose)
        steps += len(lines)
    print("%d steps with local sessions, %d end differently than on Apache" % (steps, differences))
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
