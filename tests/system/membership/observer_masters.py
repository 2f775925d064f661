"""With observerMasterPort, do observers learn from followers, zkd from Apache ZooKeeper and Apache from zkd?

    tests/system/run membership/observer_masters.py --zkd target/release/zkd [--apache]

First, observers of both kinds follow a zkd ensemble, then a zkd observer follows Apache 3.9. Their clients
write, sync and watch. Sessions of which only the observer knows must stay alive, move to another observer,
and expire. At last the follower that an observer learns from (its master) dies. Takes about 60 seconds.
"""
import sys
import time

from support.client import error_code, event_of
from support.codes import BAD_VERSION, EPHEMERAL, NO_NODE, NODE_DATA_CHANGED, NODE_EXISTS
from support.comparisons import assert_equal
from support.ensemble import Ensemble, Member, apache39, zkd
from support.ports import reserve_port
from support.program import argument_parser
from support.request_bodies import check_body, read_body
from support.servers import APACHES_PASSWORDS
from support.waiting import wait_until

TICK_MS = 500
SESSION_TIMEOUT_MS = 2000
# For a session that has to outlive its server.
LONG_SESSION_TIMEOUT_MS = 10000


class MemberWithAddress(Member):
    """A server with an address of its own, because observerMasterPort is the same number for all."""

    def __init__(self, number, *args, **kwargs):
        super().__init__(number, *args, **kwargs)
        self.host = "127.0.0.%d" % (100 + number)

    def master_number(self):
        """The number of the server that this observer learns from; 0 if there is none."""
        return int(self.mntr().get("observer_master_id", 0))

    def connect(self, **kwargs):
        return super().connect(**{"timeout_ms": SESSION_TIMEOUT_MS, **kwargs})


class EnsembleWithAddresses(Ensemble):
    member = MemberWithAddress


def check(participant, observers):
    """Three participants of one kind, and observers of these kinds."""
    # Sessions move to an Apache observer, which the leader does not see behind its master.
    settings = {"tickTime": str(TICK_MS), "observerMasterPort": str(reserve_port()), **APACHES_PASSWORDS}
    kinds = [participant] * 3 + observers
    with EnsembleWithAddresses(kinds, extra=settings, observers=len(observers)) as ensemble:
        leader = ensemble.wait_for_roles()
        observers = [member for member in ensemble if member.is_observer]
        for observer in observers:
            check_clients(ensemble, leader, observer)
        if len(observers) > 1:
            check_session_moves(*observers)
        for observer in observers:
            check_master_dies(ensemble, leader, observer)
        ensemble.assert_same_trees()
        ensemble.assert_no_errors()


def check_clients(ensemble, leader, observer):
    master = ensemble[observer.master_number()]
    assert master is not leader and not master.is_observer, "expected that observer %d learns from a follower, not server %d" % (
        observer.number, master.number)
    wait_until(lambda: master.mntr().get("synced_observers") in ("1", "2"),
               "the master does not count its observers")
    path = "/by-%d" % observer.number
    client, writer = observer.connect(), leader.connect()
    client.create(path, b"1")
    writer.sync()
    assert_equal("the data on the leader", writer.get(path)[0], b"1")
    client.create(path + "-ephemeral", flags=EPHEMERAL)
    client.call("getData", read_body(path, watch=True))
    writer.set(path, b"2")
    assert_equal("the event on the observer", event_of(client.conn.frame()), (NODE_DATA_CHANGED, path))
    for number in range(20):
        writer.set(path, b"%d" % number)
        client.sync(path)
        assert_equal("the data after a sync", client.get(path)[0], b"%d" % number)
    multi = client.multi([("check", check_body(path)), ("check", check_body(path, 7))])
    assert_equal("a multi that fails", multi, [0, BAD_VERSION])
    assert_equal("a second create", error_code(client.create, path + "-ephemeral"), NODE_EXISTS)

    # The leader hears of the client's pings only through the observer and its master. Of the silent session it hears nothing.
    silent = observer.connect()
    silent.create(path + "-silent", flags=EPHEMERAL)
    deadline = time.monotonic() + 2 * SESSION_TIMEOUT_MS / 1000
    while time.monotonic() < deadline:
        client.get(path)
        writer.get(path)
        time.sleep(SESSION_TIMEOUT_MS / 10000)
    assert_equal("the ephemeral's owner", client.get(path + "-ephemeral")[1]["ephemeralOwner"], client.session)
    wait_until(lambda: error_code(writer.get, path + "-silent") == NO_NODE,
               "a session whose client is silent does not expire")
    silent.close()
    client.close_session()
    writer.close_session()


def check_session_moves(first, second):
    """A session goes from one observer to the other and back."""
    client = first.connect()
    client.create("/moved", flags=EPHEMERAL)
    for observer in (second, first):
        client = observer.resume_session(client)
        client.set("/moved", b"at %d" % observer.number)
        assert_equal("the ephemeral's owner", client.get("/moved")[1]["ephemeralOwner"], client.session)
    client.close_session()


def check_master_dies(ensemble, leader, observer):
    client = observer.connect(timeout_ms=LONG_SESSION_TIMEOUT_MS)
    path = "/lost-%d" % observer.number
    client.create(path, flags=EPHEMERAL)
    master = ensemble[observer.master_number()]
    master.kill()
    wait_until(lambda: observer.mode() == "observer" and observer.master_number() not in (0, master.number),
               lambda: "observer %d finds no other master than server %d" % (observer.number, master.number))
    assert observer.master_number() != leader.number, "expected that observer %d learns from a follower, not the leader" % (
        observer.number)
    client = observer.resume_session(client)
    client.set(path, b"again")
    assert_equal("the ephemeral's owner", client.get(path)[1]["ephemeralOwner"], client.session)
    client.close_session()
    master.launch()
    found = ensemble.wait_for_roles()
    assert found is leader, "expected that server %d still leads, server %d does" % (leader.number, found.number)


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--apache", action="store_true", help="Apache ZooKeeper 3.9 alone, to check the test itself")
    args = parser.parse_args()
    if args.apache:
        check(apache39, [apache39])
    else:
        check(zkd(args.zkd), [zkd(args.zkd), apache39])
        check(apache39, [zkd(args.zkd)])
    print("observers learn from followers, of zkd and of Apache, and find another one when theirs dies")
    return 0


if __name__ == "__main__":
    sys.exit(main())
