"""The rows of the tables: names, groups, titles, arguments of the load generator, and figures to show.

A title may have fields such as {znodes}, whose values come from the row's first report. main.MEASURES names
the function that measures each group.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Figure:
    """One number of a report, as a table shows it."""

    title: str
    key: str
    unit: str
    more_is_better: bool = False
    scale: float = 1


CPU = Figure("CPU", "server_cpu_us_per_op", "µs")
RATE = Figure("throughput", "ops_per_second", "/s", True)
P50 = Figure("p50", "p50_us", "µs")
P99 = Figure("p99", "p99_us", "µs")
P999 = Figure("p99.9", "p999_us", "µs")


@dataclass(frozen=True)
class Row:
    name: str
    group: str
    title: str
    figures: tuple
    args: tuple = ()
    servers: int = 1
    floor: bool = True
    # If each operation leaves something on the server, the load runs this number of operations instead of for a fixed time.
    # It applies to the default of --seconds, and shrinks with that.
    count: int | None = None
    # Whether the load runs for --seconds. Some modes of the load generator exit on their own.
    timed: bool = True
    # A slow operation needs a longer warm-up until it has run often enough for the JIT compiler.
    warmup_factor: int = 1
    # For tables about scaling: what grows, and its value in this row.
    axis: str = ""
    point: int = 0
    # For the group interfaces: whether Apache has such a tool, and whether the tool reads files instead of asking a server.
    is_in_apache: bool = False
    is_offline: bool = False


def load(ops, connections=64, depth=1, *more):
    return ("load", "--ops", ops, "--connections", str(connections), "--depth", str(depth), *more)


def watch(connections, znodes, cycles, depth=64):
    return ("watch", "--connections", str(connections), "--znodes", str(znodes), "--count", str(cycles), "--depth", str(depth))


ALL = (CPU, RATE, P50, P99)

STANDALONE = [
    Row("get", "standalone", "get 1 KiB, 64 connections × 1", ALL, load("get")),
    Row("get-deep", "standalone", "get 1 KiB, 16 × 32", ALL, load("get", 16, 32)),
    Row("set", "standalone", "set 1 KiB, 64 × 1", ALL, load("set")),
    Row("set-deep", "standalone", "set 1 KiB, 16 × 32", ALL, load("set", 16, 32)),
]

OPERATIONS = [
    Row("create", "operations", "create 1 KiB, 64 × 1", ALL, load("create"), count=192_000),
    Row("delete", "operations", "delete 1 KiB, 64 × 1", ALL, load("delete"), count=192_000),
    Row("exists", "operations", "exists, 64 × 1", ALL, load("exists")),
    Row("children", "operations", "getChildren with 10 children, 64 × 1", ALL, load("children")),
    Row("multi10", "operations", "multi of 10 sets of 1 KiB, 64 × 1", ALL, load("multi10")),
    Row("multi100", "operations", "multi of 100 sets of 1 KiB, 64 × 1", ALL, load("multi100")),
    Row("connect", "operations", "connect, create an ephemeral znode and close, 16 clients", ALL,
        load("ephemeral", 16)),
    Row("create-deep", "operations", "create 1 KiB, 16 × 32", ALL, load("create", 16, 32), count=384_000),
    Row("exists-deep", "operations", "exists, 16 × 32", ALL, load("exists", 16, 32)),
    Row("children-deep", "operations", "getChildren with 10 children, 16 × 32", ALL, load("children", 16, 32)),
    Row("multi10-deep", "operations", "multi of 10 sets of 1 KiB, 16 × 32", ALL, load("multi10", 16, 32)),
]

THREE = [
    Row("three-get", "three", "three servers: get 1 KiB, 48 × 4", ALL, load("get", 48, 4), servers=3),
    Row("three-set", "three", "three servers: set 1 KiB, 96 × 8", ALL, load("set", 96, 8), servers=3),
    Row("three-mix", "three", "three servers: 70% get / 30% set, 1 KiB, 48 × 4", ALL, load("get=70,set=30", 48, 4), servers=3),
    Row("three-mix-90", "three", "three servers: 90% get / 10% set, 1 KiB, 48 × 4", ALL, load("get=90,set=10", 48, 4), servers=3),
    Row("three-mix-50", "three", "three servers: 50% get / 50% set, 1 KiB, 48 × 4", ALL, load("get=50,set=50", 48, 4), servers=3),
]

RECIPES = [
    Row("list-short", "recipes", "list of 10,000 short names, 4 × 1", ALL, load("children", 4, 1, "--children", "10000")),
    Row("list-long", "recipes", "list of 2,000 names of 300 bytes, 4 × 1", ALL,
        load("children", 4, 1, "--children", "2000", "--name-bytes", "300")),
    # Curator's names have 55 bytes.
    Row("lock", "recipes", "handover of a lock with 1,000 waiters", (CPU, RATE),
        ("lock", "--connections", "1000", "--name-bytes", "55", "--size", "16")),
    Row("registry", "recipes", "change of a registry with 100 providers and 1,000 consumers",
        (CPU, Figure("time until all have it", "ms_per_op", "ms")),
        ("registry", "--connections", "1000", "--children", "100", "--name-bytes", "300")),
]

BYSTANDER_FIGURES = (Figure("longest get or set of others", "max_us", "µs"), Figure("the same before", "undisturbed_us", "µs"),
                     Figure("duration", "event_ms", "ms"))
BESIDE = [
    Row("beside-catch-up", "bystanders", "1,000 persistent watches catch up on 500 changes", BYSTANDER_FIGURES, floor=False),
    # Last, because the removal of its files delays flushes.
    Row("beside-list", "bystanders", "first list of {children:,} children", BYSTANDER_FIGURES, floor=False),
]

RECONNECT = [
    Row("reconnect", "reconnect", "{clients:,} clients with persistent watches reconnect beside 5,000 sets/s", (
        Figure("CPU in 10 s", "cpu_seconds", "s"),
        Figure("time until all are served", "seconds", "s"),
        Figure("connections given up", "given_up", ""),
    ), floor=False),
]

ZONE_FIGURES = (Figure("p50 of a write at a follower", "p50_us", "µs"), Figure("p50 of a new session there", "session_us", "µs"),
                Figure("stale reads at the leader", "stale_at_leader", "%"),
                Figure("stale reads at the other follower", "stale_at_follower", "%"))
ZONES = [Row(f"zones-{ms}{suffix}", "zones", f"{ms} ms between three servers, flushes of 1 ms{title}", ZONE_FIGURES, point=ms)
         for ms in (1, 60) for suffix, title in (("", ""), ("-early", ", earlyCommit"))]

REGION_ROUND_TRIP_MS = 70
AT_BOTH = (Figure("p50 at the leader", "leader_ms", "ms"), Figure("p50 at a follower", "follower_ms", "ms"))
REGIONS = [Row(f"regions-{name}", "regions", f"{REGION_ROUND_TRIP_MS} ms between three servers, {title}", figures, floor=False)
           for name, title, figures in [
               ("write", "set 1 KiB", AT_BOTH),
               ("sync", "sync", AT_BOTH),
               ("pipelined", "set 1 KiB at a follower, 16 × 32", (RATE,)),
               ("moved", "a session moves to a follower", (Figure("p50 until its first read is answered", "moved_ms", "ms"),)),
               # These come last, because they restart servers that were warmed up.
               ("failover", "leader killed", (Figure("pause in writes", "gap_ms", "ms"),)),
               ("rejoin", "a follower restarts", (Figure("time until it serves", "rejoin_ms", "ms"),)),
           ]]

TLS = [
    Row("tls-get", "tls", "TLS: get 1 KiB, 64 × 1", ALL, load("get")),
    Row("tls-set", "tls", "TLS: set 1 KiB, 64 × 1", ALL, load("set")),
    Row("tls-connect", "tls", "TLS: connect, create an ephemeral znode and close, 16 clients", ALL, load("ephemeral", 16), warmup_factor=5),
]

# The bounds of the time that a flush takes longer, ms.
VOLUME_DELAYS = ((2, 2), (10, 10), (10, 50))
VOLUME_LOADS = {"1k": ("1 KiB, 64 × 1", load("set")), "10k": ("10 kB, 16 × 32", load("set", 16, 32, "--size", "10000", "--znodes", "64")),
                "200k": ("200 kB, 60 × 1", load("set", 60, 1, "--size", "200000", "--znodes", "64"))}
VOLUMES = [Row(f"volume-{most}-{name}", "volumes", f"flush +{most if least == most else f'{least} to {most}'} ms: set {title}", ALL, args,
               floor=False, point=point)
           for point, (least, most) in enumerate(VOLUME_DELAYS) for name, (title, args) in VOLUME_LOADS.items()]

CLIENT_THREADS = 4
LOOP_TIME = Figure("event loop's time", "loop_us_per_op", "µs")
THREADS = [
    Row("threads-get", "threads", "four client threads: get 1 KiB, 64 × 1", ALL, load("get"), floor=False),
    Row("threads-set", "threads", "four client threads: set 1 KiB, 64 × 1", (*ALL, LOOP_TIME), load("set"), floor=False),
    Row("threads-set-deep", "threads", "four client threads: set 1 KiB, 16 × 32", (*ALL, P999, LOOP_TIME), load("set", 16, 32), floor=False),
]

ONE_FIGURES = (P50, P99, CPU, Figure("disk flush time", "flush_us", "µs"))
ONE = [
    Row("one-create", "one", "create 1 KiB, one at a time", ONE_FIGURES, load("create", 1), count=4000),
    Row("three-one-create", "one", "three servers: create 1 KiB, one at a time", ONE_FIGURES, load("create", 1), servers=3, count=4000),
]

BIG = [
    Row("list", "big", "getChildren with 100,000 children, 16 × 1", ALL, load("children", 16, 1, "--children", "100000")),
    Row("get-64k", "big", "get 64 KiB, 16 × 1", ALL, load("get", 16, 1, "--size", "65536")),
    Row("set-64k", "big", "set 64 KiB, 16 × 1", ALL, load("set", 16, 1, "--size", "65536"), count=10_000),
    Row("get-1m", "big", "get 1,000,000 bytes, 16 × 1", ALL,
        load("get", 16, 1, "--size", "1000000", "--znodes", "64")),
    Row("set-1m", "big", "set 1,000,000 bytes, 16 × 1", ALL,
        load("set", 16, 1, "--size", "1000000", "--znodes", "64"), count=1000),
]

WATCH_FIGURES = (
    Figure("CPU per event", "server_cpu_us_per_op", "µs"),
    Figure("time from the write to the last event", "last_event_ms", "ms"),
    Figure("event rate", "ops_per_second", "/s", True),
    Figure("CPU per watch registration (a get of 1 KiB)", "server_cpu_us_per_registration", "µs"),
)
WATCH = [
    Row("watch-1x1000", "watch", "one znode with {watchers:,} watchers", WATCH_FIGURES, watch(1000, 1, 20), timed=False),
    Row("watch-1000x1", "watch", "1,000 znodes with one watcher each", WATCH_FIGURES, watch(1, 1000, 20), timed=False),
    Row("watch-1000x100", "watch", "1,000 znodes with 100 watchers each", WATCH_FIGURES, watch(100, 1000, 3), timed=False),
    Row("watch-1x100000", "watch", "one znode with {watchers:,} watchers on {processes} server(s)", WATCH_FIGURES,
        watch(100_000, 1, 3), timed=False),
]

START = Figure("startup time from a snapshot", "start_seconds", "s")
WRITE_SNAPSHOT = Figure("time to write a snapshot under write load", "snapshot_seconds", "s")
CPU_PER_CREATE = Figure("CPU per create, 8 connections × 64", "server_cpu_us_per_op", "µs")
MEMORY = [
    Row("memory", "memory", "{znodes:,} znodes of 100 bytes", (
        Figure("resident memory per znode", "server_bytes_per_znode", "bytes"),
        Figure("live memory per znode (Apache: heap after a full GC)", "live_bytes_per_znode", "bytes"),
        Figure("resident memory per znode after a restart", "again_bytes_per_znode", "bytes"),
        CPU_PER_CREATE,
        RATE,
    ), floor=False),
    Row("start", "memory", "{znodes:,} znodes of 100 bytes", (
        START,
        WRITE_SNAPSHOT,
        Figure("snapshot size", "snapshot_bytes", "MB", scale=1e6),
    ), floor=False),
    Row("learner", "memory", "{znodes:,} znodes of 100 bytes, three servers", (
        Figure("time to sync an empty follower (SNAP)", "learner_seconds", "s"),
    ), floor=False),
]

TREE = [
    Row("tree", "tree", "{znodes:,} znodes modeled on a large installation", (
        Figure("memory overhead per znode (excluding name and data)", "over_bytes_per_znode", "bytes"),
        Figure("memory overhead per znode after a restart", "again_over_bytes_per_znode", "bytes"),
        START,
        WRITE_SNAPSHOT,
        CPU_PER_CREATE,
    ), floor=False),
]

SETS_PER_SECOND = 5000
PEAK = Figure("peak resident memory", "peak_bytes", "GB", scale=1e9)


def large_tree(group):
    """The rows of large.py, which takes the step from the end of a row's name."""
    tree = "{znodes:,} znodes of {size_bytes} bytes"
    sets = f"{SETS_PER_SECOND:,} sets/s"
    tail = (P999, P99, Figure("maximum latency", "max_us", "µs"))
    timed = (Figure("time", "seconds", "s"), Figure("time per znode", "us_per_znode", "µs"), PEAK)
    return [Row(f"{group}-{step}", group, title, figures, floor=False) for step, title, figures in [
        ("fill", f"{tree}, fill", (*timed, Figure("CPU per znode", CPU.key, "µs"),
                                   Figure("resident memory per znode", "server_bytes_per_znode", "bytes"),
                                   Figure("peak resident memory per znode", "peak_bytes_per_znode", "bytes"))),
        ("kill", f"{tree}, startup after a SIGKILL at the end of the fill", timed),
        ("snapshot", f"{tree}, snapshot without clients", (*timed, Figure("size", "snapshot_bytes", "MB", scale=1e6))),
        ("start", f"{tree}, startup from a snapshot alone", (
            *timed, Figure("resident memory per znode", "again_bytes_per_znode", "bytes"),
            Figure("live memory per znode", "live_bytes_per_znode", "bytes"))),
        ("empty", f"empty tree, {sets}", tail),
        ("latency", f"{tree}, {sets}", tail),
        ("latency-snapshot", f"{tree}, {sets} during a snapshot", (*tail, Figure("duration", "seconds", "s"), PEAK)),
        ("latency-purge", f"{tree}, {sets} while one snapshot is purged", (*tail, Figure("duration", "seconds", "s"))),
        ("multi", f"{tree}, multi of 10 sets, eight levels deep, 64 × 1", ALL),
        ("cycles", f"{tree}, sets", (Figure("snapshot bytes per log byte", "snapshot_bytes_per_log_byte", ""),
                                     Figure("log between two snapshots", "log_bytes_per_cycle", "MB", scale=1e6), PEAK)),
        ("follower", f"{tree}, sync of an empty follower (SNAP)", timed),
    ]]


IDLE = [
    Row("idle", "idle", "{sessions:,} idle sessions on {processes} server(s)", (
        Figure("resident memory per session", "resident_bytes_per_session", "bytes"),
        Figure("live memory per session (Apache: heap after a full GC)", "live_bytes_per_session", "bytes"),
        Figure("CPU per ping", "server_cpu_us_per_ping", "µs"),
        Figure("session creation rate", "opened_per_second", "/s", True),
    ), floor=False),
]

LATENCY_FIGURES = (
    Figure("achieved rate", "ops_per_second", "/s", True),
    P50, P99, P999,
    Figure("median p99 of seconds without a snapshot", "quiet_second_p99_us", "µs"),
    Figure("median p99 of seconds with a snapshot", "snapshot_second_p99_us", "µs"),
    Figure("maximum latency", "max_us", "µs"),
)
# Even the read workload has some sets, because only writes trigger a snapshot.
LATENCY = [
    Row(f"{group}-{word}", group, f"{title} 1 KiB at {{rate:,.0f}}/s, {{znodes:,}} znodes, {{snapshots}} snapshots",
        LATENCY_FIGURES, load(ops))
    for group in ["latency", "latency-low"]
    for word, title, ops in [("get", "99.5% get / 0.5% set,", "get=199,set=1"), ("set", "set", "set"),
                             ("mix", "70% get / 30% set,", "get=70,set=30")]
]
SET_SHARE = {"get": 0.005, "set": 1, "mix": 0.3}

# Idle clients of the followers during a failover.
BYSTANDERS = 100
LEADER_FIGURES = (Figure("pause in writes", "gap_ms", "ms"),
                  Figure(f"disconnected clients of {BYSTANDERS} on the followers", "disconnected", ""))
FAILOVER = [
    Row("leader-killed", "failover", "leader killed under load", LEADER_FIGURES, floor=False),
    Row("leader-stopped", "failover", "leader shut down under load", LEADER_FIGURES, floor=False),
    Row("leader-frozen", "failover", "leader frozen under load", LEADER_FIGURES, floor=False),
]

FLOOD = [
    Row("flood", "flood", "three servers: 12 connections × 16 write 512 KiB", (
        Figure("p50 of a small write on a follower, beside the flood", "beside_ms", "ms"),
        Figure("p50 of a small write on a follower, without the flood", "alone_ms", "ms"),
        Figure("throughput of the flood", "flood_mb_per_second", "MB/s", True),
    ), floor=False),
]

SLOW_FIGURES = (
    Figure("p99 of other clients, baseline", "p99_without_us", "µs"),
    Figure("p99 of other clients, with the slow client", "p99_us", "µs"),
    Figure("throughput of other clients, baseline", "rate_without", "/s", True),
    Figure("throughput of other clients, with the slow client", "ops_per_second", "/s", True),
    Figure("server memory growth", "grown_bytes", "MB", scale=1e6),
)
DISK_FIGURES = (
    Figure("p99 of reads, baseline", "p99_us_before", "µs"),
    Figure("p99 of reads, during the fault", "p99_us_during", "µs"),
    Figure("throughput of reads, baseline", "rate_before", "/s", True),
    Figure("throughput of reads, during the fault", "rate_during", "/s", True),
    Figure("lowest read throughput in any second of the fault", "least_rate_during", "/s", True),
    Figure("slowest read", "get_max_ms", "ms"),
    Figure("slowest write", "write_max_ms", "ms"),
    Figure("server memory growth", "grown_bytes_during", "MB", scale=1e6),
)
STUCK = "the disk hangs for {trouble_seconds:g} s, under get 64 × 1 and {writes_per_second} writes/s from {writers:,} clients"
PHASES = [("before", "baseline"), ("during", "while paused"), ("after", "after it resumes")]
ROBUST = [
    Row("never-reads", "robust", "one client never reads its responses, under get 64 × 1", SLOW_FIGURES, ("slow",), floor=False),
    Row("reads-slowly", "robust", "one client reads only 10 KiB/s, under get 64 × 1", SLOW_FIGURES,
        ("slow", "--read-rate", "10240"), floor=False),
    Row("follower-stopped", "robust", "one follower is paused (SIGSTOP), under set 1 KiB, 64 × 1 on the other two servers", tuple(
        Figure(f"{title}, {what}", f"{key}_{phase}", unit, key == "rate", scale)
        for key, title, unit, scale in [("rate", "throughput", "/s", 1), ("leader_bytes", "leader memory", "MB", 1e6)]
        for phase, what in PHASES), floor=False),
    Row("disk-slow", "robust", "every log flush takes 100 ms longer, under get 64 × 1 and {writes_per_second} writes/s",
        DISK_FIGURES, floor=False),
    Row("disk-stuck", "robust", STUCK, DISK_FIGURES, floor=False),
    Row("disk-stuck-many", "robust", STUCK, DISK_FIGURES, floor=False),
    Row("follower-disk-slow", "robust",
        "every log flush on one follower takes 100 ms longer, under set 1 KiB, 64 × 1 on the other two servers", tuple(
            Figure(f"{title}, {what}", f"{key}_{phase}", unit, key == "rate", scale)
            for key, title, unit, scale in [("rate", "throughput", "/s", 1), ("p99_us", "p99", "µs", 1),
                                            ("peak_bytes", "peak leader memory", "MB", 1e6),
                                            ("follower_bytes", "final memory of the slow follower", "MB", 1e6)]
            for phase, what in [("before", "baseline"), ("during", "during the fault"), ("after", "after the fault")]),
        floor=False),
]

BACKUP_FIGURES = (
    Figure("p99 without a backup", "p99_without_us", "µs"),
    Figure("p99 during the backup", "p99_us", "µs"),
    Figure("p99 relative to no backup", "p99_percent", "%"),
    Figure("p99 relative to no backup, median over the intervals", "turn_percent", "%"),
)
BACKUP_LOAD = load("get=70,set=30", 48, 1, "--rate", "4000", "--filled")
BACKUP = [
    Row("backup-snapshot", "backup", "a backup of {znodes:,} znodes, under 70% get / 30% set at 4,000/s",
        BACKUP_FIGURES, BACKUP_LOAD, floor=False),
    Row("backup-log", "backup", "a continuous backup of the log, under 70% get / 30% set at 4,000/s",
        BACKUP_FIGURES, BACKUP_LOAD, floor=False),
    Row("backup-none", "backup", "no backup (noise between two identical servers)", BACKUP_FIGURES, BACKUP_LOAD, floor=False),
    Row("backup-tools", "backup", "{znodes:,} znodes of 100 bytes", tuple(Figure(title, f"{key}_seconds", "s") for key, title in [
        ("cp", "cp of the snapshot, then sync"), ("backup", "zkd backup"), ("restore", "zkd restore"), ("export", "zkd export"),
        ("export_files", "zkd export from the data directory"), ("import", "zkd import")]), floor=False),
]

INTERFACE_FIGURES = (
    Figure("time", "seconds", "s"),
    Figure("tool's CPU", "tool_cpu_seconds", "s"),
    Figure("server's CPU", "server_cpu_seconds", "s"),
    Figure("longest pause", "pause_ms", "ms"),
    Figure("server's peak memory", "peak_bytes", "MiB", scale=1 << 20),
)


def interface(name: str, title: str, is_in_apache: bool = False, is_offline: bool = False) -> Row:
    return Row(name, "interfaces", title, INTERFACE_FIGURES, floor=False, is_in_apache=is_in_apache, is_offline=is_offline)


INTERFACES = [
    interface("shell-ls", "shell: `ls`", is_in_apache=True),
    interface("shell-ls-r", "shell: `ls -R`", is_in_apache=True),
    interface("shell-set-acl", "shell: `setAcl -R`", is_in_apache=True),
    interface("shell-deleteall", "shell: `deleteall`", is_in_apache=True),
    interface("import", "`zkd import`"),
    interface("export", "`zkd export`"),
    interface("zkd-backup", "`zkd backup`"),
    interface("list-sessions", "`zkd session list`"),
    interface("list-watches", "`wchp`", is_in_apache=True),
    interface("console-children", "console: filter children"),
    interface("console-search", "console: search"),
    interface("console-delete", "console: count and delete"),
    interface("export-files", "`zkd export` from files", is_offline=True),
    interface("zkd-restore", "`zkd restore`", is_offline=True),
    interface("zkd-snapshot", "`zkd snapshot`", is_offline=True),
    interface("zkd-log", "`zkd log`", is_offline=True),
    interface("log-toolkit", "zkTxnLogToolkit.sh", is_in_apache=True, is_offline=True),
    interface("snapshot-toolkit", "zkSnapShotToolkit.sh", is_in_apache=True, is_offline=True),
    interface("snapshot-summary", "zkSnapshotRecursiveSummaryToolkit.sh", is_in_apache=True, is_offline=True),
    interface("snapshot-comparer", "zkSnapshotComparer.sh", is_in_apache=True, is_offline=True),
]

PER_CONNECTION = Figure("memory per connection", "bytes_per_item", "bytes")
PER_ZNODE = Figure("memory per znode", "server_bytes_per_znode", "bytes")
GET_CPU, SET_CPU = Figure("CPU per get", "get_cpu_us", "µs"), Figure("CPU per set", "set_cpu_us", "µs")
CREATE_CPU = Figure("CPU per create", "create_cpu_us", "µs")


def points(axis, word, values, figures, large=()):
    """Rows of one table about scaling. The values in `large` belong to the group scaling-large."""
    return [Row(f"{word}-{value}", "scaling-large" if value in large else "scaling", f"{axis}: {value:,}", figures,
                axis=axis, point=value, floor=False) for value in values]


SCALING = [
    *points("connections", "connections", [1, 10, 100, 1000, 10_000], (GET_CPU, SET_CPU, PER_CONNECTION)),
    *points("requests in flight on each of 16 connections", "depth", [1, 2, 4, 8, 16, 32, 64, 128, 256], (GET_CPU, SET_CPU)),
    *points("znodes of 100 bytes", "tree", [1000, 10_000, 100_000, 1_000_000, 10_000_000],
            (GET_CPU, SET_CPU, CREATE_CPU, PER_ZNODE), large=[10_000_000]),
    *points("children per parent, in a tree of --znodes znodes of 100 bytes", "siblings", [10, 100, 1000, 10_000, 100_000, 1_000_000],
            (GET_CPU, SET_CPU, CREATE_CPU, PER_ZNODE)),
    *points("watches, across 100 connections", "watches", [0, 1000, 10_000, 100_000, 1_000_000, 10_000_000],
            (Figure("CPU per set of an unwatched znode", "set_cpu_us", "µs"),
             Figure("CPU per registration", "server_cpu_us_per_registration", "µs"),
             Figure("CPU per event", "server_cpu_us_per_op", "µs"),
             Figure("memory per watch", "server_bytes_per_watch", "bytes")), large=[10_000_000]),
    *points("sessions without a connection", "sessions", [10_000, 100_000],
            (GET_CPU, SET_CPU, Figure("CPU per new session", "session_cpu_us", "µs"),
             Figure("memory per session", "bytes_per_item", "bytes"))),
    *points("ACL entries (only the last one matches)", "acl", [1, 10, 100, 1000], (GET_CPU, SET_CPU)),
    *points("bytes of data", "size", [0, 100, 1024, 10_240, 102_400, 1_000_000],
            (GET_CPU, SET_CPU, CREATE_CPU, PER_ZNODE)),
    *points("servers", "servers", [1, 3, 5, 7],
            (GET_CPU, SET_CPU, Figure("CPU per operation at 70% get / 30% set", "mix_cpu_us", "µs"),
             Figure("memory per znode, all servers", "server_bytes_per_znode", "bytes"))),
]

ROWS = [*STANDALONE, *OPERATIONS, *RECIPES, *THREE, *ONE, *ZONES, *REGIONS, *TLS, *VOLUMES, *THREADS, *BIG, *BESIDE, *RECONNECT, *WATCH,
        *MEMORY, *TREE, *IDLE, *LATENCY, *FAILOVER, *FLOOD, *large_tree("large"), *large_tree("huge"), *ROBUST, *BACKUP, *INTERFACES,
        *SCALING]
BY_NAME = {row.name: row for row in ROWS}
GROUPS = list(dict.fromkeys(row.group for row in ROWS))
assert len(BY_NAME) == len(ROWS), "row names must be unique"
