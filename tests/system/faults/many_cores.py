"""Does a server stay within its memory, however many cores its host has?

    tests/system/run faults/many_cores.py --zkd target/release/zkd [--cores 2,16,64,256] [--memory-mib 256] [--seconds 10]

strace makes the host seem to have the cores. 64 clients fill the tree to its limit, and then read and overwrite it, with small
values and with values of all sizes up to 900 kB. The server runs in a cgroup and under `ulimit -d`. It must survive, stay below
the limit, and start again on its data. With much memory, it must use many threads. Needs root.
"""
import contextlib
import itertools
import random
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from support.client import Client, Refused
from support.program import argument_parser
from support.request_bodies import read_body, set_data_body
from support.servers import Zkd, mntr
from support.small_servers import MIB, SmallServers, SmallZkd, enter_mount_namespace

CLIENTS = 64
SMALLEST = 100
VALUES = {"small": 4000, "large": 900_000}


def with_cores(cores: int) -> list[str]:
    """A command that runs its arguments on a host that seems to have this many cores."""
    mask = ((1 << cores) - 1).to_bytes(32, "little").hex()
    prefix = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e", "trace=sched_getaffinity",
              "-e", "inject=sched_getaffinity:retval=32:poke_exit=@arg3=" + mask]
    assert int(subprocess.check_output([*prefix, "nproc"])) == cores, "strace cannot change the number of cores"
    return prefix


def work(port: int, number: int, largest: int, seconds: float) -> None:
    """Creates znodes until the server refuses one, and then reads and overwrites them."""
    choose = random.Random(number)

    def value() -> bytes:
        return bytes(int(SMALLEST * (largest / SMALLEST) ** choose.random()))

    with Client(port) as client:
        paths = [client.create("/%d" % number)]
        with contextlib.suppress(Refused):
            while True:
                # Larger than the values of a run with small ones, so that the tree is soon full.
                paths.append(client.create("/%d/%d" % (number, len(paths)), value().ljust(VALUES["small"])))
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for _ in range(2):
                client.send("setData", set_data_body(choose.choice(paths), value()))
            for _ in range(2):
                client.send("getData", read_body(choose.choice(paths)))
            for _ in range(4):
                client.receive()


def anonymous_mib(server: Zkd) -> int:
    """The resident memory without the program's file, which the kernel can drop."""
    found = re.search(r"RssAnon:\s*(\d+)", Path("/proc/%d/status" % server.pid).read_text())
    assert found, "the server has ended with %s" % server.process.poll()
    return int(found[1]) >> 10


def check_memory(server: SmallZkd, memory_mib: int, largest: int, seconds: float) -> str:
    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(work, server.port, number, largest, seconds) for number in range(CLIENTS)]
        peak = 0
        while not all(client.done() for client in clients):
            peak = max(peak, anonymous_mib(server))
            time.sleep(0.05)
        for client in clients:
            client.result()
    assert peak <= memory_mib, "expected at most %d MiB, the server took %d" % (memory_mib, peak)
    before = mntr(server.port)
    server.kill()
    server.start()
    assert mntr(server.port)["znode_count"] == before["znode_count"]
    return "%s threads, %d MiB of data, at most %d MiB" % (before["client_threads"], int(before["data_bytes"]) // MIB, peak)


class LargeZkd(Zkd):
    def command(self, config_file: str) -> list[str]:
        return with_cores(64) + super().command(config_file)


def check_large_host(binary: str) -> None:
    for settings, expected in [({}, 32), ({"nio.numSelectorThreads": "5"}, 5)]:
        with LargeZkd(binary, extra={"memoryMaxBytes": "16G", **settings}, threads="auto") as server:
            names = [task.read_text() for task in Path("/proc/%d/task" % server.pid).glob("*/comm")]
            found = sum(name.startswith("clients-") for name in names)
            assert found == expected, "expected %d threads for clients with %s, got %d" % (expected, settings, found)


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--cores", default="2,16,64,256", help="the numbers of cores, with commas between them")
    parser.add_argument("--values", default="small,large", help="small, large, or both with a comma between them")
    parser.add_argument("--memory-mib", type=int, default=256)
    parser.add_argument("--seconds", type=float, default=10, help="how long each run overwrites the full tree")
    args = parser.parse_args()
    enter_mount_namespace()
    check_large_host(args.zkd)
    for cores, values, may_use_cgroup in itertools.product(args.cores.split(","), args.values.split(","), (True, False)):
        with SmallServers(args.zkd, args.memory_mib, 6 * args.memory_mib, may_use_cgroup) as servers:
            server = servers.make(extra={"forceSync": "no", "autopurge.purgeInterval": "1"}, threads="auto")
            server.limiter = server.limiter + with_cores(int(cores))
            with server:
                result = check_memory(server, args.memory_mib, VALUES[values], args.seconds)
            print("%s cores, %s values, %s: %s" % (cores, values, server.limits.split(" and ")[0], result), flush=True)
    print("the server stays within its memory on %s cores, and has 32 threads for clients on a large host" % args.cores)
    return 0


if __name__ == "__main__":
    sys.exit(main())
