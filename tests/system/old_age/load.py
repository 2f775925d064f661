"""Bulk writes and sessions, by `zkd bench`. It checks every response, and fails if a connection breaks."""

import json
import random
from collections import Counter
from collections.abc import Iterable

from support.ensemble import Member

from old_age.servers import Servers, addresses

# These znodes live through the whole run, and change their sizes.
ZNODES = 50_000
TREE = ("--root", "/tree", "--znodes", ZNODES)
RESTING_BYTES = 100
SESSIONS = 10_000
SOURCE_ADDRESSES = 8


class Load:
    """Adds what the servers have acknowledged to `amounts`. A multi counts as one write."""

    def __init__(self, servers: Servers, amounts: Counter[str]) -> None:
        self.servers = servers
        self.amounts = amounts
        self.random = random.Random(0)
        self.addresses_used = 0
        servers.tool("bench", "fill", *TREE, "--size", RESTING_BYTES, "--connections", 4, "--depth", 64, "--server", addresses(servers))

    def bench(self, members: Iterable[Member], ops: str, count: int, *options: object) -> int:
        report = self.servers.tool("bench", "--server", addresses(members), "--ops", ops, "--count", count, "--warmup", 0,
                                   "--session-timeout", "60s", "--json", *options)
        return int(json.loads(report)["ops"])

    def write(self, members: Iterable[Member], ops: str, count: int, size: int) -> None:
        written = self.bench(members, ops, count, *TREE, "--filled", "--size", size, "--connections", 12, "--depth", 256)
        self.amounts["writes"] += written

    def write_small(self, members: Iterable[Member]) -> None:
        self.write(members, "set=80,create=10,delete=10", 500_000, self.random.randrange(0, 200))

    def write_medium(self, members: Iterable[Member]) -> None:
        """Resizes only some of the znodes, so that the allocator gets blocks of different ages and sizes side by side."""
        size = self.random.randrange(200, 4000)
        self.write(members, "set=75,multi10=5,create=10,delete=10", 10_000_000 // (size + 1000), size)

    def write_large(self, members: Iterable[Member]) -> None:
        size = int(4000 * 250 ** self.random.random())
        written = self.bench(members, "set", 20_000_000 // size, "--root", "/large", "--znodes", 8, "--size", size, "--connections", 3)
        self.amounts["writes"] += written

    def restore_sizes(self, members: Iterable[Member]) -> None:
        """Ten random writes for each znode miss one in 22,000."""
        self.write(members, "set", 10 * ZNODES, RESTING_BYTES)

    def open_sessions(self) -> None:
        """Each session creates an ephemeral znode. The clients have loopback addresses that no earlier cycle has used."""
        numbers = range(self.addresses_used, self.addresses_used + SOURCE_ADDRESSES)
        self.addresses_used = numbers.stop
        sources = ",".join(f"127.1.{number // 250 % 250}.{number % 250 + 1}" for number in numbers)
        self.amounts["sessions"] += self.bench(self.servers, "ephemeral", SESSIONS, "--root", "/sessions", "--znodes", 1, "--size", 50,
                                               "--connections", 96, "--source", sources)
