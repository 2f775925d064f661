"""Does any real client library fare worse with zkd than with Apache ZooKeeper?

    scripts/install-test-deps --all-clients
    tests/system/run clients/matrix.py --zkd target/release/zkd [--quick] [--rows kazoo c] [--columns tls rate]
    tests/system/run clients/matrix.py --zkd target/release/zkd --apache

Runs one scenario with each library (the rows) under each condition (the columns), and prints the results as tables. A
cell fails if the client crashes, hangs, goes stale, or loses a connection or a session that it would keep with Apache.

Needs root, for network namespaces. Takes about ten minutes, or 90 seconds with --quick.
"""
import argparse
import os
import resource
import shutil
import sys
import tempfile
import time
from pathlib import Path

from clients.matrix_parts.cluster import Cluster
from clients.matrix_parts.columns import COLUMNS, TABLES, Column
from clients.matrix_parts.libraries import LIBRARIES, Library
from clients.matrix_parts.trial import Trial
from support.named_hosts import enter_network
from support.timing import expect_in_time, run_with_time_limits

QUICK_ROWS = ("java-3.4", "java-3.10", "curator", "kazoo-2.8", "kazoo", "c")
QUICK_COLUMNS = ("rate", "tls-election", "own-data", "others-data", "others-watch-memory")
FAILED = "FAILED"


def judge(trial: Trial, column: Column, library: Library) -> str:
    """Returns the text of a cell, and prints why it has not passed."""
    if library in trial.failures:
        print("%s %s, %s: %s" % (FAILED, column.name, library.name, trial.failures[library]))
        return FAILED
    app = trial.applications[library]
    expect_in_time(not app.stalls, "%s, %s: %s" % (column.name, library.name, ", ".join(app.stalls)))
    return "STALLS" if app.stalls else "new session" if app.has_new_session else "ok"


def run_column(column: Column, rows: list[Library], zkd: str, is_apache: bool) -> dict[Library, str]:
    libraries = [library for library in rows if column.suits(library)]
    if not libraries:
        return {}
    began = time.monotonic()
    directory = Path(tempfile.mkdtemp(prefix="zk-matrix-"))
    trial = Trial(Cluster(zkd, directory, column.servers, column.has_tls, column.settings, is_apache))
    trial.run(libraries, column.disturb)
    cells = {library: judge(trial, column, library) for library in libraries}
    for unneeded in list(directory.glob("installed/*/data")) if trial.failures else [directory]:
        shutil.rmtree(unneeded)
    logs = "; the logs are %s/*/log and %s/installed/*/server.log" % (directory, directory) if trial.failures else ""
    print("%s: %d clients, %.0f s%s" % (column.name, len(cells), time.monotonic() - began, logs), flush=True)
    return cells


def print_tables(rows: list[Library], results: dict[Column, dict[Library, str]]) -> None:
    for title, table in TABLES.items():
        if columns := [column for column in table if column in results]:
            lines = [["Client", *(column.title for column in columns)], ["---"] * (len(columns) + 1)]
            lines += [[row.title, *(results[column].get(row, "n/a") for column in columns)] for row in rows]
            print("\n### %s\n\n%s" % (title, "\n".join("| %s |" % " | ".join(line) for line in lines)))


def main() -> int:
    row_names, column_names = [row.name for row in LIBRARIES], [column.name for column in COLUMNS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    action = parser.add_mutually_exclusive_group(required=True)
    action.add_argument("--zkd", metavar="PATH", help="the zkd binary to test")
    action.add_argument("--install", action="store_true", help="only install the libraries, which needs a network")
    parser.add_argument("--quick", action="store_true", help="only the rows and columns that scripts/test-peers runs")
    parser.add_argument("--rows", nargs="+", choices=row_names, metavar="ROW", help="only some of: %(choices)s")
    parser.add_argument("--columns", nargs="+", choices=column_names, metavar="COLUMN", help="only some of: %(choices)s")
    parser.add_argument("--apache", action="store_true", help="test Apache ZooKeeper 3.9 instead, in the columns that apply to it")
    args = parser.parse_args()
    rows = [row for row in LIBRARIES if row.name in (args.rows or (QUICK_ROWS if args.quick else row_names))]
    columns = [column for column in COLUMNS if column.name in (args.columns or (QUICK_COLUMNS if args.quick else column_names))
               and (column.runs_on_apache or not args.apache)]
    if args.install:
        for row in rows:
            row.build.install()
        return 0
    if not any(column.suits(row) for column in columns for row in rows):
        parser.error("none of these cells applies")
    if missing := [row.name for row in rows if not row.build.is_installed]:
        parser.error("the drivers for %s are missing or out of date: run scripts/install-test-deps --all-clients" % ", ".join(missing))

    enter_network(max(column.servers for column in columns))
    # A core dump of ClickHouse has gigabytes.
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    results = {column: run_column(column, rows, os.path.abspath(args.zkd), args.apache) for column in columns}
    print_tables(rows, results)
    cells = [cell for column in results.values() for cell in column.values()]
    print("\n%d cells, %d failed" % (len(cells), cells.count(FAILED)))
    return 1 if FAILED in cells else 0


if __name__ == "__main__":
    sys.exit(run_with_time_limits(main))
