"""Runs systems that are built on ZooKeeper on three zkd servers, and again on three Apache 3.9 servers.

    scripts/test-applications                    all systems, one after the other
    scripts/test-applications --list             the systems, and what each does
    scripts/test-applications kafka --zkd PATH   some systems, with this binary instead of a new one
    scripts/test-applications kafka --servers apache39

Each system does its real work while the ZooKeeper leader is killed three times and every member restarts. Nothing
that was acknowledged may be lost. At the end a table shows the times, the disconnections and the memory on both
kinds of servers.

Needs Debian and root: it installs what is missing from package registries, and runs each system in a network
namespace of its own. The logs of a run that fails are kept. tests/system/applications/__init__.py tells how to add a system.
"""

import argparse
import json
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from applications.clickhouse import ClickHouse
from applications.confined import Confined
from applications.curator import Curator
from applications.flink import Flink
from applications.hbase import HBase
from applications.hdfs import Hdfs
from applications.helix import Helix
from applications.kafka import Kafka, KafkaWithManyPartitions
from applications.patroni import Patroni
from applications.prometheus import Prometheus
from applications.pulsar import Pulsar
from applications.run import Application, format_figure
from applications.single_run import single_run
from applications.solr import Solr
from applications.spark import Spark
from applications.spring import Spring

APPLICATIONS: tuple[type[Application], ...] = (
    Kafka, KafkaWithManyPartitions, Solr, Curator, HBase, Hdfs, Flink, Helix, Spark, ClickHouse, Patroni, Prometheus, Spring,
    Pulsar, Confined)

ROOT = Path(__file__).resolve().parents[3]
# {what --servers takes: title in the table}
KINDS = {"zkd": "zkd", "apache39": "Apache 3.9"}
RUN_SECONDS_MAX = 3600
GRACE_SECONDS = 60
# Runs a command in a new network namespace, in which only the loopback interface works.
OWN_NETWORK = ("unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")


def main() -> int:
    parser = argparse.ArgumentParser(prog="test-applications", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("systems", nargs="*", metavar="SYSTEM", help="only these; --list shows their names")
    parser.add_argument("--list", action="store_true", help="show the systems and run nothing")
    parser.add_argument("--zkd", type=Path, metavar="PATH", help="the binary to test (default: a new one by scripts/build-static)")
    parser.add_argument("--servers", default=",".join(KINDS), metavar="KIND,KIND",
                        help="on which ZooKeeper servers, in this order (default: %(default)s)")
    # How this program starts itself for one system on one kind of servers.
    parser.add_argument("--single-run", type=Path, metavar="DIRECTORY", help=argparse.SUPPRESS)
    options = parser.parse_args()
    known = {one.name: one for one in APPLICATIONS}
    if options.single_run:
        return single_run(known[options.systems[0]](), options.servers, options.zkd, options.single_run)
    if options.list:
        for one in APPLICATIONS:
            print(f"{one.name:<12}{one.about}")
        return 0
    kinds = options.servers.split(",")
    for what, names, choice in (("system", options.systems, known), ("kind of server", kinds, KINDS)):
        if unknown := set(names) - set(choice):
            parser.error(f"there is no {what} {', '.join(sorted(unknown))}; choose from {', '.join(choice)}")

    subprocess.run([ROOT / "scripts" / "install-test-deps"], check=True)
    zkd = options.zkd.resolve() if options.zkd else build()
    kept = Path(tempfile.mkdtemp(prefix="zkd-applications-"))
    failed = []
    tables = []
    runs = 0
    for name in options.systems or known:
        print(f"== {name}: {known[name].about}", flush=True)
        known[name]().install()
        measured = {}
        for kind in (kind for kind in kinds if kind == "zkd" or not known[name].needs_zkd):
            runs += 1
            print(f"  on {KINDS[kind]}", flush=True)
            directory = kept / f"{name}-{kind}"
            directory.mkdir()
            if run(name, kind, zkd, directory):
                measured[kind] = json.loads((directory / "measured.json").read_text())
                shutil.rmtree(directory)
            else:
                failed.append(f"{name} on {KINDS[kind]}")
                print(f"  FAILED; its logs are in {directory}", flush=True)
        tables.append(table(name, measured))
    print("\n".join(tables))
    if not failed:
        kept.rmdir()
    print(f"{runs - len(failed)} passed, {len(failed)} failed" + (f": {'; '.join(failed)}" if failed else ""))
    return 1 if failed else 0


def build() -> Path:
    built = subprocess.run([ROOT / "scripts" / "build-static"], stdout=subprocess.PIPE, text=True, check=True)
    return Path(built.stdout.strip())


def run(name: str, kind: str, zkd: Path, directory: Path) -> bool:
    """Runs one system on one kind of servers in a process and a network namespace of its own; returns whether everything went well."""
    began = time.monotonic()
    arguments = [name, "--servers", kind, "--zkd", str(zkd), "--single-run", str(directory)]
    process = subprocess.Popen([*OWN_NETWORK, sys.executable, __file__, *arguments], stdin=subprocess.DEVNULL)
    try:
        return process.wait(RUN_SECONDS_MAX) == 0
    except (subprocess.TimeoutExpired, KeyboardInterrupt) as reason:
        # After SIGINT it still stops everything that it has started.
        process.send_signal(signal.SIGINT)
        process.wait(GRACE_SECONDS)
        if isinstance(reason, KeyboardInterrupt):
            raise
        print(f"  not finished after {time.monotonic() - began:.0f} s", flush=True)
        return False


def table(name: str, measured: dict[str, dict[str, float]]) -> str:
    """What was measured, in Markdown, with a column for each kind of server."""
    rows = dict.fromkeys(what for values in measured.values() for what in values)
    lines = [f"\n| {name} | " + " | ".join(KINDS[kind] for kind in measured) + " |", "| --- |" + " ---: |" * len(measured)]
    for what in rows:
        values = (format_figure(values[what], 1) if what in values else "" for values in measured.values())
        lines.append(f"| {what} | " + " | ".join(values) + " |")
    return "\n".join(lines)


if __name__ == "__main__":
    sys.exit(main())
