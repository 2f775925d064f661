"""ClickHouse with a replicated table: two servers tell each other of new parts through ZooKeeper."""

from contextlib import ExitStack
from functools import partial

from applications.run import Application, Run
from support.clickhouse_servers import ClickHouseServer, QueryFailed

TABLE = "/clickhouse/numbers"
# {replica: the first number that it inserts}
FIRST = {"one": 0, "two": 1_000_000}
PAUSE_SECONDS = 0.02


class ClickHouse(Application):
    name = "clickhouse"
    about = "ClickHouse 18.16: inserts into both replicas of a table"

    def play(self, run: Run) -> None:
        with ExitStack() as self.started:
            super().play(run)

    def start(self, run: Run) -> None:
        self.next = dict(FIRST)
        self.replicas = {name: self.started.enter_context(ClickHouseServer(run.servers.ports)) for name in FIRST}
        for name, replica in self.replicas.items():
            replica.query(f"CREATE TABLE numbers (n Int64) ENGINE = ReplicatedMergeTree('{TABLE}', '{name}') ORDER BY n")

    def work(self, run: Run) -> None:
        for name in self.replicas:
            run.repeat(f"row on replica {name}", partial(self.insert, name), PAUSE_SECONDS)

    def insert(self, name: str) -> None:
        """ClickHouse recognises a repeated insert by a znode with the checksum of its rows."""
        try:
            self.replicas[name].query(f"INSERT INTO numbers VALUES ({self.next[name]})")
        except QueryFailed as error:
            raise OSError(error) from error
        self.next[name] += 1

    def check(self, run: Run) -> None:
        expected = [number for name, first in FIRST.items() for number in range(first, self.next[name])]
        for name, replica in self.replicas.items():
            replica.query("SYSTEM SYNC REPLICA numbers")
            found = sorted(int(number) for number, in replica.registered_rows("numbers", name))
            assert found == expected, f"{len(expected)} rows were inserted, replica {name} has {len(found)}: {set(found) ^ set(expected)}"
