"""Do real clients keep their connections, watches and a LeaderLatch while the leader changes?

    tests/system/run faults/leader_changes.py --zkd target/release/zkd [--changes 50]
    tests/system/run faults/leader_changes.py --zkd target/release/zkd --ensemble zkd,apache39,apache38

Five voters and an observer run with tickTime=2000. Java, Curator, kazoo and C clients write and watch on voters 1
and 2 and on the observer. The leader is stopped, killed and frozen in turn. No client may report a change of its
connection state or an error, each write must take effect once and in order, and the latch must keep its leader.

If a server with clients wins an election, it is frozen until the others have elected another one. That is an extra
change, and its clients must not notice it either. At the end, in a rolling restart, a client may be disconnected
only while its own server is down.

With Apache members no server is frozen, because Apache notices that only after syncLimit, when no connection is held
any more. A leader with clients is restarted instead. A change takes two to five seconds.
"""
import collections
import itertools
import sys

from support.ensemble import Ensemble, Member, apache38, apache39, apache310, zkd
from support.program import argument_parser
from support.steady_clients import SteadyClients

SETTINGS = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5"}
# The server with the longest log wins an election, so that cannot be chosen.
ELECTIONS_MAX = 30


def replace(victim: Member, fault: str, ensemble: Ensemble, clients: SteadyClients) -> Member:
    """Takes a server away until the clients have written without it, and brings it back. Returns the leader."""
    if fault == "frozen":
        victim.pause()
        ensemble.wait_for_roles()
        if victim not in clients.members:
            clients.check()
        victim.resume()
        ensemble.wait_for_roles()
    else:
        with clients.restarting(victim):
            victim.kill() if fault == "killed" else victim.stop()
            ensemble.wait_for_roles()
            clients.check()
            victim.launch()
            ensemble.wait_for_roles()
    clients.check()
    return ensemble.wait_for_roles()


def change_leaders(ensemble: Ensemble, clients: SteadyClients, changes: int) -> str:
    is_mixed = any(member.server.name != "zkd" for member in ensemble)
    faults = ("stopped", "killed") if is_mixed else ("stopped", "killed", "frozen")
    successors: collections.Counter[str] = collections.Counter()
    extra = 0
    leader = ensemble.wait_for_roles()
    for number, fault in zip(range(1, changes + 1), itertools.cycle(faults)):
        for _ in range(ELECTIONS_MAX):
            if leader not in clients.members:
                break
            print("server %d leads and has clients" % leader.number, flush=True)
            leader = replace(leader, "stopped" if is_mixed else "frozen", ensemble, clients)
            extra += 1
        assert leader not in clients.members, "servers with clients have won %d elections in a row" % ELECTIONS_MAX
        print("change %d: server %d (%s) is %s" % (number, leader.number, leader.server.name, fault), flush=True)
        epoch = leader.epoch()
        leader = replace(leader, fault, ensemble, clients)
        assert leader.epoch() > epoch, "the test is wrong: no new leader was elected"
        successors[leader.server.name] += 1
    return "%d changes of leader (to %s) and %d extra ones" % (
        changes, ", ".join("%s: %d" % pair for pair in sorted(successors.items())), extra)


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--changes", type=int, default=50, metavar="N", help="changes of leader (default 50)")
    parser.add_argument("--ensemble", default="zkd,zkd,zkd,zkd,zkd", metavar="KINDS",
                        help="the voters, each zkd, apache38, apache39 or apache310; the largest minority at the front has the clients")
    args = parser.parse_args()
    kinds = {"zkd": zkd(args.zkd), "apache38": apache38, "apache39": apache39, "apache310": apache310}
    voters = args.ensemble.split(",")
    minority = (len(voters) - 1) // 2
    if not set(voters) <= set(kinds) or set(voters[:minority]) != {"zkd"}:
        parser.error("--ensemble: expected three or more of %s, with zkd for those that have clients" % ", ".join(kinds))
    with Ensemble([kinds[name] for name in (*voters, "zkd")], extra=SETTINGS, observers=1) as ensemble:
        with SteadyClients(ensemble, [*ensemble.members[:minority], ensemble.members[-1]]) as clients:
            changes = change_leaders(ensemble, clients, args.changes)
            for member in ensemble:
                print("rolling restart: server %d" % member.number, flush=True)
                replace(member, "stopped", ensemble, clients)
            written = sum(report.written for report in clients.reports.values())
        ensemble.assert_no_errors()
    print("%s, then a rolling restart: %d clients were disconnected only by the stop of their own server; %d writes" % (
        changes, len(clients.reports), written))
    return 0


if __name__ == "__main__":
    sys.exit(main())
