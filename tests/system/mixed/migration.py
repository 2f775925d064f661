"""Can three Apache ZooKeeper servers be replaced by zkd one by one, and back, while clients write?

    tests/system/run mixed/migration.py --zkd target/release/zkd [--apache apache39] [--leader-first] [--baseline] [--rounds N]
    tests/system/run mixed/migration.py --zkd target/release/zkd --earlier PATH [--leader-first]
    tests/system/run mixed/migration.py --zkd target/release/zkd --restart --distance 70/150/100 --tls

Each server keeps its configuration file, its data directory and its ports, and only the program changes. A
Curator client and kazoo clients write all the time. At the end every acknowledged write must be on every
server, and no client may have lost its session. The program prints the longest time without an acknowledged
write for each server that was replaced. Takes about a minute.

The followers are replaced first and the leader last; --leader-first begins with the leader. --baseline first
restarts an ensemble of Apache servers in the same order, to have times to compare with. --earlier tests a rolling
upgrade from zkd 0.6.0 and its rollback instead, and --restart a rolling restart of this binary.

With --distance or --tls, each server has a host of its own. A zkd server must join its leader without leaving it again and
again.
"""
import argparse
import contextlib
import logging
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NodeExistsError
from kazoo.protocol.states import KazooState

from support.certificates import Authority
from support.client_programs import compile_java
from support.distance import Distance, add_distance_option, long_lines
from support.ensemble import Ensemble, Member, apache38, apache39, apache310, zkd
from support.named_hosts import enter_network
from support.program import argument_parser
from support.tls_ensemble import MemberCertificates, TlsMember
from support.waiting import PATIENCE_SECONDS, wait_until

SETTINGS = {"tickTime": "1000", "preAllocSize": "1024"}
ROOT = "/migration"
# Long, because no session may expire even if the machine is busy.
SESSION_TIMEOUT_SECONDS = 30
KAZOO_CLIENTS = 2
# How many writes each client must get acknowledged before the next server is replaced.
ACKS = 50
# At a distance, each of them takes up to two round trips.
DISTANT_ACKS = 5
SIZE = 3
# How often a server that starts may give up an elected leader. Servers that start together can cause that once or twice.
FALSE_STARTS_MAX = 2
FALSE_START = "was elected but is not leading"


class ReplaceableMember(Member):
    """A server that can go on as a server of another kind, with the same files and ports."""

    def become(self, kind):
        old, config = self.server, self.config_file()
        new = kind(data_dir=old.data_dir, extra=old.extra, port=old.port)
        shutil.rmtree(new.work)
        new.work = new.cwd = old.work
        self.server = new
        self.launch()
        assert self.config_file() == config, "the test is wrong: zoo.cfg was\n%s\nand is\n%s" % (config, self.config_file())

    def config_file(self):
        with open(os.path.join(self.server.work, "zoo.cfg")) as f:
            return f.read()


class ReplaceableEnsemble(Ensemble):
    member = ReplaceableMember


class ReplaceableRemoteMember(ReplaceableMember, TlsMember):
    """The same on a host of its own."""


class ReplaceableRemoteEnsemble(Ensemble):
    member = ReplaceableRemoteMember


@contextlib.contextmanager
def running_ensemble(kind: Callable, args: argparse.Namespace) -> Iterator[Ensemble]:
    if not (args.distance or args.tls):
        with ReplaceableEnsemble(kind, SIZE, SETTINGS) as ensemble:
            yield ensemble
        return
    ensemble = ReplaceableRemoteEnsemble(kind, SIZE, SETTINGS)
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory, long_lines(SIZE, args.distance or Distance()):
        if args.tls:
            certificates = MemberCertificates(Authority(directory))
            for member in ensemble:
                # In FIPS mode, Apache makes no reverse lookup, and so requires IP addresses in the certificates.
                member.server.extra |= {"sslQuorum": "true", "fips-mode": "false", **certificates.settings(member.number)}
        with ensemble:
            yield ensemble


class MeasuredClient:
    """What a client was acknowledged, and when. Its n-th write creates path(n)."""

    def __init__(self, name):
        self.name = name
        self.root = "%s/%s" % (ROOT, name)
        self.ack_times = []
        self.lost_sessions = 0

    def note_ack(self):
        self.ack_times.append(time.monotonic())

    def longest_gap(self, since):
        """The longest time without an acknowledgement from that moment on, in seconds."""
        times = [since] + [at for at in self.ack_times if at >= since] + [time.monotonic()]
        return max(later - earlier for earlier, later in zip(times, times[1:]))

    def path(self, number):
        return "%s/n%08d" % (self.root, number)


class MeasuredKazooClient(MeasuredClient):
    def __init__(self, name, hosts):
        super().__init__(name)
        self.client = KazooClient(hosts, timeout=SESSION_TIMEOUT_SECONDS, randomize_hosts=True)
        self.client.add_listener(self.on_state)
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.write)

    def on_state(self, state):
        self.lost_sessions += state == KazooState.LOST and not self.stopped.is_set()

    def start(self):
        self.client.start(timeout=PATIENCE_SECONDS)
        self.client.create(self.path(0) + "-ephemeral", ephemeral=True)
        self.thread.start()

    def write(self):
        while not self.stopped.is_set():
            try:
                self.client.create(self.path(len(self.ack_times)), b"x" * 100)
            except NodeExistsError:
                pass                # an earlier attempt has created it, and its answer was lost
            except KazooException:
                self.stopped.wait(0.01)
                continue
            self.note_ack()
            self.stopped.wait(0.002)

    def stop(self):
        self.stopped.set()
        self.thread.join()
        self.client.stop()
        self.client.close()


class MeasuredCuratorClient(MeasuredClient):
    """curator/Load.java, which prints a line for each acknowledgement and each session."""

    def __init__(self, name, command, hosts):
        super().__init__(name)
        self.sessions = []
        self.process = subprocess.Popen(command + [hosts, self.root, str(1000 * SESSION_TIMEOUT_SECONDS)], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.thread = threading.Thread(target=self.read)

    def start(self):
        self.thread.start()

    def read(self):
        for line in self.process.stdout:
            word, _, value = line.strip().partition(" ")
            if word == "ACK":
                assert int(value) == len(self.ack_times), "expected ACK %d, Load.java says %s" % (len(self.ack_times), line)
                self.note_ack()
            elif word == "SESSION" and value not in self.sessions:
                self.sessions.append(value)
        self.lost_sessions = max(0, len(self.sessions) - 1)

    def stop(self):
        self.process.stdin.close()
        self.process.wait()
        self.thread.join()


def wait_for_acks(clients, args):
    goals = [len(client.ack_times) + (DISTANT_ACKS if args.distance else ACKS) for client in clients]
    wait_until(lambda: all(len(client.ack_times) >= goal for client, goal in zip(clients, goals)),
               lambda: "some clients get no writes acknowledged: expected %s, got %s" % (
                   goals, [len(client.ack_times) for client in clients]))


def replace_all(ensemble, kind, clients, args, title):
    """Replaces all servers by this kind, one by one; returns the longest time without an acknowledgement, in seconds."""
    leader = ensemble.wait_for_roles()
    order = [member for member in ensemble if member is not leader]
    order.insert(0 if args.leader_first else len(order), leader)
    longest = 0
    for member in order:
        before, began = "%s %s" % (member.server.name, member.mode()), time.monotonic()
        member.stop()
        earlier_false_starts = member.log_text().count(FALSE_START)
        member.become(kind)
        ensemble.wait_for_roles()
        false_starts = member.log_text().count(FALSE_START) - earlier_false_starts
        assert false_starts <= FALSE_STARTS_MAX, "server %d has left a leader %d times" % (member.number, false_starts)
        wait_for_acks(clients, args)
        gaps = {client.name: client.longest_gap(began) for client in clients}
        longest = max(longest, *gaps.values())
        print("%-22s server %d: %-21s -> %-21s longest time without an acknowledgement: %s" % (
            title, member.number, before, "%s %s" % (member.server.name, member.mode()),
            ", ".join("%s %5d ms" % (name, 1000 * gap) for name, gap in gaps.items())), flush=True)
    return longest


def migrate(title, kinds, first_kind, args, curator_command):
    """Starts servers of the first kind and replaces them by each of `kinds` in turn.

    Returns (acknowledged writes, lost sessions, the longest gap for each kind in seconds).
    """
    with running_ensemble(first_kind, args) as ensemble:
        leader = ensemble.wait_for_roles()
        hosts = ",".join("%s:%d" % (member.host, member.port) for member in ensemble)
        clients = [MeasuredKazooClient("kazoo-%d" % number, hosts) for number in range(KAZOO_CLIENTS)]
        clients.append(MeasuredCuratorClient("curator", curator_command, hosts))
        with leader.connect() as client:
            for path in [ROOT] + [one.root for one in clients]:
                client.create(path)
            client.close_session()
        for one in clients:
            one.start()
        try:
            wait_for_acks(clients, args)
            gaps = [replace_all(ensemble, kind, clients, args, title) for kind in kinds]
        finally:
            for one in clients:
                one.stop()
        ensemble.wait_for_roles()
        tree = ensemble.assert_same_trees()
        for one in clients:
            missing = [one.path(number) for number in range(len(one.ack_times)) if one.path(number) not in tree]
            assert not missing, "%d writes of %s were acknowledged and are not there: %s" % (
                len(missing), one.name, missing[:20])
        ensemble.assert_no_errors()
    acknowledged, lost_sessions = sum(len(one.ack_times) for one in clients), sum(one.lost_sessions for one in clients)
    print("%-22s %d writes acknowledged, and none is lost; %d sessions lost; longest time without an acknowledgement: %s" % (
        title, acknowledged, lost_sessions, ", ".join("%d ms" % (1000 * gap) for gap in gaps)), flush=True)
    return acknowledged, lost_sessions, gaps


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--apache", choices=("apache38", "apache39", "apache310"), default="apache38", help="the version to migrate from")
    parser.add_argument("--earlier", metavar="PATH", help="start with this binary of zkd 0.6.0 instead of Apache")
    parser.add_argument("--leader-first", action="store_true", help="replace the leader first instead of last")
    parser.add_argument("--baseline", action="store_true", help="first restart Apache servers in the same order")
    parser.add_argument("--rounds", type=int, default=1, help="how often to go to zkd and back (default 1)")
    parser.add_argument("--restart", action="store_true", help="only restart zkd servers one by one")
    parser.add_argument("--tls", action="store_true", help="with TLS between the servers; needs root")
    add_distance_option(parser)
    args = parser.parse_args()
    if args.distance or args.tls:
        enter_network(SIZE)
    # kazoo logs each lost connection, and this test loses many.
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    apache = {"apache38": apache38, "apache39": apache39, "apache310": apache310}[args.apache]
    with tempfile.TemporaryDirectory(prefix="zk-curator-") as directory:
        command = compile_java(directory, "Load")
        if args.earlier or args.restart:
            new, first = zkd(args.zkd), zkd(args.earlier or args.zkd)
            title, kinds = ("upgrade and rollback", [new, first] * args.rounds) if args.earlier else ("rolling restart", [new])
            _, lost, _ = migrate(title, kinds, first, args, command)
            assert lost == 0, "%d sessions were lost" % lost
            return 0
        lost_by_apache = 0
        if args.baseline:
            _, lost_by_apache, _ = migrate("Apache restarted", [apache], apache, args, command)
        acknowledged, lost, gaps = migrate("to zkd and back", [zkd(args.zkd), apache] * args.rounds, apache, args, command)
    allowed = lost_by_apache * 2 * args.rounds
    assert lost <= allowed, "%d sessions were lost; restarts of Apache servers would have lost %d" % (lost, allowed)
    print("%d migrations to zkd and back: %d writes acknowledged, and none is lost; %d sessions lost; longest time without an "
          "acknowledgement %d ms" % (args.rounds, acknowledged, lost, 1000 * max(gaps)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
