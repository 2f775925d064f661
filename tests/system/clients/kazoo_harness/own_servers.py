"""Lets kazoo's own tests run against the servers of support/ensemble.py.

This is a pytest plug-in (`pytest -p own_servers`). Of kazoo's test harness only the two lowest classes are
replaced: ManagedZooKeeper by OwnServer, and ZookeeperCluster by OwnCluster. As with kazoo's classes, stop()
keeps the data, and destroy(), which runs after every test class, deletes them.

Environment:
    KAZOO_SUITE_SERVER      "zkd" or "apache-3.8"
    KAZOO_SUITE_ZKD         the zkd binary
    KAZOO_SUITE_RESULTS     a file that gets one JSON object for every test as soon as the test has ended
    KAZOO_SUITE_TLS         if it is not empty, all clients connect with TLS
    ZOOKEEPER_CLUSTER_SIZE  the number of servers; kazoo reads this itself
"""
import json
import os
import re
import signal
import sys
import tempfile
import types

# kazoo.testing.common imports these to make certificates of an old version, which zkd does not accept. Here
# support/certificates.py makes them, so these modules need not be installed.
for _name in ("OpenSSL", "jks"):
    sys.modules.setdefault(_name, types.ModuleType(_name))

import kazoo.handlers.utils as utils  # noqa: E402
import kazoo.testing.common as common  # noqa: E402
import kazoo.testing.harness as harness  # noqa: E402
from kazoo.client import KazooClient  # noqa: E402

from support import certificates, ensemble, servers  # noqa: E402
from support.ports import reserve_port  # noqa: E402

ALL_USE_TLS = bool(os.environ.get("KAZOO_SUITE_TLS"))
# How pytest reports that a wait of a test has ended too early: an exception of kazoo's, or an event that is not set yet.
TIMED_OUT = re.compile(r"[\w.]*\.(\w*TimeoutError|LockTimeout|Timeout)\b|"
                       r"(AssertionError: )?assert False( is True)?\n \+  where False = (is_set|wait)\(")


class ApacheWithNetty(servers.Apache38):
    """kazoo's own servers use Netty, too. With NIO, 3.8.0 never answers a client that connects while the server starts."""

    def config(self):
        return {**super().config(), "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}


def zoo_cfg_settings(configuration_entries, java_system_properties):
    """Turns kazoo's configuration lines and its -Dzookeeper.x=y options into settings of zoo.cfg."""
    keys = dict(entry.strip().split("=", 1) for entry in configuration_entries)
    for option in java_system_properties:
        name, value = option.split("=", 1)
        if not name.startswith("-Dzookeeper."):
            raise ValueError("%s is no setting of zoo.cfg" % option)
        keys[name[len("-Dzookeeper."):]] = value
    return keys


class OwnServer:
    """Has the methods of ManagedZooKeeper that kazoo's tests call, and runs an ensemble.Member."""

    def __init__(self, cluster, member):
        self.cluster = cluster
        self.member = member
        self.has_data = self.running = False

    def run(self):
        """Starts the process. If the server is alone, it serves afterwards; otherwise it needs the others for that."""
        if self.running:
            return
        if not self.has_data:
            self.member.configure([other.member for other in self.cluster] if len(self.cluster) > 1 else [])
            self.has_data = True
        self.running = True
        self.member.launch()
        if len(self.cluster) == 1:
            self.member.server.wait_until_serving()

    def stop(self):
        """Ends the process and keeps the data."""
        if self.running:
            self.member.stop()
            self.running = False

    def destroy(self):
        self.stop()
        self.member.server.clean()
        self.has_data = False

    reset = destroy

    @property
    def address(self):
        return self.secure_address if ALL_USE_TLS else "%s:%d" % (self.member.host, self.member.port)

    @property
    def client_port(self):
        return self.member.port

    @property
    def secure_client_port(self):
        return int(self.member.server.extra["secureClientPort"])

    @property
    def secure_address(self):
        return "%s:%d" % (self.member.host, self.secure_client_port)

    def get_logs(self, num_lines=100):
        return self.member.log_text().splitlines()[-num_lines:] if self.has_data else []


class OwnCluster:
    """Has the methods of ZookeeperCluster that kazoo's tests call. Every server has a port for TLS, as with kazoo."""

    def __init__(self, size=1, configuration_entries=(), java_system_properties=(), jaas_config=None, **_):
        if jaas_config:
            raise ValueError("these servers run without SASL")
        extra = zoo_cfg_settings(configuration_entries, java_system_properties)
        if size > 1:
            extra = {"initLimit": "10", "syncLimit": "5", "readonlymode.enabled": "true", **extra}
        self.members = [OwnServer(self, ensemble.Member(number, kind, extra)) for number in range(1, size + 1)]
        self.directory = tempfile.TemporaryDirectory(prefix="zk-test-")
        self.authority = certificates.Authority(self.directory.name)
        self.client = self.authority.issue("client", "/CN=client")
        key_store = self.authority.jks(self.authority.issue("server", "/CN=server"))
        stores = certificates.store_settings(key_store, self.authority.trust_store("JKS"))
        if ALL_USE_TLS:
            # A shared certificate would give all clients one identity, which the tests of ACLs do not expect.
            stores["ssl.clientAuth"] = "none"
        for member in self.members:
            member.member.server.extra.update(secureClientPort=str(reserve_port()), **stores)

    def __getitem__(self, index):
        return self.members[index]

    def __iter__(self):
        return iter(self.members)

    def __len__(self):
        return len(self.members)

    def start(self):
        for member in self:
            member.run()
        for member in self:
            member.member.server.wait_until_serving()

    def stop(self):
        for member in self:
            member.stop()

    def terminate(self):
        for member in self:
            member.destroy()

    reset = terminate

    def get_ssl_client_configuration(self):
        """The contents of the files that a client needs for TLS."""
        found = {"client_cert": self.client, "client_key": self.client, "ca_cert": self.authority.pem}
        for name, path in found.items():
            with open(path, "rb") as f:
                found[name] = f.read()
        return found

    def get_logs(self):
        return [line for member in self for line in member.get_logs()]


def kind(**kwargs):
    """The kind of server that the tests run on."""
    if os.environ["KAZOO_SUITE_SERVER"] == "zkd":
        return servers.Zkd(os.environ["KAZOO_SUITE_ZKD"], **kwargs)
    return ApacheWithNetty(**kwargs)


def with_tls(construct):
    """Wraps the constructor of KazooClient, because many tests make clients without the harness."""
    def construct_with_tls(self, *args, **options):
        if (cluster := harness.CLUSTER) is not None:
            options = {"use_ssl": True, "ca": cluster.authority.pem, **options}
        construct(self, *args, **options)
    return construct_with_tls


def with_host_name(connect):
    """For a four-letter word, kazoo 2.11.0 passes the port as the host name, which fails with TLS."""
    def connect_with_host_name(*args, hostname=None, **options):
        return connect(*args, hostname=None if isinstance(hostname, int) else hostname, **options)
    return connect_with_host_name


if ALL_USE_TLS:
    # kazoo would parse all of the system's CAs for each attempt to connect.
    os.environ["SSL_CERT_FILE"] = os.devnull
    utils.create_tcp_connection = with_host_name(utils.create_tcp_connection)
    KazooClient.__init__ = with_tls(KazooClient.__init__)
common.ManagedZooKeeper = OwnServer
common.ZookeeperCluster = harness.ZookeeperCluster = OwnCluster


# ---- the results ----

def write_result(**result):
    with open(os.environ["KAZOO_SUITE_RESULTS"], "a") as f:
        f.write(json.dumps(result) + "\n")


def pytest_runtest_call():
    """Repeats pytest-timeout's alarm, which rings only once. The tear-down of a lock test that hangs waits for its threads."""
    remaining, _ = signal.getitimer(signal.ITIMER_REAL)
    signal.setitimer(signal.ITIMER_REAL, remaining, 5)


def pytest_deselected(items):
    for item in items:
        write_result(test=item.nodeid, outcome="left out")


def pytest_runtest_logreport(report):
    """Writes the result of a test's call, and of its set-up or tear-down if that does not pass."""
    if report.when == "call" or report.outcome != "passed":
        outcome = report.outcome if report.when == "call" or report.outcome == "skipped" else "error"
        why = error = ""
        timed_out = False
        if report.outcome == "skipped":
            why = error = report.longrepr[2] if isinstance(report.longrepr, tuple) else str(report.longrepr)
        elif report.outcome == "failed":
            cluster = harness.CLUSTER
            why = report.longreprtext
            crash = getattr(report.longrepr, "reprcrash", None)
            error = (crash.message if crash else why).split("\n")[0]
            # kazoo's test_lock hangs if the next contender has the lock before the test's own thread has seen it free.
            has_lost_its_race = report.nodeid.endswith("::test_lock") and error.startswith("Failed: Timeout")
            timed_out = has_lost_its_race or bool(crash and TIMED_OUT.match(crash.message))
            if cluster is not None:
                for member in cluster:
                    why += "\n---- the end of a server's log ----\n" + "\n".join(member.get_logs(20))
        write_result(test=report.nodeid, outcome=outcome, seconds=round(report.duration, 2), error=error, why=why,
                     timed_out=timed_out)


def pytest_collectreport(report):
    if report.failed:
        write_result(test=report.nodeid, outcome="error", seconds=0, error="not importable", why=report.longreprtext)
