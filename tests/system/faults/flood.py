"""How long does a small write take beside a flood of large ones, and how fast is the flood? A benchmark, not a test.

    tests/system/run faults/flood.py --zkd target/release/zkd [--zkd ANOTHER] [--apache] [--rounds 3]

Twelve connections, spread over three servers, write values of 512 KiB with 16 requests in flight each. One client of the
leader and one of a follower create a small ephemeral znode every 20 ms. The binaries take turns, each round with a new
ensemble, so that they meet the same machine. The flood writes several GB to the temporary directory.
"""
import argparse
import statistics
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from support.client import Client
from support.client_threads import ClientThreads
from support.codes import EPHEMERAL_SEQUENTIAL
from support.ensemble import Ensemble, zkd
from support.greedy_clients import FLOOD_BYTES, FLOOD_IN_FLIGHT, make_flood
from support.servers import Apache39, Server

QUIET_SECONDS = 2
PAUSE_SECONDS = 0.02
# Lets a JVM compile the path of a write before it is measured.
WARM_UP_WRITES = 1000


class ApacheWithLargeHeap(Apache39):
    """With the 1 GB of the other tests, the flood ends the leader with an OutOfMemoryError."""

    def jvm_options(self) -> list[str]:
        return [*super().jvm_options(), "-Xmx4000m"]


@dataclass
class Measurements:
    """Of one binary. The latencies are by situation, in ms; the flood has one rate for each round."""

    latencies: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    flood_mb_per_second: list[float] = field(default_factory=list)
    disconnections: int = 0


def small_writes(client: Client, seconds: float) -> list[float]:
    latencies, end = [], time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        client.create("/lock-", flags=EPHEMERAL_SEQUENTIAL)
        latencies.append(1000 * (time.monotonic() - began))
        time.sleep(PAUSE_SECONDS)
    return latencies


def measure(kind: Callable[..., Server], seconds: float, results: Measurements) -> None:
    with Ensemble(kind, 3) as ensemble, ThreadPoolExecutor() as pool:
        clients = {"leader": ensemble.client(ensemble.wait_for_roles()), "follower": ensemble.client(ensemble.followers()[0])}

        def write_on_both(situation: str, duration: float) -> None:
            for role, latencies in zip(clients, pool.map(lambda client: small_writes(client, duration), clients.values())):
                results.latencies["%s, on the %s" % (situation, role)] += latencies

        flows = threading.Event()
        flows.set()
        flood = make_flood(clients["leader"], ensemble.members, flows)
        for _ in range(WARM_UP_WRITES):
            clients["follower"].set("/", b"")
        write_on_both("alone", QUIET_SECONDS)
        with ClientThreads(flood, FLOOD_IN_FLIGHT) as threads:
            threads.wait_for_acks()
            began, before = time.monotonic(), sum(one.acks for one in flood)
            write_on_both("beside the flood", seconds)
            written = (sum(one.acks for one in flood) - before) * FLOOD_BYTES
            results.flood_mb_per_second.append(written / 1e6 / (time.monotonic() - began))
        results.disconnections += sum(one.disconnections for one in flood)
        for client in clients.values():
            client.close()


def report(name: str, results: Measurements) -> None:
    print(name)
    for situation, latencies in results.latencies.items():
        ms = sorted(latencies)
        print("  %-34s median %7.1f ms, 99th percentile %7.1f ms, longest %7.1f ms (%d writes)" % (
            situation, statistics.median(ms), ms[len(ms) * 99 // 100], ms[-1], len(ms)))
    rates = results.flood_mb_per_second
    print("  %-34s median %7.1f MB/s, from %.1f to %.1f; %d disconnections" % (
        "the flood", statistics.median(rates), min(rates), max(rates), results.disconnections))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--zkd", action="append", required=True, metavar="PATH", help="a binary to measure; may be repeated")
    parser.add_argument("--apache", action="store_true", help="also measure Apache ZooKeeper 3.9")
    parser.add_argument("--rounds", type=int, default=3, help="for each binary (default 3)")
    parser.add_argument("--seconds", type=float, default=5, help="of the flood in each round (default 5)")
    args = parser.parse_args()
    kinds = {path: zkd(path) for path in args.zkd} | ({"Apache ZooKeeper 3.9": ApacheWithLargeHeap} if args.apache else {})
    results = {name: Measurements() for name in kinds}
    for _ in range(args.rounds):
        for name, kind in kinds.items():
            measure(kind, args.seconds, results[name])
    for name in kinds:
        report(name, results[name])
    return 0


if __name__ == "__main__":
    sys.exit(main())
