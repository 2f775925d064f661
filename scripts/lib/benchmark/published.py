"""Chooses the figures of the table in docs/reference/performance.md, and those that the README shows."""

from dataclasses import dataclass

from . import rows

APACHE_VERSION = "3.9.6"
APACHE = f"Apache {APACHE_VERSION}"


@dataclass(frozen=True)
class Line:
    """One figure of a row. Titles may have fields such as {znodes}, as those of rows."""

    row: str
    key: str
    title: str
    # A title that makes sense without the section's, for the chart.
    label: str
    in_chart: bool = False
    is_headline: bool = False

    @property
    def kinds(self) -> tuple[str, ...]:
        """The servers that have this figure."""
        return ("zkd",) if self.key == rows.LOOP_TIME.key else ("zkd", APACHE)

    @property
    def figure(self) -> rows.Figure:
        return next(figure for figure in rows.BY_NAME[self.row].figures if figure.key == self.key)


def lines(context: str, *entries: tuple[str, ...]) -> list[Line]:
    """An entry is (row, key, title), followed by CHART and HEADLINE if they apply."""
    return [Line(row, key, title, f"{context}: {title}", CHART in marks, HEADLINE in marks)
            for row, key, title, *marks in entries]


CHART, HEADLINE = "chart", "headline"
CPU, RATE, P50, P99, P999 = (figure.key for figure in (rows.CPU, rows.RATE, rows.P50, rows.P99, rows.P999))
SESSION = "connect, create an ephemeral, close"

SECTIONS = {
    "One server": lines(
        "One server",
        ("get", RATE, "get, 64 × 1, throughput", CHART, HEADLINE),
        ("get", CPU, "get, 64 × 1, CPU"),
        ("get", P99, "get, 64 × 1, p99"),
        ("get-deep", RATE, "get, 16 × 32, throughput", CHART),
        ("get-deep", CPU, "get, 16 × 32, CPU"),
        ("set", RATE, "set, 64 × 1, throughput", CHART, HEADLINE),
        ("set", CPU, "set, 64 × 1, CPU"),
        ("set-deep", RATE, "set, 16 × 32, throughput", CHART),
        ("set-deep", CPU, "set, 16 × 32, CPU"),
        ("create-deep", CPU, "create, 16 × 32, CPU"),
        ("one-create", P50, "create, 1 × 1, p50"),
        ("multi100", CPU, "multi of 100 sets, 64 × 1, CPU"),
        ("get-1m", CPU, "get of 1 MB, 16 × 1, CPU", CHART),
        ("connect", RATE, f"{SESSION}, 16 × 1, throughput", CHART),
        ("watch-1x1000", CPU, "one znode with {watchers:,} watchers, CPU per event", CHART),
        ("watch-1000x100", CPU, "1,000 znodes with 100 watchers each, CPU per event"),
        ("idle", "live_bytes_per_session", "{sessions:,} idle sessions, live memory per session"),
    ),
    "Lists, locks and registries on one server": lines(
        "One server",
        ("list-short", CPU, "list of 10,000 short names, CPU", CHART),
        ("list-long", CPU, "list of 2,000 names of 300 bytes, CPU"),
        ("lock", RATE, "lock with 1,000 waiters, handovers"),
        ("lock", CPU, "lock with 1,000 waiters, CPU per handover"),
        ("registry", "ms_per_op", "time until 1,000 consumers have a changed registry"),
        ("registry", CPU, "registry with 1,000 consumers, CPU per change"),
    ),
    "One server with four client threads, as on a host with eight cores": lines(
        "Four client threads",
        ("threads-get", RATE, "get, 64 × 1, throughput"),
        ("threads-set", RATE, "set, 64 × 1, throughput"),
        ("threads-set", CPU, "set, 64 × 1, CPU"),
        ("threads-set", P99, "set, 64 × 1, p99"),
        ("threads-set", rows.LOOP_TIME.key, "set, 64 × 1, time of the event loop"),
        ("threads-set-deep", RATE, "set, 16 × 32, throughput"),
        ("threads-set-deep", P999, "set, 16 × 32, p99.9"),
        ("threads-set-deep", rows.LOOP_TIME.key, "set, 16 × 32, time of the event loop"),
    ),
    "One server whose flushes take longer, as on a network volume": lines(
        "Network volume",
        *((row.name, RATE, f"{row.title}, throughput", *([CHART, HEADLINE] if row.name == "volume-2-1k" else [])) for row in rows.VOLUMES),
    ),
    "One server with mutual TLS": lines(
        "TLS",
        ("tls-get", RATE, "get, 64 × 1, throughput", CHART, HEADLINE),
        ("tls-set", RATE, "set, 64 × 1, throughput"),
        ("tls-connect", RATE, f"{SESSION}, 16 × 1, throughput"),
    ),
    "Three servers": lines(
        "Three servers",
        ("three-get", CPU, "get, 48 × 4, CPU"),
        ("three-set", RATE, "set, 96 × 8, throughput", CHART, HEADLINE),
        ("three-set", CPU, "set, 96 × 8, CPU"),
        ("three-mix", CPU, "70% get and 30% set, 48 × 4, CPU"),
        ("three-one-create", P50, "create, 1 × 1, p50"),
        ("flood", "beside_ms", "small write beside a flood of large ones, p50", CHART),
        ("flood", "flood_mb_per_second", "throughput of a flood of large writes"),
    ),
    "A follower in another zone, flushes of 1 ms": lines(
        "Follower",
        ("zones-1", P50, "write, 1 ms apart, p50"),
        ("zones-1-early", P50, "write, 1 ms apart, earlyCommit, p50"),
        ("zones-60", P50, "write, 60 ms apart, p50"),
        ("zones-60-early", P50, "write, 60 ms apart, earlyCommit, p50"),
        ("zones-60-early", "stale_at_leader", "earlyCommit: stale reads at the leader right after such a write"),
        ("zones-60-early", "stale_at_follower", "earlyCommit: stale reads at the other follower right after it"),
    ),
    f"Three regions, {rows.REGION_ROUND_TRIP_MS} ms apart": lines(
        f"Three regions, {rows.REGION_ROUND_TRIP_MS} ms apart",
        ("regions-write", "leader_ms", "write at the leader, p50"),
        ("regions-write", "follower_ms", "write at a follower, p50"),
        ("regions-sync", "leader_ms", "sync at the leader, p50"),
        ("regions-sync", "follower_ms", "sync at a follower, p50"),
        ("regions-pipelined", RATE, "set at a follower, 16 × 32, throughput"),
        ("regions-moved", "moved_ms", "first read of a session that moves to a follower, p50"),
        ("regions-failover", "gap_ms", "leader killed, pause in writes", HEADLINE),
        ("regions-rejoin", "rejoin_ms", "follower restarted, time until it serves"),
    ),
    "Failover of three servers": lines(
        "Failover",
        ("leader-killed", "gap_ms", "leader killed, pause in writes", CHART, HEADLINE),
        ("leader-stopped", "gap_ms", "leader shut down, pause in writes"),
        ("leader-frozen", "gap_ms", "leader frozen, pause in writes", CHART, HEADLINE),
        ("leader-killed", "disconnected", f"leader killed, disconnected clients of {rows.BYSTANDERS} on the followers", HEADLINE),
    ),
    "{znodes:,} znodes of {size_bytes} bytes": lines(
        "{znodes:,} znodes",
        ("large-fill", "server_bytes_per_znode", "resident memory per znode after the fill"),
        ("large-start", "live_bytes_per_znode", "live memory per znode", CHART, HEADLINE),
        ("large-start", "seconds", "startup from a snapshot", CHART, HEADLINE),
        ("large-kill", "seconds", "startup after a SIGKILL at the end of the fill"),
        ("large-follower", "seconds", "sync of an empty follower (SNAP)", CHART),
        ("large-multi", CPU, "multi of 10 sets, eight levels deep, 64 × 1, CPU"),
        ("large-latency", P999, f"{rows.SETS_PER_SECOND:,} sets/s, p99.9"),
        ("large-latency-snapshot", P999, f"{rows.SETS_PER_SECOND:,} sets/s during a snapshot, p99.9"),
        ("large-latency-purge", P999, f"{rows.SETS_PER_SECOND:,} sets/s during a purge, p99.9"),
        ("large-cycles", "snapshot_bytes_per_log_byte", "bytes of snapshots per byte of log"),
    ),
}
LINES = [line for section in SECTIONS.values() for line in section]
ROWS = {line.row for line in LINES} | {row.name for row in rows.INTERFACES}
