"""How long does no client get a write acknowledged when the leader dies or freezes? Measures zkd beside Apache ZooKeeper
3.8.

    tests/system/run faults/failover_time.py --zkd target/release/zkd [--rounds 20] [--most-ms N] [--most-frozen-ms N]

In each round the leader of three servers is killed (SIGKILL) while clients write; in a second series it is
stopped (SIGTERM), and in a third it is frozen (SIGSTOP), so that none of its sockets closes. The result is the
longest time between two acknowledgements of any client, until all clients are served again. Clients that lose
their server go to another one at once. In the third series they use only the followers: otherwise the result
would be their own timeout. Both ensembles run all the time and take turns, so that they meet the same machine.
A round takes about 5 seconds for each ensemble and series, and 15 for a frozen Apache leader.
"""
import collections
import itertools
import random
import signal
import statistics
import struct
import sys
import threading
import time

from support.client import NO_PASSWORD, Refused
from support.ensemble import Ensemble, apache38, zkd
from support.program import argument_parser
from support.waiting import wait_until

CLIENTS = 3
# How many writes each client must get acknowledged before the leader dies, and after that.
ACKS = 50
EXIT_SECONDS = 30
# Between two attempts to find a server that serves.
RETRY_SECONDS = 0.002
ANSWER_SECONDS = 5
NO_SESSION = (0, NO_PASSWORD)
SIGNALS = (signal.SIGTERM, signal.SIGSTOP, signal.SIGKILL)


class FailoverClient(threading.Thread):
    """Sets one znode again and again, with one request in flight. While `active` is not set, it waits."""

    def __init__(self, number, ensemble):
        super().__init__()
        self.path = "/failover-%d" % number
        self.members = ensemble.members
        self.random = random.Random(number)
        self.session = NO_SESSION
        self.zxid = self.xid = 0
        self.stopped = threading.Event()
        self.active = threading.Event()
        self.ack_times = []

    def run(self):
        while not self.stopped.is_set():
            try:
                self.write()
            except Refused:
                self.session = NO_SESSION
            except (OSError, EOFError, struct.error):
                self.stopped.wait(RETRY_SECONDS)

    def write(self):
        session, password = self.session
        member = self.random.choice(self.members)
        with member.connect(session=session, password=password, zxid=self.zxid, xid=self.xid,
                            seconds=ANSWER_SECONDS) as client:
            self.session = client.session, client.password
            while self.active.wait() and not self.stopped.is_set() and member in self.members:
                client.set(self.path, b"x" * 100)
                self.ack_times.append(time.monotonic())
                self.zxid, self.xid = client.zxid, client.xid


class MeasuredEnsemble:
    """An ensemble, its clients, and what was measured: {signal: milliseconds of each round}."""

    def __init__(self, kind, ensemble_class=Ensemble):
        self.ensemble = ensemble_class(kind, 3, {"initLimit": "10", "syncLimit": "5"})
        self.clients = [FailoverClient(number, self.ensemble) for number in range(CLIENTS)]
        self.gaps_ms = collections.defaultdict(list)

    def set_up(self):
        with self.ensemble.wait_for_roles().connect() as client:
            for one in self.clients:
                client.create(one.path)
            client.close_session()
        for one in self.clients:
            one.start()

    def wait_for_acks(self):
        goals = [len(client.ack_times) + ACKS for client in self.clients]
        wait_until(lambda: all(len(client.ack_times) >= goal for client, goal in zip(self.clients, goals)),
                   lambda: "some clients get no writes acknowledged; the modes are %s" % self.ensemble.modes())

    def measure(self, signal_number):
        """Ends or freezes the leader by this signal, and starts it again after the measurement."""
        leader = self.ensemble.wait_for_roles()
        freezes = signal_number == signal.SIGSTOP
        for client in self.clients:
            client.members = [member for member in self.ensemble if not (freezes and member is leader)]
            client.active.set()
        self.wait_for_acks()
        moment = time.monotonic()
        if freezes:
            leader.pause()
        else:
            leader.server.signal(signal_number)
            leader.server.process.wait(EXIT_SECONDS)
        self.wait_for_acks()
        for client in self.clients:
            client.active.clear()
        # From shortly before the signal on.
        ack_times = sorted(at for client in self.clients for at in itertools.takewhile(
            lambda at: at > moment - 0.1, reversed(client.ack_times)))
        self.gaps_ms[signal_number].append(max(after - before for before, after in itertools.pairwise(ack_times)) * 1000)
        if freezes:
            leader.kill()
        leader.launch()

    def stop(self):
        for client in self.clients:
            client.stopped.set()
            client.active.set()
            if client.is_alive():
                client.join()


def report(title, zkd_ms, apache_ms):
    """Prints medians and worst values; returns how many times shorter zkd's median is."""
    for name, gaps in (("zkd", zkd_ms), ("Apache 3.8", apache_ms)):
        print("%-8s %-13s median %6.0f ms, worst %6.0f ms, %d rounds" % (
            title, name, statistics.median(gaps), max(gaps), len(gaps)))
    ratio = statistics.median(apache_ms) / statistics.median(zkd_ms)
    print("%-8s %-13s median %6.1fx,   worst %6.1fx" % (title, "zkd is faster", ratio, max(apache_ms) / max(zkd_ms)))
    return ratio


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--rounds", type=int, default=20, help="for each signal (default 20)")
    parser.add_argument("--most-ms", type=float, metavar="N", help="fail if zkd's median after SIGKILL is longer than this")
    parser.add_argument("--most-frozen-ms", type=float, metavar="N", help="the same for SIGSTOP")
    args = parser.parse_args()
    ours, theirs = both = MeasuredEnsemble(zkd(args.zkd)), MeasuredEnsemble(apache38)
    with ours.ensemble, theirs.ensemble:
        try:
            for one in both:
                one.set_up()
            for signal_number in SIGNALS:
                for _ in range(args.rounds):
                    for one in both:
                        one.measure(signal_number)
            ours.ensemble.assert_no_errors()
        finally:
            for one in both:
                one.stop()
    ratios = {number: report(number.name, ours.gaps_ms[number], theirs.gaps_ms[number]) for number in SIGNALS}
    is_too_slow = False
    for number, most_ms in ((signal.SIGSTOP, args.most_frozen_ms), (signal.SIGKILL, args.most_ms)):
        median = statistics.median(ours.gaps_ms[number])
        print("after %s of the leader zkd acknowledges no write for %.0f ms; Apache takes %.1f times as long" % (
            number.name, median, ratios[number]))
        is_too_slow |= most_ms is not None and median > most_ms
    return 1 if is_too_slow else 0


if __name__ == "__main__":
    sys.exit(main())
