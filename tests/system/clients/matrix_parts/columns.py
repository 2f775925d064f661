"""The columns of the matrix: how the servers are set up, and what happens in the middle of the scenario."""
from collections.abc import Callable
from dataclasses import dataclass

from clients.matrix_parts import limits
from clients.matrix_parts.libraries import Library
from clients.matrix_parts.scenario import Application
from clients.matrix_parts.trial import Trial


@dataclass(frozen=True)
class Column:
    name: str
    title: str
    disturb: Callable[[Trial], None]
    settings: tuple[str, ...] = ()
    servers: int = 1
    has_tls: bool = False
    runs_on_apache: bool = False
    suits_clickhouse: bool = True

    def suits(self, library: Library) -> bool:
        return (library.has_tls or not self.has_tls) and (self.suits_clickhouse or not library.is_clickhouse)


def undisturbed(trial: Trial) -> None:
    trial.each(Application.work)


def elections(trial: Trial) -> None:
    """Kills the leader, then its successor, then the third member. So every client loses its server at least once."""
    cluster = trial.cluster
    remaining = set(cluster.hosts)
    while remaining:
        leader = cluster.wait_for_leader()
        member = leader if leader in remaining else min(remaining)
        remaining.remove(member)
        cluster.kill(member)
        trial.each(Application.recover)
        cluster.wait_for_leader()
        trial.each(Application.work)
        cluster.start(member)


def drains(trial: Trial) -> None:
    """A rolling restart, so that every client has to move."""
    def recover(app: Application) -> None:
        had_new_session, app.has_new_session = app.has_new_session, False
        app.recover()
        assert not app.has_new_session or "ClickHouse" in plan, "has lost its session without a warning: " + plan
        app.has_new_session |= had_new_session

    cluster = trial.cluster
    for member in cluster.hosts:
        cluster.run("status", "--wait", "60")
        plan = cluster.run("member", "drain", str(member), "--dry-run")
        cluster.run("member", "drain", str(member))
        trial.each(recover)
        cluster.kill(member)
        trial.each(Application.work)
        cluster.start(member)


def rebalance(trial: Trial) -> None:
    """ClickHouse is at the first member, and must stay there. Restarts of the others leave the third without clients."""
    def recover(app: Application) -> None:
        if not app.library.is_clickhouse:
            app.recover()

    cluster = trial.cluster
    for member in (2, 3):
        cluster.run("status", "--wait", "60")
        cluster.run("member", "drain", str(member))
        cluster.kill(member)
        trial.each(recover)
        cluster.start(member)
    cluster.run("status", "--wait", "60")
    cluster.run("rebalance")
    trial.each(recover)


DATA = ("dataMaxBytes=2M",)
REQUEST_SIZE = ("jute.maxbuffer=200000",)
EPHEMERALS = ("maxEphemeralsPerSession=10",)
WATCH_COUNT = ("maxWatchesPerSession=20",)
MEMORY = ("memoryMaxBytes=128M",)
RESPONSES = ("unreadAnswersMaxBytes=4M",)

TABLES = {
    "Connections and operations": (
        Column("plain", "Plain text", undisturbed, ("client.portUnification=false",), runs_on_apache=True),
        Column("tls", "TLS", undisturbed, has_tls=True, runs_on_apache=True),
        Column("rate", "Rate limit", limits.rate_limit),
        Column("election", "Election", elections, servers=3, runs_on_apache=True),
        Column("tls-election", "Election with TLS", elections, servers=3, has_tls=True, runs_on_apache=True),
        Column("drain", "Drain", drains, servers=3),
        Column("rebalance", "Rebalance", rebalance, servers=3),
    ),
    "Limits that this client reaches": (
        Column("own-data", "Data", limits.own_large_creates, DATA),
        Column("own-request-size", "Request size", limits.own_large_creates, REQUEST_SIZE),
        Column("own-ephemerals", "Ephemerals", limits.own_ephemerals, EPHEMERALS, suits_clickhouse=False),
        Column("own-watch-count", "Watch count", limits.own_watch_count, WATCH_COUNT, suits_clickhouse=False),
        Column("own-watch-memory", "Watch memory", limits.own_watch_memory, MEMORY, suits_clickhouse=False),
        Column("own-responses", "Unread responses", limits.own_responses, RESPONSES),
        Column("own-writes", "Writes in flight", limits.own_writes, MEMORY),
    ),
    "Limits that another client reaches": (
        Column("others-data", "Data", limits.others_data, DATA),
        Column("others-request-size", "Request size", limits.others_request_size, REQUEST_SIZE),
        Column("others-ephemerals", "Ephemerals", limits.others_ephemerals, EPHEMERALS),
        Column("others-watch-count", "Watch count", limits.others_watch_count, WATCH_COUNT),
        Column("others-watch-memory", "Watch memory", limits.others_watch_memory, MEMORY),
        Column("others-responses", "Unread responses", limits.others_responses, RESPONSES),
        Column("others-writes", "Writes in flight", limits.others_writes, MEMORY),
    ),
}
COLUMNS = tuple(column for table in TABLES.values() for column in table)
