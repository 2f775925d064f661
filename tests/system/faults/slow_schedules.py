"""Is zkd ever worse than Apache ZooKeeper 3.9 when something is only slow?

    tests/system/run faults/slow_schedules.py --zkd target/release/zkd [--schedules 100] [--first 0] [--jobs 4] [--distance 70]        (as root)

A schedule is one fault or two, for the leader, a follower or all three servers, with or without TLS between them. Its number is
its seed. The first schedules have each fault alone. Each server has a reader and a writer with sessions of 10 s, and the holder
of a lock dies just before the faults begin. The same schedule runs against both kinds of servers. With --distance, the servers
are that far apart from their first start on.

zkd is worse if a time is longer by more than a second and a fifth, or if it loses more connections or sessions. Then the medians of
three runs decide, because TCP's retransmissions and the clients' pauses are random. If zkd is still worse, it runs with
peerTimeoutMs as long as syncLimit, and then both run with Reno as TCP's congestion control, because heartbeats can fill BBR's smallest
window. The test fails unless one of these helps: they show what a quick failover costs.
"""
import argparse
import itertools
import json
import random
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from support.certificates import Authority
from support.client import Client, Refused
from support.client_threads import ClientThreads
from support.distance import Distance, add_distance_option, long_lines
from support.ensemble import Member, apache39, zkd
from support.network_namespaces import is_inside_router, run_inside_router
from support.program import argument_parser
from support.slow_ensemble import SIZE, SlowEnsemble
from support.tls_ensemble import MemberCertificates
from support.waiting import wait_until

SETTINGS = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5"}
SESSION_SECONDS = 10
REQUEST_PAUSE_SECONDS = 0.2
SECOND_FAULT_AFTER_SECONDS = 5
# {what is slow: {method of SlowEnsemble: strengths}}
FAULTS = {
    "disk": {"slow_flushes": (0.2, 2), "disk_stall": (2, 8, 14)},
    "DNS": {"slow_dns": (0.8, 60)},
    "network": {"latency": (0.1, 1), "partition": (0.5, 3, 14)},
    "process": {"pause": (1, 2.5, 14), "cpu_share": (0.3, 0.05)},
}
TARGETS = ("leader", "follower", "all")


class Fault(NamedTuple):
    family: str
    method: str
    strength: float
    target: str

    def __str__(self) -> str:
        return "%s%s (%s)" % (self.method.replace("_", " "), " %g" % self.strength if self.strength else "", self.target)


class Result(NamedTuple):
    seconds_without_writes: float
    seconds_without_reads: float
    seconds_until_lock_is_free: float
    lost_connections: int
    expired_sessions: int

    def is_worse_than(self, other: Result) -> bool:
        # A server that expires every session frees the lock early, and keeps no client.
        compared = 2 if self.expired_sessions < other.expired_sessions == 2 * SIZE else len(self)
        limits = [*(seconds + max(1, seconds / 5) for seconds in other[:3]), *other[3:]]
        return any(own > limit for own, limit in zip(self[:compared], limits))


def schedule(number: int) -> tuple[list[Fault], bool]:
    """The faults, and whether the servers use TLS."""
    rng = random.Random(number)
    single = [Fault(family, method, strength, target) for family, methods in FAULTS.items()
              for method, strengths in methods.items() for strength in strengths for target in TARGETS]
    first = rng.choice(single)
    second = rng.choice([one for one in single if one.family != first.family])
    if rng.random() < 1 / 3:
        second = Fault("", "crash", 0, "leader")
    return [single[number]] if number < len(single) else [first, second], rng.random() < 0.5


class Application:
    """Repeats a request. It has the timeouts of Apache's client, and moves to the next server as that does."""

    def __init__(self, members: list[Member], request: Callable[[Client], object]) -> None:
        self.members, self.request = itertools.cycle(members), request
        self.client = next(self.members).connect(timeout_ms=1000 * SESSION_SECONDS)
        self.successes: list[float] = []
        self.lost_connections = self.expired_sessions = 0

    def run(self, stopped: threading.Event) -> None:
        while not stopped.wait(REQUEST_PAUSE_SECONDS):
            try:
                self.client.conn.s.settimeout(SESSION_SECONDS * 2 / 3)
                self.request(self.client)
                self.successes.append(time.monotonic())
            except Refused:
                pass
            except (OSError, EOFError):
                self.lost_connections += 1
                self.client.conn.close()
                self.reconnect(stopped)

    def reconnect(self, stopped: threading.Event) -> None:
        old = {"session": self.client.session, "password": self.client.password, "zxid": self.client.zxid}
        while not stopped.wait(random.random()):
            try:
                self.client = next(self.members).connect(timeout_ms=1000 * SESSION_SECONDS, seconds=SESSION_SECONDS / SIZE, **old)
                return
            except Refused:
                self.expired_sessions, old = self.expired_sessions + 1, {}
            except (OSError, EOFError, struct.error):
                pass


def longest_gap(applications: list[Application], began: float) -> float:
    times = sorted(at for one in applications for at in one.successes if at > began)
    return max(later - earlier for earlier, later in itertools.pairwise([began, *times]))


def measure(ensemble: SlowEnsemble, faults: list[Fault]) -> Result:
    leader = ensemble.wait_for_roles()
    members = [leader, *(member for member in ensemble if member is not leader)]
    targets = dict(zip(TARGETS, (members[:1], members[-1:], members)))
    holder, freed = leader.connect(timeout_ms=1000 * SESSION_SECONDS), []

    def read(client: Client) -> None:
        if not client.exists("/lock"):
            freed.append(time.monotonic())

    holder.create("/lock", flags=1)
    orders = [members[first:] + members[:first] for first in range(SIZE)]
    readers = [Application(order, read) for order in orders]
    writers = [Application(order, lambda client: client.set("/", b"x")) for order in orders]
    with ClientThreads(readers + writers) as load, ThreadPoolExecutor() as pool:
        wait_until(lambda: all(one.successes for one in load.clients), "some clients are not served")
        holder.exists("/lock")
        holder.conn.close()
        began, running = time.monotonic(), []
        for fault in faults:
            time.sleep(SECOND_FAULT_AFTER_SECONDS if running else 0)
            running.append(pool.submit(getattr(ensemble, fault.method), targets[fault.target], fault.strength))
        for future in running:
            future.result()
        ended = time.monotonic()
        wait_until(lambda: freed and all(one.successes[-1] > ended + 1 for one in load.clients), "the ensemble does not recover")
    return Result(longest_gap(writers, began), longest_gap(readers, began), freed[0] - began,
                  sum(one.lost_connections for one in load.clients), sum(one.expired_sessions for one in load.clients))


def run_one(args: argparse.Namespace) -> None:
    kind, settings, own_settings = json.loads(args.one)
    with long_lines(SIZE, args.distance or Distance()) as lines:
        ensemble = SlowEnsemble(apache39 if kind == "apache" else zkd(args.zkd), settings, lines)
        for member, own in zip(ensemble, own_settings):
            member.server.extra.update(own)
        with ensemble:
            print(json.dumps(measure(ensemble, schedule(args.first)[0])))
            ensemble.crash(ensemble.running(), 0)


def compare(number: int, tls: list[dict[str, str]]) -> str:
    """Prints the row of a schedule, and returns its verdict. `tls` has the TLS settings of each member."""
    faults, has_tls = schedule(number)

    def run(kind: str, congestion: str = "", **more: str) -> Result:
        one = json.dumps([kind, {**SETTINGS, **more}, tls if has_tls else []])
        # Of an option that is given twice, the last value applies.
        done = subprocess.run([sys.executable, *sys.argv, "--first", str(number), "--one", one,
                               "--congestion", congestion], capture_output=True, text=True, check=False)
        assert done.returncode == 0, "schedule %d fails for %s:\n%s%s" % (number, kind, done.stdout, done.stderr)
        return Result(*json.loads(done.stdout))

    def median(kind: str, *earlier: Result, **more: str) -> Result:
        results = [*earlier, *(run(kind, **more) for _ in range(3 - len(earlier)))]
        return Result(*map(statistics.median, zip(*results)))

    apaches, ours, verdict = run("apache"), run("zkd"), "not worse"
    if ours.is_worse_than(apaches):
        apaches, ours, verdict = median("apache", apaches), median("zkd", ours), "not worse in the median"
    if ours.is_worse_than(apaches):
        verdict = "WORSE" if median("zkd", peerTimeoutMs="10000").is_worse_than(apaches) else "price of peerTimeoutMs"
    if verdict == "WORSE" and not median("zkd", congestion="reno").is_worse_than(median("apache", congestion="reno")):
        verdict = "not worse with Reno"
    figures = " | ".join("%g / %g" % (round(theirs, 1), round(own, 1)) for theirs, own in zip(apaches, ours))
    print("| %d | %s%s | %s | %s |" % (number, ", ".join(map(str, faults)), ", TLS" * has_tls, figures, verdict), flush=True)
    return verdict


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--schedules", type=int, default=100, metavar="N", help="how many to run (default 100)")
    parser.add_argument("--first", type=int, default=0, metavar="N", help="the number of the first one")
    parser.add_argument("--jobs", type=int, default=4, metavar="N", help="how many run at the same time (default 4)")
    add_distance_option(parser)
    parser.add_argument("--one", help=argparse.SUPPRESS)
    parser.add_argument("--congestion", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.one and not is_inside_router():
        return run_inside_router(SIZE, ("congctl", args.congestion) if args.congestion else ())
    if args.one:
        run_one(args)
        return 0
    print("| schedule | faults (figures: Apache / zkd) | %s | zkd is |" % " | ".join(Result._fields).replace("_", " "), flush=True)
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory, ThreadPoolExecutor(args.jobs) as pool:
        certificates = MemberCertificates(Authority(directory), as_jks=True)
        # In FIPS mode, Apache makes no reverse lookup, and so requires IP addresses in the certificates.
        tls = [{"sslQuorum": "true", "fips-mode": "false", **certificates.settings(number)} for number in range(1, SIZE + 1)]
        runs = [pool.submit(compare, args.first + offset, tls) for offset in range(args.schedules)]
        verdicts = Counter(run.result() for run in runs)
    print("; ".join("%s: %d" % pair for pair in verdicts.most_common()))
    return int("WORSE" in verdicts)


if __name__ == "__main__":
    sys.exit(main())
