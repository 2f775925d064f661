"""Does an ensemble keep every acknowledged write, and recover, whatever happens to its servers or its network?

    tests/system/run faults/ensemble_faults.py --zkd target/release/zkd [--rounds N] [--seed N] [--only NAME] [--apache] [--size 5]
    tests/system/run faults/ensemble_faults.py --zkd target/release/zkd --partitions [--rounds N]

Each round is one fault while clients write: servers are killed, paused or restarted, miss many writes, or
come back with writes that no other server has. With --partitions the network between servers is cut instead;
that needs root, because each server lives in a network namespace of its own.

Then all servers run again. Every acknowledged write must be there, all servers must show the same znodes and
Stats, and the ephemerals of closed sessions must be gone. A round takes about 3 seconds.
"""
import collections
import os
import random
import re
import sys
import time
from operator import methodcaller

from support import network_namespaces, pipelined_writers, txn_log
from support.ensemble import Ensemble
from support.pipelined_writers import ROOT
from support.program import argument_parser, chosen_kind
from support.request_bodies import create_body
from support.server_faults import kill_all, kill_leader, kill_learner, log_txns_only_on_leader, pause_leader
from support.waiting import wait_until

WRITERS = 4
# A silent server is given up after 2.5 s. With less, a busy machine would cause elections that the test does not expect. Leaders
# keep few txns in memory, so that learners soon need the log or a snapshot.
SETTINGS = {"tickTime": "500", "initLimit": "15", "syncLimit": "5", "peerTimeoutMs": "2500", "commitLogCount": "100",
            "snapCount": "400", "preAllocSize": "256"}
# Writes of each client that a follower misses: more than the leader has in memory.
MISSED_ACKS = 200
# Sets of 100 kB that a follower misses. They are larger than the whole database, so the leader sends that instead.
MISSED_LARGE_SETS = 100


# ---- faults of servers ----

def lose_majority(ensemble, rng, stop, start):
    """Stops more servers than the ensemble can do without. The others must serve nobody."""
    ensemble.wait_for_roles()
    victims = rng.sample(ensemble.members, ensemble.quorum)
    for victim in victims:
        stop(victim)
    ensemble.wait_for_no_service()
    for victim in victims:
        start(victim)


def kill_majority(ensemble, clients, rng):
    lose_majority(ensemble, rng, methodcaller("kill"), methodcaller("launch"))


def pause_majority(ensemble, clients, rng):
    lose_majority(ensemble, rng, methodcaller("pause"), methodcaller("resume"))


def pause_leader_briefly(ensemble, clients, rng):
    """For less time than its followers wait before they give it up."""
    leader = ensemble.wait_for_roles()
    leader.pause()
    time.sleep(rng.uniform(0.05, 0.6))
    leader.resume()


def pause_follower(ensemble, clients, rng):
    """Until the leader has given it up."""
    leader = ensemble.wait_for_roles()
    follower = rng.choice(ensemble.followers())
    follower.pause()
    clients.wait_for_acks()
    wait_until(lambda: int(leader.mntr().get("synced_followers", 0)) < len(ensemble.members) - 1,
               "the leader still counts the paused server %d as a synchronised follower" % follower.number)
    follower.resume()


def rolling_restart(ensemble, clients, rng):
    for member in rng.sample(ensemble.members, len(ensemble.members)):
        member.stop()
        clients.wait_for_acks()
        member.launch()
        ensemble.wait_for_roles()


def miss_many_writes(ensemble, clients, rng):
    """A follower has missed more txns than the leader has in memory, and gets them from its log."""
    ensemble.wait_for_roles()
    victim = rng.choice(ensemble.followers())
    victim.kill()
    clients.wait_for_acks(MISSED_ACKS)
    victim.launch()


def miss_large_writes(ensemble, clients, rng):
    """A follower has missed so much that it gets the whole database."""
    leader = ensemble.wait_for_roles()
    victim = rng.choice(ensemble.followers())
    victim.kill()
    with leader.connect() as client:
        for _ in range(MISSED_LARGE_SETS):
            client.set(ROOT, os.urandom(100_000))
        client.set(ROOT, b"")
    log_length = len(victim.log_text())
    victim.launch()
    ensemble.wait_for_roles()
    if victim.server.name == "zkd":
        assert "the leader's snapshot has arrived" in victim.log_text()[log_length:], (
            "expected that server %d gets the whole database, its log does not say so" % victim.number)


def lose_disk(ensemble, clients, rng):
    """A follower comes back with nothing but its myid."""
    ensemble.wait_for_roles()
    victim = rng.choice(ensemble.followers())
    victim.kill()
    victim.delete_database()
    clients.wait_for_acks()
    victim.launch()


def kill_repeatedly(ensemble, clients, rng):
    """A server is killed at random moments, mostly while it is synchronised."""
    ensemble.wait_for_roles()
    victim = rng.choice(ensemble.members)
    for _ in range(6):
        victim.kill()
        clients.wait_for_acks()
        victim.launch()
        time.sleep(rng.uniform(0.02, 0.3))


def diverge(ensemble, clients, rng):
    """The old leader comes back with txns that no other server has. It must discard them."""
    send = lambda client, name: client.send("create", create_body("%s/%s" % (ROOT, name)))
    leader, prefix = log_txns_only_on_leader(ensemble, rng, send, txn_log.has_logged)
    if rng.random() < 0.7:
        clients.wait_for_acks()
    leader.launch()
    ensemble.wait_for_roles()
    for member in ensemble:
        with ensemble.client(member) as client:
            found = [child for child in client.children(ROOT) if prefix in child]
        assert not found, "server %d shows znodes that were never committed: %s" % (member.number, found)


SERVER_FAULTS = [kill_leader, kill_learner, pause_leader, diverge, miss_large_writes, kill_majority, rolling_restart,
                 pause_follower, kill_all, miss_many_writes, pause_leader_briefly, kill_repeatedly, pause_majority, lose_disk]


# ---- faults of the network ----

def isolate_leader(ensemble, clients, rng):
    """The leader must stop serving, and the others elect a new one."""
    leader = ensemble.wait_for_roles()
    others = [member for member in ensemble if member is not leader]
    ensemble.network.cut(leader, others)
    ensemble.wait_for_roles(others)
    ensemble.wait_for_no_service([leader])
    clients.wait_for_acks()
    ensemble.network.heal()


def isolate_follower(ensemble, clients, rng):
    """The follower must stop serving, and the others keep their leader."""
    leader = ensemble.wait_for_roles()
    follower = rng.choice(ensemble.followers())
    others = [member for member in ensemble if member is not follower]
    ensemble.network.cut(follower, others)
    ensemble.wait_for_no_service([follower])
    clients.wait_for_acks()
    assert_leader(ensemble.wait_for_roles(others), leader)
    ensemble.network.heal()


def cut_leader_from_follower(ensemble, clients, rng):
    """All other links work, so the leader must stay."""
    leader = ensemble.wait_for_roles()
    follower = rng.choice(ensemble.followers())
    ensemble.network.cut(follower, [leader])
    ensemble.wait_for_no_service([follower])
    clients.wait_for_acks()
    assert_leader(ensemble.leader(), leader)
    ensemble.network.heal()


def cut_between_followers(ensemble, clients, rng):
    """Nothing may change: followers do not need each other."""
    leader = ensemble.wait_for_roles()
    first, second = rng.sample(ensemble.followers(), 2)
    ensemble.network.cut(first, [second])
    clients.wait_for_acks()
    assert_leader(ensemble.wait_for_roles(), leader)
    ensemble.network.heal()


def leader_receives_nothing(ensemble, clients, rng):
    """What the leader sends still arrives."""
    leader = ensemble.wait_for_roles()
    others = [member for member in ensemble if member is not leader]
    ensemble.network.drop(others, leader)
    ensemble.wait_for_roles(others)
    clients.wait_for_acks()
    ensemble.network.heal()


def leader_sends_nothing(ensemble, clients, rng):
    """What the others send to the leader still arrives."""
    leader = ensemble.wait_for_roles()
    others = [member for member in ensemble if member is not leader]
    for other in others:
        ensemble.network.drop([leader], other)
    ensemble.wait_for_roles(others)
    clients.wait_for_acks()
    ensemble.network.heal()


def cut_everything(ensemble, clients, rng):
    ensemble.wait_for_roles()
    for member in ensemble:
        ensemble.network.cut(member, [other for other in ensemble if other.number > member.number])
    ensemble.wait_for_no_service()
    ensemble.network.heal()


def cut_and_heal_repeatedly(ensemble, clients, rng):
    """Random links, for random times."""
    for _ in range(12):
        first, second = rng.sample(ensemble.members, 2)
        if rng.random() < 0.5:
            ensemble.network.cut(first, [second])
        else:
            ensemble.network.drop([first], second)
        time.sleep(rng.uniform(0.05, 0.6))
        if rng.random() < 0.4:
            ensemble.network.heal()
    ensemble.network.heal()


def assert_leader(found, expected):
    assert found is expected, "expected that server %d still leads, found %s" % (
        expected.number, "server %d" % found.number if found else "no leader")


NETWORK_FAULTS = [isolate_leader, isolate_follower, cut_leader_from_follower, leader_receives_nothing, leader_sends_nothing,
                  cut_between_followers, cut_everything, cut_and_heal_repeatedly]


# ---- rounds ----

def run_round(ensemble, writers, fault, rng):
    """Returns the number of znodes."""
    with pipelined_writers.running_writers(writers) as clients:
        clients.wait_for_acks()
        fault(ensemble, clients, rng)
        clients.wait_for_acks()
        ensemble.wait_for_roles()
    # In some rounds most clients disappear without closing their sessions.
    share_without_closing = rng.choice((0, 0.7))
    for writer in writers:
        writer.end_session(closes=rng.random() >= share_without_closing)
    leader = ensemble.wait_for_roles()
    with leader.connect() as client:
        wait_until(lambda: not ephemerals(client, writers),
                   lambda: "the sessions have ended, and their ephemerals are still there: %s" % ephemerals(client, writers))
    tree = ensemble.assert_same_trees()
    owned = [path for path, (_, stat, _) in tree.items() if stat["ephemeralOwner"]]
    assert not owned, "expected no ephemerals, found %s" % owned
    for writer in writers:
        writer.check(tree)
    ensemble.assert_no_errors()
    return len(tree)


def ephemerals(client, writers):
    return [child for writer in writers for child in client.children(writer.root) if child.startswith("e-")]


def run(args, faults, ensemble):
    rng = random.Random(args.seed)
    began = time.monotonic()
    with ensemble:
        writers = pipelined_writers.set_up(ensemble, ["w%d" % n for n in range(WRITERS)], rng.random())
        for number in range(args.rounds):
            fault, round_began = faults[number % len(faults)], time.monotonic()
            try:
                znodes = run_round(ensemble, writers, fault, rng)
            except BaseException:
                print("failed in round %d with seed %d; the fault was %s" % (number, args.seed, fault.__name__))
                raise
            if args.verbose:
                print("%3d %-26s %6d znodes, %8d writes acknowledged so far, %5.1f s" % (
                    number, fault.__name__, znodes, sum(writer.acks for writer in writers),
                    time.monotonic() - round_began), flush=True)
        if args.logs:
            ensemble.keep(args.logs)
        log = "".join(member.log_text() for member in ensemble)
        plans = collections.Counter(re.findall(r"plan=(\w+)", log))
    print("%d rounds: %d writes acknowledged, and none is lost; %d sessions on %d connections; learners were synchronised by "
          "%s; %.0f s" % (
              args.rounds, sum(writer.acks for writer in writers), sum(writer.sessions for writer in writers),
              sum(writer.connections for writer in writers),
              ", ".join("%d %s" % (count, plan) for plan, count in sorted(plans.items())) or "nothing",
              time.monotonic() - began))


def main():
    parser = argument_parser(__doc__, with_apache=True)
    parser.add_argument("--size", type=int, default=3, help="number of servers (default 3)")
    parser.add_argument("--rounds", type=int, default=len(SERVER_FAULTS), help="one fault each (default %(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="of everything that is chosen at random")
    parser.add_argument("--only", metavar="NAME", help="only faults whose function has this in its name")
    parser.add_argument("--partitions", action="store_true", help="cut the network instead; needs root")
    parser.add_argument("--verbose", action="store_true", help="print a line for each round")
    parser.add_argument("--logs", metavar="DIR", help="copy the servers' logs and data to this directory")
    args = parser.parse_args()
    all_faults = NETWORK_FAULTS if args.partitions else SERVER_FAULTS
    faults = [fault for fault in all_faults if not args.only or args.only in fault.__name__]
    if not faults:
        parser.error("expected a part of one of these names: %s" % ", ".join(fault.__name__ for fault in all_faults))
    kind = chosen_kind(args)
    if not args.partitions:
        run(args, faults, Ensemble(kind, args.size, SETTINGS))
        return 0
    if not network_namespaces.is_inside_router():
        return network_namespaces.run_inside_router(args.size)
    run(args, faults, network_namespaces.PartitionedEnsemble(kind, args.size, SETTINGS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
