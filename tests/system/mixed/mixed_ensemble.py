"""Do zkd and Apache ZooKeeper servers work in one ensemble, whatever fails and whoever leads?

    tests/system/run mixed/mixed_ensemble.py --zkd target/release/zkd --ensemble zkd,apache38,zkd [--observers apache39] [--rounds N | --minutes N]

The kinds are zkd, apache38, apache39 and apache310. Servers are numbered in this order; of servers with the same
history, the one with the highest number leads. With --distance, each has a host of its own.

In each round, clients make every kind of write (support/mixed_writers.py) while faults happen in random
order. Then all servers run, and everything that they hold is compared (support/consistency.py). At the end
all servers are restarted, and everything is compared again. A round takes about 20 seconds.
"""
import collections
import itertools
import os
import random
import re
import sys
import time

from support import mixed_writers, txn_log
from support.client_threads import ClientThreads
from support.consistency import ConsistencyChecker
from support.distance import add_distance_option, at_distance
from support.ensemble import Ensemble, apache38, apache39, apache310, zkd
from support.mixed_writers import ROOT
from support.named_hosts import enter_network
from support.network_namespaces import PartitionedEnsemble
from support.program import argument_parser
from support.request_bodies import create_body, set_data_body
from support.server_faults import (kill_all, kill_leader, kill_learner, log_txns_only_on_leader, pause_leader,
                                   random_learner, stop_leader, stop_learner)

CLIENTS = 4
# A paused server is given up after 4 s.
SETTINGS = {"tickTime": "500", "initLimit": "20", "syncLimit": "8", "snapCount": "500", "commitLogCount": "500",
            "preAllocSize": "256", "extendedTypesEnabled": "true",
            "znode.container.checkIntervalMs": "1000"}
# More txns than the leader keeps in memory (commitLogCount).
MISSED_WRITES = 700
ELECTIONS_MAX = 5
# How many writes each client must get acknowledged between two faults.
FEW_ACKS = 3


# ---- faults while clients write ----

def pause_learner(ensemble, clients, rng):
    """For a random time: sometimes the leader gives the learner up, and sometimes not."""
    victim = random_learner(ensemble, rng)
    victim.pause()
    time.sleep(rng.uniform(0.1, 6))
    victim.resume()


def miss_many_writes(ensemble, clients, rng):
    """A learner misses more txns than the leader has in memory."""
    leader = ensemble.wait_for_roles()
    victim = random_learner(ensemble, rng)
    victim.kill()
    with leader.connect() as client:
        for number in range(MISSED_WRITES):
            client.send("setData", set_data_body(ROOT, b"%d" % number * 100))
        for _ in range(MISSED_WRITES):
            client.receive()
        client.close_session()
    victim.launch()


def kill_repeatedly(ensemble, clients, rng):
    """A server is killed at random moments, also while it is synchronised."""
    victim = rng.choice(ensemble.members)
    for _ in range(4):
        victim.kill()
        clients.wait_for_acks(FEW_ACKS)
        victim.launch()
        time.sleep(rng.uniform(0.1, 1.5))


def elect_other_kind(ensemble, clients, rng):
    """Kills the leader until a server of another kind leads."""
    leader = ensemble.wait_for_roles()
    kind = leader.server.name
    for _ in range(ELECTIONS_MAX):
        leader.kill()
        clients.wait_for_acks(FEW_ACKS)
        leader.launch()
        leader = ensemble.wait_for_roles()
        if leader.server.name != kind:
            return


def no_fault(ensemble, clients, rng):
    clients.wait_for_acks(40)


FAULTS = [kill_leader, miss_many_writes, stop_leader, kill_learner, pause_learner, stop_learner, elect_other_kind,
          kill_repeatedly, pause_leader, kill_all, no_fault]


# ---- a fault while no client writes ----

def diverge(ensemble, rng):
    """The leader comes back with txns that no other server has."""
    leader = ensemble.wait_for_roles()
    if rng.random() < 0.5:
        # After that, mostly another server leads.
        leader.kill()
        leader.launch()
    send = lambda client, name: client.send("create", create_body("%s/%s" % (ROOT, name)))
    leader, _ = log_txns_only_on_leader(ensemble, rng, send, txn_log.has_logged)
    leader.launch()
    ensemble.wait_for_roles()


# ---- how learners were synchronised ----

def count_synchronisations(ensemble):
    """{(leader's kind, learner's kind, DIFF or SNAP or TRUNC): how often}, as the leaders have logged it."""
    kinds = {member.number: member.server.name for member in ensemble}
    counts = collections.Counter()
    for member in ensemble:
        read = zkd_synchronisations if member.server.name == "zkd" else apache_synchronisations
        counts.update((member.server.name, kinds.get(learner, "?"), how) for learner, how in read(member.log_text()))
    return counts


def zkd_synchronisations(log):
    for learner, plan in re.findall(r"synchronising a learner.*?learner=\D*(\d+).*?plan=(\w+)", log):
        yield int(learner), {"Snap": "SNAP", "Trunc": "TRUNC"}.get(plan, "DIFF")


def apache_synchronisations(log):
    """One line names the learner, and a later line of the same thread names what is sent."""
    learners = {}
    for thread, line in re.findall(r"\[(LearnerHandler-[^]]+)\] \w+ \S+ - (.*)", log):
        learner = re.search(r"Synchronizing with (?:Follower|Learner) sid: (\d+)", line)
        how = re.search(r"Sending (DIFF|TRUNC|snapshot) ", line)
        if learner:
            learners[thread] = int(learner[1])
        elif how:
            yield learners.get(thread, 0), how[1].upper().replace("SNAPSHOT", "SNAP")


# ---- a run ----

class Run:
    """The rounds of one ensemble."""

    def __init__(self, args, title, ensemble):
        self.args, self.title, self.ensemble = args, title, ensemble
        self.rng = random.Random(args.seed)
        self.checker = ConsistencyChecker(ensemble)
        # How often each kind of server was the leader after a fault.
        self.leaders = collections.Counter()
        self.faults = 0
        # The faults that come next. Every fault has its turn before one comes again.
        self.next_faults = []

    def rounds(self, writers):
        began = time.monotonic()
        for number in itertools.count():
            if self.args.minutes and time.monotonic() - began > 60 * self.args.minutes:
                return
            if not self.args.minutes and number >= self.args.rounds:
                return
            faults = [self.next_fault() for _ in range(self.args.faults)]
            names = " ".join(fault.__name__ for fault in faults)
            round_began = time.monotonic()
            try:
                self.round(writers, faults, number)
            except BaseException:
                print("failed in round %d with seed %d; faults: %s" % (number, self.args.seed, names), flush=True)
                raise
            if self.args.verbose:
                print("%3d %-60s %6d writes acknowledged so far, %5.1f s" % (
                    number, names, sum(writer.acks for writer in writers), time.monotonic() - round_began), flush=True)

    def next_fault(self):
        if not self.next_faults:
            self.next_faults = self.rng.sample(FAULTS, len(FAULTS))
        return self.next_faults.pop()

    def round(self, writers, faults, number):
        with ClientThreads(writers) as clients:
            clients.wait_for_acks()
            for fault in faults:
                fault(self.ensemble, clients, self.rng)
                clients.wait_for_acks(FEW_ACKS)
                self.count_fault()
        self.checker.check(writers)
        if number % 2:
            diverge(self.ensemble, self.rng)
            self.count_fault()
            self.checker.check(writers)

    def count_fault(self):
        self.faults += 1
        self.leaders[self.ensemble.wait_for_roles().server.name] += 1

    def run(self):
        began = time.monotonic()
        with self.ensemble as ensemble:
            writers = mixed_writers.set_up(ensemble, ["c%d" % n for n in range(CLIENTS)], self.rng.random())
            try:
                self.rounds(writers)
                self.checker.check_restart(writers)
            finally:
                if self.args.logs:
                    ensemble.keep(self.args.logs)
            synchronisations = count_synchronisations(ensemble)
        for (leader, learner, how), count in sorted(synchronisations.items()):
            print("%-12s synchronised %-12s with %-5s %4d times" % (leader, learner, how, count))
        print("%s: %d faults, leaders %s; %s; %d txns compared in the logs, %d of them failed multis that Apache writes "
              "differently; Apache databases damaged by Apache: %s; %.0f s" % (
                  self.title, self.faults, dict(self.leaders), mixed_writers.summary(writers), self.checker.compared_txns,
                  self.checker.rewritten_multis, dict(self.checker.damaged) or "none", time.monotonic() - began))


def main():
    # How a leader synchronises a learner is no news for operators, but for this test.
    os.environ["RUST_LOG"] = "info,zkd::replication::peer::learner_sync=debug"
    parser = argument_parser(__doc__)
    parser.add_argument("--ensemble", action="append", required=True, metavar="KINDS",
                        help="kinds of the servers, with commas between; may be given several times")
    parser.add_argument("--observers", default="", metavar="KINDS", help="kinds of the observers, with commas between")
    parser.add_argument("--seed", type=int, default=1, help="of everything that is chosen at random")
    parser.add_argument("--rounds", type=int, default=3, help="for each ensemble (default 3)")
    parser.add_argument("--faults", type=int, default=2, help="in each round (default 2)")
    parser.add_argument("--minutes", type=float, help="for each ensemble, instead of --rounds")
    parser.add_argument("--verbose", action="store_true", help="print a line for each round")
    parser.add_argument("--logs", metavar="DIR", help="copy the servers' logs and data to this directory")
    add_distance_option(parser)
    args = parser.parse_args()
    kinds = {"zkd": zkd(args.zkd), "apache38": apache38, "apache39": apache39, "apache310": apache310}
    observers = [name for name in args.observers.split(",") if name]
    if args.distance:
        enter_network(max(len(names.split(",")) for names in args.ensemble) + len(observers))
    for names in args.ensemble:
        servers = names.split(",")
        unknown = set(servers + observers) - set(kinds)
        if unknown:
            parser.error("expected the kinds %s, got %s" % (", ".join(kinds), ", ".join(unknown)))
        if len(servers) < 3:
            parser.error("expected three servers or more, got %s: two lose their quorum with each fault" % names)
        title = names + (" with the observers " + args.observers if observers else "")
        members = [kinds[name] for name in servers + observers]
        ensemble_class = PartitionedEnsemble if args.distance else Ensemble
        with at_distance(len(members), args.distance):
            Run(args, title, ensemble_class(members, len(members), SETTINGS, len(observers))).run()
    return 0


if __name__ == "__main__":
    sys.exit(main())
