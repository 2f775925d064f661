"""Does ClickHouse work with zkd as with its own ClickHouse Keeper?

    tests/system/run clients/clickhouse.py --zkd target/release/zkd [--only replication|features|settings|mixed]

replication: two ClickHouse servers replicate a table. Both insert rows all the time, while the leader of three
    zkds is killed and started again, several times. In the end both must have each row once.
features: the newest ClickHouse must find the features of ClickHouse Keeper and use them, also after the leader
    has died.
settings: it must work with each combination of use_xid_64, pass_opentelemetry_tracing_context and use_compression.
mixed: while an Apache server leads, ClickHouse must be told only what this leader can do as well. Afterwards
    Apache must read what a zkd has logged for ClickHouse.

Takes about a minute.
"""
import itertools
import re
import threading
import time

from support.clickhouse_servers import ClickHouseServer, NewestClickHouse, QueryFailed
from support.consistency import assert_equal_trees, read_tree
from support.ensemble import Ensemble, apache39, zkd
from support.program import argument_parser, run_parts
from support.waiting import wait_until

SETTINGS = {"tickTime": "500"}
KILLS = 3
INSERTS_BETWEEN_KILLS = 10
RETRY_SECONDS = 0.05
# The newest release has one more: createTTL needs extendedTypesEnabled=true.
READS = {"FILTERED_LIST", "MULTI_READ", "MULTI_WATCHES", "PERSISTENT_WATCHES", "CREATE_WITH_STATS", "LIST_WITH_STAT_AND_DATA",
         "GET_CHILDREN_RECURSIVE", "CREATE_CONTAINER", "MAX_REQUEST_SIZE", "LIST_WITH_OPTIONS"}
WRITES = {"CHECK_NOT_EXISTS", "CREATE_IF_NOT_EXISTS", "REMOVE_RECURSIVE", "CHECK_STAT", "TRY_REMOVE"}


class Inserter(threading.Thread):
    """Inserts the numbers from `first` on, each alone. It repeats an insert until it succeeds.

    ClickHouse recognises a repeated insert by a znode with the checksum of its rows.
    """

    def __init__(self, server, first):
        super().__init__(daemon=True)
        self.server = server
        self.first = self.next = first
        self.failures = 0
        self.has_to_stop = False

    def run(self):
        while not self.has_to_stop:
            try:
                self.server.query("INSERT INTO numbers VALUES (%d)" % self.next)
                self.next += 1
            except QueryFailed:
                self.failures += 1
                time.sleep(RETRY_SECONDS)       # a table without a session refuses at once

    def wait_for_inserts(self):
        goal = self.next + INSERTS_BETWEEN_KILLS
        wait_until(lambda: self.next >= goal, lambda: "no inserts after %d; %d have failed" % (self.next, self.failures))


def check_replication(binary):
    with Ensemble(zkd(binary), 3, SETTINGS) as ensemble:
        ensemble.wait_for_roles()
        ports = [member.port for member in ensemble]
        with ClickHouseServer(ports) as one, ClickHouseServer(ports) as two:
            for name, server in (("one", one), ("two", two)):
                server.query("CREATE TABLE numbers (n Int64) ENGINE = ReplicatedMergeTree('/clickhouse/numbers', '%s') ORDER BY n"
                             % name)
            inserters = [Inserter(one, 0), Inserter(two, 1_000_000)]
            for inserter in inserters:
                inserter.start()
            for _ in range(KILLS):
                for inserter in inserters:
                    inserter.wait_for_inserts()
                leader = ensemble.leader()
                leader.kill()
                ensemble.wait_for_roles()
                for inserter in inserters:
                    inserter.wait_for_inserts()
                leader.launch()
                ensemble.wait_for_roles()
            for inserter in inserters:
                inserter.has_to_stop = True
            for inserter in inserters:
                inserter.join()
            expected = {(str(number),) for inserter in inserters for number in range(inserter.first, inserter.next)}
            for name, server in (("one", one), ("two", two)):
                server.query("SYSTEM SYNC REPLICA numbers")
                rows = server.registered_rows("numbers", name)
                assert len(rows) == len(set(rows)), "%d rows are there twice" % (len(rows) - len(set(rows)))
                assert set(rows) == expected, "missing: %s, too many: %s" % (expected - set(rows), set(rows) - expected)
                state = server.query("SELECT is_readonly, is_session_expired, total_replicas, active_replicas FROM system.replicas")
                assert state == [("0", "0", "2", "2")], state
            return "%d rows arrived once on both replicas; %d inserts were repeated while the leader died %d times" % (
                len(expected), sum(inserter.failures for inserter in inserters), KILLS)


def enabled_features(clickhouse):
    """What ClickHouse has logged of the features when it connected last."""
    found = re.findall(r"Keeper feature flag (\w+): (\w+)", clickhouse.log_text())
    assert found, "ClickHouse has not logged the features; its log is %s" % clickhouse.log_file
    return {name for name, state in dict(found).items() if state == "enabled"}


def use_tables(clickhouse, name):
    """Creates, changes and drops tables whose data or state is in ZooKeeper."""
    clickhouse.query("CREATE TABLE %s (k Int32, v String) ENGINE = KeeperMap('/%s') PRIMARY KEY k" % (name, name))
    clickhouse.query("INSERT INTO %s VALUES (1, 'a'), (2, 'b'), (3, 'c')" % name)
    clickhouse.query("ALTER TABLE %s UPDATE v = 'd' WHERE k = 2" % name)
    clickhouse.query("ALTER TABLE %s DELETE WHERE k = 3" % name)
    rows = clickhouse.query("SELECT * FROM %s ORDER BY k" % name)
    assert rows == [("1", "a"), ("2", "d")], rows
    clickhouse.query("CREATE TABLE r%s (n Int32) ENGINE = ReplicatedMergeTree('/clickhouse/%s', 'one') ORDER BY n" % (name, name))
    clickhouse.query("DROP TABLE r%s SYNC" % name)


def check_features(binary):
    with Ensemble(zkd(binary), 3, SETTINGS) as ensemble:
        ensemble.wait_for_roles()
        with NewestClickHouse([member.port for member in ensemble]) as clickhouse:
            use_tables(clickhouse, "before")
            assert enabled_features(clickhouse) == READS | WRITES, enabled_features(clickhouse)
            leader = ensemble.leader()
            leader.kill()
            ensemble.wait_for_roles()
            use_tables(clickhouse, "after")
            assert clickhouse.query("SELECT count() FROM before") == [("2",)]
            leader.launch()
            ensemble.wait_for_roles()
            with leader.connect() as client:
                client.sync()
                left = set(client.children("/clickhouse")) - {"sessions"}
                assert not left, "dropped tables have left znodes: %s" % left
            version = clickhouse.query("SELECT version()")[0][0]
    return "ClickHouse %s uses the features of ClickHouse Keeper" % version


def check_settings(binary):
    choices = [((), (name,)) for name in ("use_xid_64", "pass_opentelemetry_tracing_context", "use_compression")]
    with Ensemble(zkd(binary), 3, SETTINGS) as ensemble:
        ensemble.wait_for_roles()
        combinations = [sum(chosen, ()) for chosen in itertools.product(*choices)][1:]
        for number, enabled in enumerate(combinations):
            with NewestClickHouse([ensemble.followers()[0].port], enabled) as clickhouse:
                # Only the requests of a traced query have a context.
                clickhouse.query("SET opentelemetry_start_trace_probability = 1, opentelemetry_start_keeper_trace_probability = 1")
                use_tables(clickhouse, "table%d" % number)
                sessions = clickhouse.log_text().count("Connected to ZooKeeper at")
                assert sessions == 1, "with %s, ClickHouse has connected %d times" % (enabled, sessions)
    return "ClickHouse works with %d combinations of its protocol settings" % len(combinations)


def check_mixed(binary):
    with Ensemble([zkd(binary), zkd(binary), apache39], extra=SETTINGS) as ensemble:
        # Without data, the server with the highest number wins an election. Java starts late, so it takes a second one.
        apache = ensemble[3]
        if ensemble.wait_for_roles() != apache:
            ensemble[2].kill()
            assert ensemble.wait_for_roles() == apache, ensemble.modes()
            ensemble[2].launch()
            ensemble.wait_for_roles()
        with NewestClickHouse([ensemble[1].port]) as clickhouse:
            use_tables(clickhouse, "before")
            assert enabled_features(clickhouse) == READS, enabled_features(clickhouse)
            apache.stop()
            ensemble.wait_for_roles()
            use_tables(clickhouse, "during")
            assert enabled_features(clickhouse) == READS, "ClickHouse has reconnected, although its server kept running"
            ensemble[1].stop()
            ensemble[1].launch()
            ensemble.wait_for_roles()
            use_tables(clickhouse, "after")
            assert enabled_features(clickhouse) == READS | WRITES, enabled_features(clickhouse)
        apache.launch()
        ensemble.wait_for_roles()
        assert_equal_trees(read_tree(apache), "Apache", read_tree(ensemble[1]), "zkd")
    return "an Apache server reads what zkd has logged for ClickHouse"


if __name__ == "__main__":
    parser = argument_parser(__doc__, with_parts=True)
    args = parser.parse_args()
    parts = {"replication": check_replication, "features": check_features, "settings": check_settings, "mixed": check_mixed}
    run_parts(parts, args.only, args.zkd)
