"""Delays and drops the IP packets between the servers of a PartitionedEnsemble, as netem does. Not every kernel has netem.

The router (network_namespaces.py) sends these packets to a TUN device, and a process writes them back later, or never. So
the servers' TCP sees real delay and loss, and retransmits. The clients' packets do not take this way.
"""
import collections
import contextlib
import fcntl
import itertools
import multiprocessing
import os
import random
import select
import struct
import time
from collections.abc import Collection, Iterator, MutableSequence
from pathlib import Path

from support.network_namespaces import RULE_PRIORITY, address, ip, is_inside_router

DEVICE = "lossy"
TABLE = 77
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
PACKET_BYTES_MAX = 65536


def carry(device: int, delay_seconds: float, loss: float, counts: MutableSequence[int]) -> None:
    waiting: collections.deque[tuple[float, bytes]] = collections.deque()
    while True:
        timeout = max(0, waiting[0][0] - time.monotonic()) if waiting else None
        if select.select([device], [], [], timeout)[0]:
            packet = os.read(device, PACKET_BYTES_MAX)
            is_lost = random.random() < loss
            counts[is_lost] += 1
            if not is_lost:
                waiting.append((time.monotonic() + delay_seconds, packet))
        while waiting and waiting[0][0] <= time.monotonic():
            os.write(device, waiting.popleft()[1])


@contextlib.contextmanager
def lossy_line(size: int, delay_ms: float, loss_percent: float, only: Collection[int] = ()) -> Iterator[MutableSequence[int]]:
    """Applies to each direction between any two of `size` servers, or `only` to the links of these.

    Yields the counts of packets: [delayed, dropped].
    """
    assert is_inside_router(), "the test is wrong: this would change the machine's own network"
    with open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
        ip("link", "set", DEVICE, "up", "txqueuelen", 10000)
        # Packets come back from the device with the source address of a server on another link.
        for name in ("all", DEVICE):
            Path("/proc/sys/net/ipv4/conf", name, "rp_filter").write_text("0")
        for number in range(1, size + 1):
            ip("route", "add", address(number), "dev", DEVICE, "table", TABLE)
        rules = [("iif", "s%d" % sender, "to", address(receiver), "table", TABLE, "priority", RULE_PRIORITY)
                 for sender, receiver in itertools.permutations(range(1, size + 1), 2)
                 if not only or sender in only or receiver in only]
        for rule in rules:
            ip("rule", "add", *rule)
        context = multiprocessing.get_context("fork")
        counts = context.RawArray("q", 2)
        process = context.Process(target=carry, args=(device.fileno(), delay_ms / 1000, loss_percent / 100, counts), daemon=True)
        process.start()
        try:
            yield counts
            for rule in rules:
                ip("rule", "del", *rule)
            time.sleep(1.1 * delay_ms / 1000)       # for the packets that are under way
        finally:
            process.kill()
            process.join()
