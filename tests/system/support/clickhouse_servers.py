"""Runs ClickHouse: Debian's old server, which replicates tables, and the newest release, which has no server.

    with ClickHouseServer(ports_of_zookeeper) as server: server.query("SELECT 1")
    with NewestClickHouse(ports_of_zookeeper) as clickhouse: clickhouse.query("SELECT 1")

The newest release is the Python package chdb-core. It has ClickHouse's client for ZooKeeper and the table engines, but other
servers cannot fetch parts from it. So it cannot replicate tables.
"""
import json
import os
import shutil
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request

from support.ports import reserve_port
from support.waiting import wait_until

CACHE = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
SERVER = os.path.join(CACHE, "zkd-tests", "clickhouse", "usr", "sbin", "clickhouse-server")
QUERY_SECONDS = 120
STOP_SECONDS = 60
SESSION_TIMEOUT_MS = 6000

USERS = """<yandex>
<profiles><default/></profiles><quotas><default/></quotas>
<users><default><password/><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota></default></users>
</yandex>"""
# By default, a server looks once a minute whether a table has lost its session. Without merges, the names of the parts tell which
# rows are registered in ZooKeeper.
CONFIG = """<yandex>
<logger><level>information</level><log>%(work)s/log</log><errorlog>%(work)s/errors</errorlog></logger>
<listen_host>127.0.0.1</listen_host><http_port>%(http)d</http_port><tcp_port>%(tcp)d</tcp_port>
<interserver_http_host>127.0.0.1</interserver_http_host><interserver_http_port>%(interserver)d</interserver_http_port>
<path>%(work)s/data/</path><tmp_path>%(work)s/tmp/</tmp_path><format_schema_path>%(work)s/schemas/</format_schema_path>
<users_config>%(work)s/users.xml</users_config><default_profile>default</default_profile>
<default_database>default</default_database><mark_cache_size>5000000</mark_cache_size>
<merge_tree>
<zookeeper_session_expiration_check_period>1</zookeeper_session_expiration_check_period>
<max_bytes_to_merge_at_max_space_in_pool>1</max_bytes_to_merge_at_max_space_in_pool>
<max_bytes_to_merge_at_min_space_in_pool>1</max_bytes_to_merge_at_min_space_in_pool>
<parts_to_delay_insert>100000</parts_to_delay_insert><parts_to_throw_insert>100000</parts_to_throw_insert>
<replicated_deduplication_window>100000</replicated_deduplication_window>
</merge_tree>
%(zookeeper)s
</yandex>"""


def zookeeper_section(ports, enabled=()):
    nodes = "".join("<node><host>127.0.0.1</host><port>%d</port></node>" % port for port in ports)
    nodes += "".join("<%s>true</%s>" % (name, name) for name in enabled)
    return "<zookeeper>%s<session_timeout_ms>%d</session_timeout_ms></zookeeper>" % (nodes, SESSION_TIMEOUT_MS)


class QueryFailed(Exception):
    """ClickHouse has refused a query, or did not answer."""


class ClickHouseServer:
    """Debian's server, of 2018. It knows nothing of ClickHouse Keeper."""

    def __init__(self, zookeeper_ports):
        self.work = tempfile.mkdtemp(prefix="clickhouse-")
        self.port = reserve_port()
        for name in ("data", "tmp", "schemas"):
            os.mkdir(os.path.join(self.work, name))
        settings = {"work": self.work, "http": self.port, "tcp": reserve_port(), "interserver": reserve_port(),
                    "zookeeper": zookeeper_section(zookeeper_ports)}
        for name, text in (("config.xml", CONFIG % settings), ("users.xml", USERS)):
            with open(os.path.join(self.work, name), "w") as f:
                f.write(text)
        with open(os.path.join(self.work, "output"), "wb") as output:
            self.process = subprocess.Popen([SERVER, "--config-file=%s/config.xml" % self.work], cwd=self.work,
                                            stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def query(self, text):
        """The rows of the answer, each a tuple of texts."""
        request = urllib.request.Request("http://127.0.0.1:%d/" % self.port, text.encode())
        try:
            with urllib.request.urlopen(request, timeout=QUERY_SECONDS) as answer:
                return [tuple(line.split("\t")) for line in answer.read().decode().splitlines()]
        except urllib.error.HTTPError as error:
            raise QueryFailed(error.read().decode(errors="replace")) from None
        except OSError as error:
            raise QueryFailed(str(error)) from None

    def registered_rows(self, table, replica):
        """This old server shows a part for some minutes although its connection was lost before it could register it."""
        return self.query("SELECT * FROM %s WHERE _part IN (SELECT name FROM system.zookeeper "
                          "WHERE path = '/clickhouse/%s/replicas/%s/parts')" % (table, table, replica))

    def is_ready(self):
        assert self.process.poll() is None, "clickhouse-server has ended with exit code %s" % self.process.returncode
        try:
            return self.query("SELECT 1") == [("1",)]
        except QueryFailed:
            return False

    def __enter__(self):
        wait_until(self.is_ready, "clickhouse-server does not answer; see %s" % self.work)
        return self

    def __exit__(self, kind, *_):
        self.process.terminate()
        try:
            self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        if kind is None:
            shutil.rmtree(self.work, ignore_errors=True)
        else:
            print("the files of clickhouse-server are in %s" % self.work)


# Reads queries from stdin and answers on stdout, each in a line of JSON. All that ClickHouse prints goes to stderr.
PROGRAM = """
import json, os, sys
answers = os.fdopen(os.dup(1), "w")
os.dup2(2, 1)
from chdb.session import Session
session = Session(sys.argv[1])
for line in sys.stdin:
    try:
        answer = {"rows": str(session.query(json.loads(line), "TSV"))}
    except Exception as error:
        answer = {"error": str(error)}
    print(json.dumps(answer), file=answers, flush=True)
# ClickHouse has threads that wait for its server to stop, and there is none.
os._exit(0)
"""


class NewestClickHouse:
    """ClickHouse in a process of its own. `enabled` are settings in its <zookeeper> that are true."""

    def __init__(self, zookeeper_ports, enabled=()):
        self.work = tempfile.mkdtemp(prefix="clickhouse-")
        self.log_file = os.path.join(self.work, "log")
        config = os.path.join(self.work, "config.xml")
        with open(config, "w") as f:
            f.write("<clickhouse><logger><level>trace</level><console>1</console></logger><path>%s/data/</path>"
                    "<keeper_map_path_prefix>/keeper_map</keeper_map_path_prefix>%s</clickhouse>" % (
                        self.work, zookeeper_section(zookeeper_ports, enabled)))
        with open(self.log_file, "wb") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-c", PROGRAM, "%s/session?config-file=%s&verbose" % (self.work, config)],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True,
                env={**os.environ, "AWS_EC2_METADATA_DISABLED": "true"})

    def query(self, text):
        """The rows of the answer, each a tuple of texts."""
        self.process.stdin.write(json.dumps(text) + "\n")
        self.process.stdin.flush()
        line = self.process.stdout.readline()
        assert line, "ClickHouse has ended; its log: %s" % self.log_file
        answer = json.loads(line)
        if "error" in answer:
            raise QueryFailed("%s: %s" % (text, answer["error"]))
        return [tuple(row.split("\t")) for row in answer["rows"].splitlines()]

    def log_text(self):
        """Everything that it has logged."""
        with open(self.log_file, errors="replace") as f:
            return f.read()

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        self.process.stdin.close()
        self.process.wait()
        if kind is None:
            shutil.rmtree(self.work, ignore_errors=True)
        else:
            print("the files of ClickHouse are in %s" % self.work)
