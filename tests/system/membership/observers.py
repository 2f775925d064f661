"""Do observers serve clients and follow every leader, without a vote?

    tests/system/run membership/observers.py --zkd target/release/zkd [--apache]

First, three participants and an observer: clients of the observer read, write and watch, also after the
leader has died. One participant and the observer are no quorum. Then leaderServes=no, with which only
followers accept clients. Then an observer that only two of the other three servers know. Takes about 30
seconds.
"""
import sys

from support.client import error_code, event_of
from support.codes import BAD_VERSION, EPHEMERAL, NODE_DATA_CHANGED, NODE_EXISTS
from support.comparisons import assert_equal
from support.ensemble import Ensemble
from support.program import argument_parser, chosen_kind
from support.request_bodies import check_body, read_body
from support.waiting import wait_until

SETTINGS = {"tickTime": "500"}
SESSION_TIMEOUT_MS = 10000
CONNECT_SECONDS = 3


def check_clients_of_observer(kind):
    with Ensemble(kind, 4, SETTINGS, observers=1) as ensemble:
        leader = ensemble.wait_for_roles()
        observer = ensemble[4]
        path = "/through-the-observer"
        client, writer = observer.connect(timeout_ms=SESSION_TIMEOUT_MS), leader.connect()
        client.create(path, b"1")
        writer.sync()
        assert_equal("the data on the leader", writer.get(path)[0], b"1")
        client.create("/ephemeral", flags=EPHEMERAL)

        client.call("getData", read_body(path, watch=True))
        writer.set(path, b"2")
        assert_equal("the event on the observer", event_of(client.conn.frame()), (NODE_DATA_CHANGED, path))
        assert_equal("the data on the observer", client.get(path)[0], b"2")
        assert_equal("a multi that fails", client.multi([("check", check_body(path, 7))]), [BAD_VERSION])
        assert_equal("a second create", error_code(client.create, "/ephemeral"), NODE_EXISTS)

        leader.kill()
        ensemble.wait_for_roles()
        # zkd keeps the connection through the election.
        if observer.server.name != "zkd":
            client = observer.resume_session(client)
        assert_equal("the ephemeral's owner", client.get("/ephemeral")[1]["ephemeralOwner"], client.session)
        client.set(path, b"3")
        leader.launch()
        ensemble.wait_for_roles()
        client.sync()
        assert_equal("the data on all servers", ensemble.assert_same_trees()[path][0], b"3")

        observer.resume_session(client).close_session()
        with ensemble.client(leader) as other:
            assert not other.exists("/ephemeral"), "a session was closed on the observer, and its ephemeral is still there"
        check_no_quorum(ensemble)
        ensemble.assert_no_errors()


def check_no_quorum(ensemble):
    """One of three participants and an observer are two servers, but no quorum."""
    victims = [member for member in ensemble if not member.is_observer][:2]
    for victim in victims:
        victim.kill()
    others = [member for member in ensemble if member not in victims]
    wait_until(lambda: all(member.mode() == "looking" for member in others),
               lambda: "expected that no server serves, the modes are %s" % ensemble.modes())
    ensemble.assert_no_service(others)
    for victim in victims:
        victim.launch()
    ensemble.wait_for_roles()


def accepts_clients(member):
    try:
        member.connect(seconds=CONNECT_SECONDS).close()
    except (OSError, EOFError):
        return False
    return True


def wait_for_followers(ensemble):
    """Waits until all servers but one follow; returns that one. It does not serve, so it does not say that it leads."""
    wait_until(lambda: len(ensemble.followers()) == len(ensemble.members) - 1,
               lambda: "expected that all servers but one follow, the modes are %s" % ensemble.modes())
    return next(member for member in ensemble if member.mode() != "follower")


def check_leader_without_clients(kind):
    """leaderServes=no, also after the leader has changed."""
    with Ensemble(kind, 3, {**SETTINGS, "leaderServes": "no"}) as ensemble:
        leader = wait_for_followers(ensemble)
        for round_number in range(2):
            assert not accepts_clients(leader), "server %d leads with leaderServes=no and accepts a client" % leader.number
            clients = [member.connect() for member in ensemble if member is not leader]
            path = "/round-%d" % round_number
            clients[0].create(path)
            clients[1].sync()
            assert clients[1].exists(path), "a write through one follower does not show on the other"
            for client in clients:
                client.close_session()
            if round_number == 0:
                leader.kill()
                leader.launch()
                leader = wait_for_followers(ensemble)
        ensemble.assert_no_errors()


def check_partly_known_observer(kind):
    """Servers 1 and 2 have no line for the observer. It must follow every leader all the same."""
    ensemble = Ensemble(kind, 4, SETTINGS, observers=1)
    for member in ensemble.members[:2]:
        del member.server.extra["server.4"]
    with ensemble:
        leaders = set()
        for name in ("one", "other"):
            leader = ensemble.wait_for_roles()
            leaders.add(leader.number)
            for member in ensemble:
                with ensemble.client(member) as client:
                    client.create("/%s-%d" % (name, member.number))
            for member in ensemble:
                with ensemble.client(member) as client:
                    found = sum(child.startswith(name) for child in client.children("/"))
                    assert_equal("znodes on server %d" % member.number, found, 4)
            leader.kill()
            ensemble.wait_for_roles(ensemble.running())
            leader.launch()
        ensemble.wait_for_roles()
        assert 3 in leaders and len(leaders) == 2, (
            "expected that server 3, which knows the observer, has led, and one that does not; the leaders were %s" % leaders)
        ensemble.assert_no_errors()


def main():
    kind = chosen_kind(argument_parser(__doc__, with_apache=True).parse_args())
    check_clients_of_observer(kind)
    check_leader_without_clients(kind)
    check_partly_known_observer(kind)
    print("observers serve and follow, without a vote, even if not all servers know them; leaderServes=no works")
    return 0


if __name__ == "__main__":
    sys.exit(main())
