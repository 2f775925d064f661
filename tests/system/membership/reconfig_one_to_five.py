"""Does an ensemble grow from one server to five and shrink back to one, by reconfigurations, while clients
write?

    tests/system/run membership/reconfig_one_to_five.py --zkd target/release/zkd [--kinds z,z,a38,z,a39*] [--rounds N] [--seed N] [--logs DIR]

--kinds names five servers: z is zkd, a38 and a39 are Apache 3.8 and 3.9. The first one starts alone; the one
with a star (or the first) is the last one left. `zkd`, `mixed` and `apache` stand for prepared lists; --kinds
may be given several times.

The steps of a round: two servers join. One member becomes an observer with another client port, and a
participant again. A list of new members makes five. The leader and another server leave. Then all but one
leave. The next round begins with that server, and the others come back with or without their old database.
Clients make every kind of write all the time (support/mixed_writers.py).

After each step all running servers, members or not, must show the new members in /zookeeper/config and in
their files. Servers that have left must have no vote. No session and no acknowledged write may be lost. After
each change of size everything is compared (support/consistency.py). At the end a table shows the longest time
without an acknowledged write in each step. One round takes about a minute.
"""
import collections
import itertools
import os
import random
import re
import shutil
import struct
import subprocess
import sys
import time

from support import mixed_writers
from support.client import Refused
from support.client_threads import ClientThreads
from support.codes import NEW_CONFIG_NO_QUORUM, RECONFIG_IN_PROGRESS
from support.consistency import ConsistencyChecker
from support.ensemble import LIMITS, apache38, apache39, apache310, zkd
from support.ports import reserve_port
from support.program import argument_parser
from support.reconfig_ensemble import (ReconfigEnsemble, ReconfigMember, dynamic_file, dynamic_file_in_use,
                                       keeping_config)
from support.servers import APACHES_PASSWORDS
from support.waiting import wait_until

CLIENTS = 4
SETTINGS = {"tickTime": "500", **LIMITS, "snapCount": "500", "commitLogCount": "500", "preAllocSize": "256",
            "extendedTypesEnabled": "true",
            "znode.container.checkIntervalMs": "1000", "standaloneEnabled": "false", "reconfigEnabled": "true",
            "skipACL": "yes"}
# How many writes each client must get acknowledged after a step.
ACKS_AFTER_STEP = 20
# No session of a client that writes may expire, so these are long even for a busy machine.
CLIENT_TIMEOUTS_MS = (15000, 20000)
# For sessions that only ask. If the answer to their closing is lost, they soon expire.
SESSION_TIMEOUT_MS = 4000
CONNECTION_LOST = (OSError, EOFError, struct.error)
PREPARED_KINDS = {"zkd": ["z,z,z,z,z"], "apache": ["a39,a39,a39,a39,a39"],
                  "mixed": ["z,z,a38,z,a39", "a39,z,z,z,z", "a38,z,a39,z,z*"]}


class Joiner(ReconfigMember):
    """A server that is told the members when it starts, and is added to them later."""

    def start_beside(self, members, is_observer, is_empty):
        """Starts it as an observer or a participant; `is_empty` deletes what it has from an earlier round."""
        self.is_observer = is_observer
        extra = self.server.extra
        self.server.extra = {key: value for key, value in extra.items() if not key.startswith("server.")}
        for name in os.listdir(self.server.work):
            if name.startswith("zoo.cfg"):
                os.remove(os.path.join(self.server.work, name))
        if is_empty:
            shutil.rmtree(os.path.join(self.server.data_dir, "version-2"), ignore_errors=True)
        self.server.extra["peerType"] = "observer" if is_observer else "participant"
        self.configure([*members, self])
        self.launch()


class GrowingEnsemble(ReconfigEnsemble):
    """Only the first server starts with the ensemble."""

    def __init__(self, members):
        super().__init__([])
        self.members += members

    def launch(self):
        self.members[0].configure(self.members[:1])
        self.members[0].launch()


class Growth:
    """One ensemble of five kinds, its clients, and what was measured."""

    def __init__(self, args, kinds, names):
        """`kinds` is {name: kind}, `names` a list as --kinds has it."""
        self.args, self.names, self.rng = args, names, random.Random(args.seed)
        # Which of two servers connects to the other depends on their numbers.
        numbers = self.rng.sample(range(1, 6), 5)
        # zkd can found the database before an Apache server joins, which knows no generated secret.
        settings = {**SETTINGS, **APACHES_PASSWORDS} if "a3" in names else SETTINGS
        servers = [Joiner(number, keeping_config(kinds[name.rstrip("*")]), settings)
                   for number, name in zip(numbers, names.split(","))]
        self.ensemble = GrowingEnsemble(servers)
        # The members that are in force, or that were just asked for.
        self.members = servers[:1]
        self.last = next((server for server, name in zip(servers, names.split(",")) if "*" in name), servers[0])
        # The files of a server that has left do not name it, so it cannot start again with them.
        self.checker = ConsistencyChecker(self.ensemble, lambda member: member in self.members)
        # (title, milliseconds without an acknowledgement of any client, the same of the worst client)
        self.rows = []
        self.leaders = collections.Counter()
        # How often a reconfiguration was refused because it came too early, by error code.
        self.refusals = collections.Counter()
        self.expired_sessions = 0

    # ---- reconfigurations ----

    def expected_config(self):
        return [member.server_line() for member in sorted(self.members, key=lambda member: member.number)]

    def reconfigure(self, **change):
        """Asks for this change until `self.members` are in force."""
        wait_until(lambda: self.is_in_force() or self.ask(change),
                   lambda: "the change %s does not come into force; the modes are %s" % (change, self.ensemble.modes()))

    def ask(self, change):
        """Asks any server once. The answer may be lost, or another change may still be on its way."""
        member = self.rng.choice(self.ensemble.running())
        try:
            with member.connect(timeout_ms=SESSION_TIMEOUT_MS) as client:
                client.reconfig(**change)
                client.close_session()
        except Refused as refused:
            if refused.code not in (NEW_CONFIG_NO_QUORUM, RECONFIG_IN_PROGRESS):
                raise
            self.refusals[refused.code] += 1
        except CONNECTION_LOST:
            pass

    def is_in_force(self):
        try:
            with self.members[0].connect(timeout_ms=SESSION_TIMEOUT_MS) as client:
                client.sync()
                lines, _ = config_of(client)
                client.close_session()
        except (*CONNECTION_LOST, Refused):
            return False
        return lines == self.expected_config()

    def add(self, *joiners):
        self.members += joiners
        for member in joiners:
            member.is_observer = False
        self.reconfigure(joining=",".join(member.server_line() for member in joiners))

    def remove(self, *leaving):
        self.members = [member for member in self.members if member not in leaving]
        self.reconfigure(leaving=",".join(str(member.number) for member in leaving))

    def change_role(self, member, is_observer):
        member.is_observer = is_observer
        self.reconfigure(joining=member.server_line())

    def add_by_list(self, joiners):
        """Sends the list of all new members instead of what changes."""
        self.members += joiners
        for member in joiners:
            member.is_observer = False
        self.reconfigure(members=",".join(self.expected_config()))

    def start(self, *joiners):
        """Starts servers that are no members yet. Beside three members, some start as participants."""
        for joiner in joiners:
            is_observer = len(self.members) < 3 or self.rng.random() < 0.5
            joiner.start_beside(self.members, is_observer, is_empty=self.rng.random() < 0.5)

    # ---- what must be true after each step ----

    def wait_until_settled(self):
        """Waits until every running server shows the members and has the role that they give it; returns the leader."""
        running = self.ensemble.running()
        wrong = []

        def is_settled():
            wrong[:] = []
            for member in running:
                member.assert_not_crashed()
            modes = {member: member.mode() for member in running}
            wrong.extend("server %d is %s, expected one of %s" % (member.number, mode, self.allowed_modes(member))
                         for member, mode in modes.items() if mode not in self.allowed_modes(member))
            if list(modes.values()).count("leader") != 1:
                wrong.append("expected one leader, the modes are %s" % self.ensemble.modes())
            if not wrong:
                wrong.extend(self.wrong_configs(running))
            return not wrong

        wait_until(is_settled, lambda: "; ".join(wrong))
        self.check_status_command(running)
        leader = self.ensemble.leader()
        metrics = leader.mntr()
        voters = sum(not member.is_observer for member in self.members)
        found = int(metrics["synced_followers"]) - int(metrics["synced_non_voting_followers"])
        assert found == voters - 1, "expected that the leader counts %d followers with a vote, it counts %d" % (voters - 1, found)
        return leader

    def allowed_modes(self, member):
        if member not in self.members:
            return "follower", "observer"       # without a vote, whatever it calls itself
        return ("observer",) if member.is_observer else ("follower", "leader")

    def wrong_configs(self, running):
        """What is wrong with the members that these servers show to clients and have in their files."""
        expected, wrong, versions = self.expected_config(), [], set()
        for member in running:
            try:
                with member.connect(timeout_ms=SESSION_TIMEOUT_MS, seconds=5) as client:
                    lines, version = config_of(client)
                    client.close_session()
            except (*CONNECTION_LOST, Refused) as failure:
                return ["server %d: %r" % (member.number, failure)]
            versions.add(version)
            file, file_in_use = dynamic_file(member, version), dynamic_file_in_use(member)
            if lines != expected:
                wrong.append("server %d shows the members %s, expected %s" % (member.number, lines, expected))
            elif file_in_use != file:
                wrong.append("zoo.cfg of server %d points to %s, expected %s" % (member.number, file_in_use, file))
            elif text_of(file).split() != expected:
                wrong.append("%s of server %d has %s, expected %s" % (file, member.number, text_of(file), expected))
        if len(versions) != 1:
            wrong.append("the servers show different versions: %s" % versions)
        return wrong

    def check_status_command(self, running):
        """`zkd status` must find the client port in the files. Servers that are no members have none there."""
        for member in running:
            if member.server.name == "zkd" and member in self.members:
                command = [self.args.zkd, "status", "--config", os.path.join(member.server.work, "zoo.cfg")]
                output = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout
                assert "port found: %d." % member.port in output and "Mode: " in output, (
                    "expected that `zkd status` finds server %d at port %d, it says:\n%s" % (member.number, member.port, output))

    def check_no_vote(self, removed):
        """Kills all members but the leader. It must not serve with the servers that were removed."""
        leader = self.ensemble.leader()
        victims = [member for member in self.members if member is not leader]
        for victim in victims:
            victim.kill()
        self.ensemble.wait_for_no_service([leader, *removed])
        self.ensemble.assert_no_service([leader, *removed])
        for victim in victims:
            victim.launch()

    # ---- a round ----

    def step(self, title, clients, action, *args):
        """Does one step under load, checks the ensemble, and prints what the clients have noticed."""
        began = time.monotonic()
        action(*args)
        leader = self.wait_until_settled()
        self.let_clients_use(self.ensemble.running())
        clients.wait_for_acks(ACKS_AFTER_STEP)
        ended = time.monotonic()
        expired = sum(writer.expired for writer in self.writers)
        assert expired == self.expired_sessions, "%s: %d sessions have expired" % (title, expired - self.expired_sessions)
        ack_times = [[at for at in writer.ack_times if began <= at <= ended] for writer in self.writers]
        for writer in self.writers:
            writer.ack_times.clear()
        gap_of_all = longest_gap_ms(sorted(itertools.chain(*ack_times)), began, ended)
        worst_gap = max(longest_gap_ms(times, began, ended) for times in ack_times)
        self.leaders[leader.server.name] += 1
        self.rows.append((title, gap_of_all, worst_gap))
        print("%-44s %5.1f s, %5d writes acknowledged; longest time without one: %5d ms of all clients, %5d ms of one; "
              "members %s, leader %d, %s" % (
                  title, ended - began, sum(map(len, ack_times)), gap_of_all, worst_gap,
                  " ".join("%d%s" % (member.number, " (observer)" if member.is_observer else "") for member in self.members),
                  leader.number, leader.server.name), flush=True)

    def let_clients_use(self, members):
        for writer in self.writers:
            writer.members = list(members)

    def stop(self, members):
        self.let_clients_use([member for member in self.ensemble.running() if member not in members])
        for member in members:
            member.stop()

    def round(self, number):
        joiners = [member for member in self.ensemble if member not in self.members]
        second, third, *others = joiners if number == 0 else self.rng.sample(joiners, len(joiners))
        with ClientThreads(self.writers) as clients:
            self.step("one member", clients, lambda: None)
            if number % 2:
                self.step("two more servers start", clients, self.start, second, third)
                self.step("both become members", clients, self.add, second, third)
            else:
                self.step("a second server starts", clients, self.start, second)
                self.step("it becomes a member", clients, self.add, second)
                self.step("a third server starts", clients, self.start, third)
                self.step("it becomes a member, too", clients, self.add, third)
            leader = self.ensemble.leader()
            title, member = "the leader", leader
            if number % 2 == 0:
                title, member = "a follower", self.rng.choice([one for one in self.members if one is not leader])
            member.server.port = reserve_port()
            self.step("%s becomes an observer, on another port" % title, clients, self.change_role, member, True)
            self.step("it becomes a participant again", clients, self.change_role, member, False)
        self.checker.check(self.writers)

        with ClientThreads(self.writers) as clients:
            self.step("the fourth and fifth server start", clients, self.start, *others)
            self.step("five members, by a list", clients, self.add_by_list, others)
        self.checker.check(self.writers)

        with ClientThreads(self.writers) as clients:
            if self.ensemble.leader() is self.last:
                self.step("the leader restarts", clients, self.elect_another)
            leader = self.ensemble.leader()
            other = self.rng.choice([member for member in self.members if member not in (leader, self.last)])
            self.step("the leader and another member leave", clients, self.remove, leader, other)
            self.step("they have no vote any more", clients, self.check_no_vote, (leader, other))
        self.checker.check(self.writers)

        with ClientThreads(self.writers) as clients:
            self.step("the servers that have left stop", clients, self.stop, [leader, other])
            if number % 2:
                leaving = self.ensemble.leader()
                if leaving is self.last:
                    leaving = next(member for member in self.members if member is not self.last)
                self.step("two members are left", clients, self.remove, leaving)
            self.step("one member is left", clients, self.remove, *[one for one in self.members if one is not self.last])
        self.checker.check(self.writers)
        with ClientThreads(self.writers) as clients:
            self.step("the other servers stop", clients, self.stop,
                      [member for member in self.ensemble.running() if member is not self.last])
        self.checker.check_restart(self.writers)
        # On a very busy machine, sessions may have expired during the restart.
        self.expired_sessions = sum(writer.expired for writer in self.writers)

    def elect_another(self):
        self.last.stop()
        self.ensemble.wait_for_roles()
        self.last.launch()

    def run(self):
        """Returns the rows of the table."""
        began = time.monotonic()
        with self.ensemble as ensemble:
            self.writers = mixed_writers.set_up(ensemble, ["c%d" % n for n in range(CLIENTS)], self.rng.random(),
                                                CLIENT_TIMEOUTS_MS)
            self.let_clients_use(self.members)
            try:
                for number in range(self.args.rounds):
                    self.round(number)
            finally:
                if self.args.logs:
                    self.ensemble.keep(os.path.join(self.args.logs, self.names))
        print("%s: %d steps, leaders %s; %s; %d txns compared in the logs; reconfigurations refused as too early, by error: %s; "
              "Apache databases damaged by Apache: %s; %.0f s" % (
                  self.names, len(self.rows), dict(self.leaders), mixed_writers.summary(self.writers),
                  self.checker.compared_txns, dict(self.refusals) or "none", dict(self.checker.damaged) or "none",
                  time.monotonic() - began), flush=True)
        return self.rows


def config_of(client):
    """(sorted server lines, version) as /zookeeper/config shows them. Apache has the lines in any order."""
    *lines, version = client.get("/zookeeper/config")[0].decode().split()
    return sorted(lines), version.partition("version=")[2]


def text_of(file):
    try:
        with open(file) as f:
            return f.read()
    except OSError as failure:
        return str(failure)


def longest_gap_ms(times, began, ended):
    """The longest time between two of these moments, beginning and end included."""
    return 1000 * max(after - before for before, after in itertools.pairwise([began, *times, ended]))


def print_table(columns):
    """A row for each step, a column for each (names, rows). If a step was made in several rounds, the worst values."""
    worst = [{} for _ in columns]
    for found, (_, rows) in zip(worst, columns):
        for title, *gaps in rows:
            found[title] = tuple(map(max, found.get(title, gaps), gaps))
    titles = list(dict.fromkeys(title for _, rows in columns for title, _, _ in rows))
    width = max(map(len, titles))
    print("\nlongest time without an acknowledged write, in ms: of all clients together / of the worst client")
    print("%-*s%s" % (width, "", "".join("%22s" % names for names, _ in columns)))
    for title in titles:
        print("%-*s%s" % (width, title, "".join(
            "%14.0f / %5.0f" % found[title] if title in found else "%22s" % "-" for found in worst)))


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--kinds", action="append", metavar="KINDS",
                        help="five kinds with commas between, or zkd (the default), mixed or apache")
    parser.add_argument("--rounds", type=int, default=1, help="how often to grow and shrink (default 1)")
    parser.add_argument("--seed", type=int, default=1, help="of everything that is chosen at random")
    parser.add_argument("--logs", metavar="DIR", help="copy the servers' logs and data to this directory")
    args = parser.parse_args()
    kinds = {"z": zkd(args.zkd), "a38": apache38, "a39": apache39, "a310": apache310}
    lists = [names for argument in args.kinds or ["zkd"] for names in PREPARED_KINDS.get(argument, [argument])]
    for names in lists:
        if not re.fullmatch(r"(z|a38|a39)\*?(,(z|a38|a39)\*?){4}", names):
            parser.error("expected zkd, mixed, apache, or five of z, a38 and a39 with commas between, got %s" % names)
    columns = [(names, Growth(args, kinds, names).run()) for names in lists]
    print_table(columns)
    print("from one server to five and back, with %s: no acknowledged write and no session is lost" % " and ".join(lists))
    return 0


if __name__ == "__main__":
    sys.exit(main())
