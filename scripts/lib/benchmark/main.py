"""The command line of scripts/bench. Measures one group of rows after the other, and prints the tables."""

import argparse
import itertools
import os
import shlex
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from . import (backups, bystanders, conditions, deployed, failover, fills, flood, idle, interfaces, large, latency, loads, publish,
               published, reconnect, regions, robust, rows, scaling, servers, table, tls, watches, zones)
from .bench import LARGE_HEAP, Bench, raise_descriptors
from .conditions import ROOT
from .record import Record, progress

# Open files that a process may need: one for each of 100,000 watchers, and some more.
DESCRIPTORS = 110_000
# Open files of a server or generator other than connections.
DESCRIPTORS_SPARE = 500

MEASURES = {
    "standalone": loads.measure, "operations": loads.measure, "three": loads.measure, "one": loads.measure,
    "big": loads.measure, "watch": watches.measure, "memory": fills.measure, "tree": fills.measure, "idle": idle.measure,
    "latency": latency.measure, "latency-low": latency.measure, "failover": failover.measure, "robust": robust.measure,
    "tls": tls.measure, "flood": flood.measure, "large": large.measure, "huge": large.measure_huge,
    "recipes": loads.measure, "zones": zones.measure, "bystanders": bystanders.measure, "reconnect": reconnect.measure,
    "volumes": deployed.volumes, "threads": deployed.threads, "regions": regions.measure,
    "backup": backups.measure, "interfaces": interfaces.measure, "scaling": scaling.measure, "scaling-large": scaling.measure,
}
# Groups that only run if --only names them.
ONLY_IF_NAMED = ("huge", "scaling", "scaling-large")
# Groups that use the same servers, so that each JVM is warmed up only once.
SHARE_SERVERS = ("standalone", "operations", "recipes", "three", "one")
# {option: (its default, with --publish, with --quick)}
DEFAULTS = {
    "rounds": (3, 3, 1), "seconds": (loads.SECONDS, 2, 0.5), "warmup": (8, 12, 0.5), "failovers": (20, 3, 1),
    "znodes": (1_000_000, 1_000_000, 50_000), "large_znodes": (5_000_000, 5_000_000, 50_000),
    "huge_znodes": (20_000_000, 20_000_000, 50_000), "sessions": (50_000, 10_000, 2000), "watchers": (100_000, 100_000, 2000),
    "interface_znodes": (300_000, 300_000, 5000), "java_options": ("-Xmx1000m", LARGE_HEAP, "-Xmx1000m"),
}


def main(doc):
    options = parse_options(doc)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    record, files, failed = Record(), options.table, False
    if options.table is None:
        record = Record(publish.new_raw_file(options.results, not options.only) if options.publish else options.raw)
        failed = measure_all(options, record)
    if options.publish and not files:
        record, files = Record(), publish.raw_files(options.results)
    for path in files or ():
        record.read(path)
    if not record.rows:
        sys.exit("there are no results")
    text = table.markdown(record)
    print(text)
    if options.out:
        Path(options.out).write_text(text, encoding="utf-8")
    if options.short:
        publish.write_measured(record, Path(options.short))
    if options.publish:
        # The figures of a quick run must not get into the documentation.
        failed |= not publish.write_all(record, options.results if options.quick else ROOT)
    return 1 if failed else 0


def measure_all(options, record):
    """Measures the chosen rows. If a group fails, continues with the next; returns whether any failed."""
    options.descriptors = raise_descriptors(DESCRIPTORS)
    allowed = options.descriptors - DESCRIPTORS_SPARE
    options.per_process = min(options.per_process or allowed, allowed)
    wanted = wanted_rows(options)
    record.begin(conditions.of_run(options))
    directory = tempfile.mkdtemp(prefix="zkd-bench-", dir=options.dir)
    bench = Bench(options, record, directory)
    try:
        for group, some in itertools.groupby(wanted, lambda row: "loads" if row.group in SHARE_SERVERS else row.group):
            progress(f"== {group}, after {time.monotonic() - record.began:.0f} s")
            of_group = list(some)
            with bench.attempt(f"group {group}"):
                MEASURES[of_group[0].group](bench, of_group)
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    if bench.failures:
        progress("failed:", "; ".join(bench.failures))
    return bool(bench.failures)


def parse_options(doc):
    parser = argparse.ArgumentParser(description=doc, formatter_class=argparse.RawDescriptionHelpFormatter)
    default = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "release-lto" / "zkd"
    parser.add_argument("--publish", action="store_true",
                        help=f"measure the published rows, and write them into {publish.PAGE}, {publish.README} and {publish.CHART}")
    parser.add_argument("--results", metavar="DIRECTORY",
                        help="where --publish keeps its raw files (default target/bench/published, quick target/bench/quick)")
    parser.add_argument("--zkd", default=str(default), metavar="PATH", help="an optimised build of zkd (default %(default)s)")
    parser.add_argument("--baseline", metavar="PATH", help="another build of zkd, such as an earlier release, as a further column")
    parser.add_argument("--bench", metavar="COMMAND", help="the load generator (default: `bench` of that build)")
    parser.add_argument("--apache", default="3.9.6", metavar="VERSIONS",
                        help=f"comma-separated Apache versions ({', '.join(servers.APACHE)}), or none (default %(default)s)")
    parser.add_argument("--java-options", help=f"JVM options for Apache (default -Xmx1000m, as in zkServer.sh; publish {LARGE_HEAP})")
    parser.add_argument("--floor", action="store_true",
                        help="also measure a stub server that returns canned responses on one thread")
    parser.add_argument("--only", metavar="NAMES", help="comma-separated rows or groups; the groups are "
                        + ", ".join(rows.GROUPS))
    parser.add_argument("--rounds", type=int, help="number of runs per server (default 3, quick 1)")
    parser.add_argument("--seconds", type=float, help="duration of each measurement, in seconds (default 8, publish 2, quick 0.5)")
    parser.add_argument("--warmup", type=float, help="warm-up of a JVM, in seconds (default 8, publish 12, quick 0.5)")
    parser.add_argument("--znodes", type=int, help="number of znodes in filled trees (default 1000000, in the group large 5000000, "
                        "in the group huge 20000000, in the group interfaces 300000; quick 50000 or fewer)")
    parser.add_argument("--size", type=positive, default=100, help="groups large and huge: bytes in a znode (default %(default)s)")
    parser.add_argument("--sessions", type=positive, help="number of idle sessions (default 50000, publish 10000, quick 2000)")
    parser.add_argument("--watchers", type=positive, help="maximum watchers on one znode (default 100000, quick 2000)")
    parser.add_argument("--per-process", type=positive,
                        help="maximum connections per process (default: as many as the open file limit allows)")
    parser.add_argument("--failovers", type=int,
                        help="number of failovers per row and kind of server (default 20, publish 3, quick 1)")
    parser.add_argument("--share", type=float, default=0.7,
                        help="latency rows: the rate as a fraction of the maximum throughput (default %(default)s)")
    parser.add_argument("--quick", action="store_true", help="only check that each row works; the figures mean little")
    parser.add_argument("--ports", type=ports, default="15000-31999", help="ports for servers (default %(default)s)")
    parser.add_argument("--dir", help="directory for the servers' data (default: the temporary directory)")
    parser.add_argument("--raw", metavar="FILE", help="write every report to this file, as JSON lines")
    parser.add_argument("--table", nargs="*", metavar="FILE",
                        help="measure nothing; print the table of these --raw files (with --publish, by default those in --results)")
    parser.add_argument("--out", metavar="FILE", help="also write the table to this file")
    parser.add_argument("--short", metavar="FILE", help="write the measured tables of --publish between their markers in this Markdown file")
    parser.add_argument("--list", action="store_true", help="measure nothing; show the rows of each group")
    options = parser.parse_args()
    if options.list:
        list_rows()
        sys.exit()
    options.large_znodes = options.huge_znodes = options.interface_znodes = options.znodes
    for name, defaults in DEFAULTS.items():
        if getattr(options, name) is None:
            setattr(options, name, defaults[2 if options.quick else 1 if options.publish else 0])
    options.floor |= options.publish
    options.results = Path(options.results or ROOT / "target" / "bench" / ("quick" if options.quick else "published"))
    options.apache = [] if options.apache == "none" else options.apache.split(",")
    unknown = set(options.apache) - set(servers.APACHE)
    if unknown:
        parser.error(f"expected {', '.join(servers.APACHE)} or none; got {', '.join(unknown)}")
    unknown = set(options.only.split(",") if options.only else ()) - set(rows.GROUPS) - set(rows.BY_NAME)
    if unknown:
        parser.error(f"unknown rows or groups: {', '.join(unknown)}; --list shows the names")
    options.zkd = str(Path(options.zkd).resolve())
    if options.table is None and not Path(options.zkd).exists():
        parser.error(f"{options.zkd} does not exist; run `cargo build --profile release-lto`, or pass another binary with --zkd")
    options.baseline = options.baseline and str(Path(options.baseline).resolve())
    options.java_options = shlex.split(options.java_options)
    options.bench = shlex.split(options.bench) if options.bench else [options.zkd, "bench"]
    if options.publish:
        check_publish(parser, options)
    return options


def check_publish(parser, options):
    """Finds before a long run what would make its results useless."""
    if missing := publish.missing_markers():
        parser.error("; ".join(missing))
    if options.table is not None:
        return
    if options.raw or published.APACHE_VERSION not in options.apache:
        parser.error(f"--publish needs Apache {published.APACHE_VERSION}, and takes --results instead of --raw")
    if not wanted_rows(options):
        parser.error("--only names none of the published rows")
    if not options.quick and (source := conditions.source_newer_than(options.zkd)):
        parser.error(f"{source} is newer than {options.zkd}, so the table might name the wrong commit; "
                     "build again, or touch the binary if it is up to date")


def positive(text):
    value = int(text)
    if value < 1:
        raise argparse.ArgumentTypeError(f"{value} is not a positive number")
    return value


def ports(text):
    first, last = map(int, text.split("-"))
    return range(first, last + 1)


def list_rows():
    for group in rows.GROUPS:
        print(f"{group:15}", " ".join(row.name for row in rows.ROWS if row.group == group))


def wanted_rows(options):
    offered = [row for row in rows.ROWS if row.name in published.ROWS or not options.publish]
    if not options.only:
        return [row for row in offered if row.group not in ONLY_IF_NAMED]
    words = options.only.split(",")
    return [row for row in offered if row.group in words or row.name in words]
