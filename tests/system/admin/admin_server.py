"""Does the admin server answer as that of Apache ZooKeeper 3.9, and are there metrics for Prometheus?

    tests/system/run admin/admin_server.py --zkd target/release/zkd

A zkd server and an Apache server with Jetty see the same clients, and then get the same HTTP requests.
Status, content type and text of each answer must be the same, apart from ports, ids, times and sizes.
Snapshots go from one to the other and back. With TLS, both must accept and refuse the same callers. The
servers of a mixed ensemble must say the same about it. At last callers misbehave, and ports are taken. Takes
about a minute.
"""
import base64
import contextlib
import hashlib
import http.client
import json
import os
import re
import socket
import ssl
import sys
import tempfile
import time

from support.certificates import Authority, client_context, store_settings
from support.client import Client, error_code, zkwire
from support.codes import EPHEMERAL
from support.ensemble import Ensemble, zkd
from support.ports import reserve_port
from support.program import argument_parser
from support.request_bodies import delete_body, read_body, set_acl_body, set_data_body
from support.servers import APACHES_PASSWORDS, Apache39, Zkd, four_letter_word, mntr
from support.waiting import PATIENCE_SECONDS

JETTY_JARS = ("jetty9-server", "jetty9-servlet", "jetty9-http", "jetty9-io", "jetty9-util", "jetty9-util-ajax",
              "jetty9-security", "servlet-api", "jackson-databind", "jackson-core", "jackson-annotations")
PROMETHEUS_PROVIDER = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
ANYBODY = {"Authorization": "ip"}
ADMIN = b"admin:admin"
ADMIN_ACL = (31, "digest", "admin:" + base64.b64encode(hashlib.sha1(ADMIN).digest()).decode())
AS_ADMIN = {"Authorization": "digest admin:admin"}
LATENCIES = ("readlatency", "updatelatency")
IDLE_TIMEOUT_MS = 700
SILENT_CONNECTIONS = 100

# The values of these keys are different on each server.
OWN_KEYS = (
    "client_port", "data_dir", "data_log_dir", "remote_socket_address", "session_id", "established", "version", "zxid",
    "timestamp", "uptime", "data_dir_size", "log_dir_size", "datadir_size", "logdir_size", "last_response_time",
    "last_latency", "avg_latency", "max_latency", "min_latency", "initial_configuration", "digest")
# So are ids and times in other places.
LARGE_NUMBER = re.compile(r"\b\d{6,}\b")

COMMANDS = (
    "conf", "configuration", "config", "cons", "connections", "dirs", "dump", "gtmk", "get_trace_mask", "hash", "icfg",
    "initial_configuration", "isro", "is_read_only", "last_snapshot", "lsnp", "lead", "leader", "orst", "obsr",
    "observers", "ruok", "server_stats", "srvr", "stats", "stat", "stmk", "stmk?traceMask=5", "stmk?traceMask=x",
    "set_trace_mask?traceMask=-9", "gtmk", "stmk?traceMask=306", "voting_view", "wchs", "watch_summary", "watches",
    "wchc", "watches_by_path", "wchp", "zabstate", "nosuch", "a/b", "nos%22uch;x=y", "%72uok", "ruok/", "ruok?a=b",
    "snapshot", "snap?streaming=false", "restore", "rest")
# Their answers are Java beans or sets, which have no order.
UNORDERED_COMMANDS = ("server_stats", "srvr", "stats", "stat", "dump", "watches", "wchc", "watches_by_path", "wchp")
# Apache 3.9 does not have these metrics: the first two kinds are from its development branch, the others are zkd's own.
NEWER_METRICS = ("op_count_", "ttl_node_", "serving", "last_processed_zxid", "disk_", "data_dir_", "data_log_dir_",
                 "log_lines_dropped", "failures_tolerated", "event_loop_busy_ms", "client_threads", "needed_files_vanished",
                 "membership_unsaved", "shared_protections", "shared_protections_ignored", "shared_settings_damaged", "app_quotas_full",
                 "memory_max_bytes", "data_bytes", "data_max_bytes", "watch_memory_", "refused_", "rate_limited_requests",
                 "soft_quota_warnings", "sequence_number_warnings", "self_repair", "tree_digest_differs", "file_damage_", "scrubs_completed",
                 "last_backup_", "followers", "child_list_bytes", "incomplete_watch_replays", "reported_by_app_rules",
                 "request_memory_shortages", "failed_link_tests")
# A leader has these for each learner.
LEARNER_METRICS = ("learner_handler_qp_size", "learner_handler_qp_time_ms", "ack_latency")
# Apache 3.9 does not have these commands: the first is from its development branch, the others are zkd's own.
NEWER_COMMANDS = ("shed_connections", "backup_completed", "connected_sessions", "drain", "history", "info", "leader_move", "member_add",
                  "member_remove", "member_replace", "members", "rebalance", "reload", "resume", "session", "session_close", "sessions",
                  "snapshot_file", "top", "trace", "txn_log", "console_link", "config_adopt", "config_get", "config_list", "config_password",
                  "config_set", "config_unset", "access_list", "app_add", "app_list", "app_remove")
# These reset what the others show, so they come last.
RESET_COMMANDS = ("crst", "connection_stat_reset", "srst", "stat_reset")


def admin_settings(more=None):
    """Without a limit for snapshots. With one, it would depend on the machine which of them come too soon."""
    as_in_apache = {**APACHES_PASSWORDS, "admin.backup.allowAnonymous": "true"}
    return {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": str(reserve_port()), **as_in_apache,
            "admin.rateLimiterIntervalInMS": "1", **(more or {})}


class Apache39WithJetty(Apache39):
    """With Debian's Jetty, which its package of ZooKeeper needs, too."""

    @classmethod
    def class_path(cls):
        jars = ["/usr/share/java/%s.jar" % jar for jar in JETTY_JARS]
        missing = [jar for jar in jars if not os.path.exists(jar)]
        if missing:
            raise RuntimeError("there is no %s: run scripts/install-test-deps" % ", ".join(missing))
        return ":".join([super().class_path(), *jars])


class Answer:
    """An HTTP answer."""

    def __init__(self, response):
        self.status = response.status
        self.headers = {name.lower(): value for name, value in response.getheaders()}
        self.body = response.read()

    def json(self):
        return json.loads(self.body)

    def comparable(self):
        """(status, content type, text without what is different on each server)."""
        # zkd goes on to say how the caller could be admitted.
        text = re.sub(r'"Not authorized: [^"]*"', '"Not authorized"', self.body.decode())
        for key in OWN_KEYS:
            text = re.sub(r'("%s" : )("[^"]*"|[^,\n]*)' % key, r"\1*", text)
        return self.status, self.headers.get("content-type"), LARGE_NUMBER.sub("#", text)


def admin_port(server):
    return int(server.extra["admin.serverPort"])


def http_request(server, path, method="GET", body=None, headers=None):
    connection = http.client.HTTPConnection("127.0.0.1", admin_port(server), timeout=PATIENCE_SECONDS)
    with contextlib.closing(connection):
        connection.request(method, path, body, headers or {})
        return Answer(connection.getresponse())


def run_command(server, command, **kwargs):
    return http_request(server, "/commands/" + command, **kwargs)


def unordered(answer):
    """Of a comparable answer: the sorted lines, with sorted lists."""
    status, content_type, text = answer
    # These count how often the test has asked whether the server is there.
    text = re.sub(r'^(    "packets_\w+" : )\d+', r"\1*", text, flags=re.M)
    # Apache keeps the moments at which sessions would have expired without their last pings, with empty lists.
    text = re.sub(r'\n    "#" : \[ \],?', "", text)
    text = re.sub(r"\[ ([^\]{}]*) \]", lambda found: ", ".join(sorted(found[1].split(", "))), text)
    return status, content_type, sorted(line.rstrip(",") for line in text.splitlines())


def assert_same(title, ours, apaches):
    if isinstance(ours, list) and isinstance(apaches, list):
        # The lists are long. If some items are in one of them only, it is enough to show those.
        different = [item for item in ours if item not in apaches], [item for item in apaches if item not in ours]
        ours, apaches = different if any(different) else (ours, apaches)
    assert ours == apaches, "%s:\n---- Apache answers\n%s\n---- zkd answers\n%s" % (title, apaches, ours)


def assert_same_on_both(title, servers, ask):
    assert_same(title, *map(ask, servers))


def assert_no_errors(server):
    errors = [line for line in server.log_text().splitlines() if re.search(r"\bERROR\b|panicked", line)]
    assert not errors, "expected no errors in the log, found:\n%s" % "\n".join(errors[:20])


# ---- commands ----

def create_and_watch(server):
    """Returns a client that has created and watches some znodes, and stays connected."""
    client = Client(server.port)
    client.create("/a", b"x" * 100)
    client.create("/a/b")
    client.create("/e", flags=EPHEMERAL)
    error_code(client.call, "exists", read_body("/nope", watch=True))       # leaves a watch on the missing znode
    client.call("getData", read_body("/a", watch=True))
    client.call("setData", set_data_body("/e", b"new"))
    return client


def latency_counts(server):
    """How many reads and updates `mntr` has counted after each kind of request."""
    def counts():
        metrics = mntr(server.port)
        return [int(metrics["cnt_" + name]) for name in LATENCIES]

    steps, start = [], counts()
    with Client(server.port) as client:
        def note(title):
            steps.append((title, *(count - before for count, before in zip(counts(), start))))

        note("createSession")
        client.auth(b"user:secret")
        note("auth")
        client.create("/latency")
        note("create")
        client.get("/latency")
        client.sync("/latency")
        client.who_am_i()
        note("reads")
        error_code(client.create, "/latency")
        error_code(client.get, "/nope")
        note("refused requests")
        client.multi([("delete", delete_body("/latency"))])
        note("multi")
        client.close_session()
        note("closeSession")
    metrics = mntr(server.port)
    for name in LATENCIES:
        values = [int(metrics["%s_%s" % (part, name)]) for part in ("min", "p50", "p999", "max")]
        assert values == sorted(values), "%s: min, p50, p999 and max of %s are not in order: %s" % (server.name, name, values)
    return steps


def check_commands(*both):
    """`both` are the zkd and the Apache server."""
    ours, apache = both
    assert_same_on_both("latency metrics after each request", both, latency_counts)
    for command in COMMANDS:
        order = unordered if command in UNORDERED_COMMANDS else lambda answer: answer
        assert_same_on_both(command, both, lambda server: order(run_command(server, command).comparable()))
    for path in ("/commands", "/commands/"):
        status, content_type, text = http_request(ours, path).comparable()
        for command in NEWER_COMMANDS:
            text = text.replace('<a href="/commands/%s">%s</a>\n<br/>\n' % (command, command), "")
        assert_same(path, (status, content_type, text), http_request(apache, path).comparable())
    # Not "/": there zkd has its console.
    for path in ("/x", "/commandsx", "/commands?x=y"):
        assert_same_on_both("status of " + path, both, lambda server: http_request(server, path).status)
    check_methods(*both)
    for command in ("environment", "env", "envi"):
        assert_same_on_both("keys of " + command, both, lambda server: list(run_command(server, command).json()))
    assert_same_on_both("system properties", both, lambda server: {
        name for name in run_command(server, "system_properties").json() if name.startswith("zookeeper.")})
    check_metrics(*both)
    for command in RESET_COMMANDS:
        assert_same_on_both(command, both, lambda server: run_command(server, command).comparable())
    with open(os.path.join(ours.work, "zoo.cfg")) as config:
        assert_same("icfg and zoo.cfg", run_command(ours, "icfg").json()["initial_configuration"],
                    config.read().replace("sessionSecret=none", "sessionSecret=(hidden)"))


def check_methods(*both):
    def essentials(answer):
        return answer.status, answer.headers.get("content-length"), answer.body

    for method in ("TRACE", "PUT", "DELETE", "OPTIONS", "HEAD"):
        assert_same_on_both(method, both, lambda server: essentials(run_command(server, "ruok", method=method)))
    assert_same_on_both("allow of OPTIONS", both,
                        lambda server: run_command(server, "ruok", method="OPTIONS").headers["allow"])
    assert_same_on_both("POST of an unknown command", both,
                        lambda server: run_command(server, "nosuch", method="POST").comparable())
    status = run_command(both[0], "ruok", method="POST").status
    assert status == 405, "POST of ruok: expected status 405, got %d" % status


def check_metrics(*both):
    """Names, order and types must be the same. Most values depend on what was read and written."""
    for command in ("monitor", "mntr"):
        assert_same_on_both(command, both, lambda server: [
            (key, type(value)) for key, value in run_command(server, command).json().items()
            if not key.startswith(NEWER_METRICS)])
        assert_same_on_both(command + " per namespace", both, lambda server: {
            key: value for key, value in run_command(server, command).json().items() if key.endswith("_per_namespace")})
    for server in both:
        names = [line.split("\t")[0] for line in four_letter_word(server.port, "mntr").splitlines()]
        expected = ["zk_" + key for key in run_command(server, "monitor").json() if key not in ("command", "error")]
        assert names == expected, "%s: mntr on the client port shows\n%s\nand monitor\n%s" % (server.name, names, expected)
        with Client(server.port):
            # Such a date would mean that a session without a request expires at once.
            assert " 1970:" not in four_letter_word(server.port, "dump"), (
                "%s: the session of a new client expires in 1970" % server.name)
        before = run_command(server, "srvr").json()["server_stats"]
        four_letter_word(server.port, "ruok")
        after = run_command(server, "srvr").json()["server_stats"]
        counted = [after[key] - before[key] for key in ("packets_received", "packets_sent")]
        assert counted == [1, 1], "%s: expected that a four-letter word counts as one packet each way, got %s" % (
            server.name, counted)


# ---- snapshots ----

def snapshot_permissions(server):
    """The answers to callers who want a snapshot, with and without the right to have one."""
    answers = []

    def ask(command, **kwargs):
        answer = run_command(server, command, **kwargs)
        answers.append((command, kwargs, answer.comparable(), "last_zxid" in answer.headers,
                        "snapshot_size" in answer.headers))

    for scheme in ("digest", "world anyone", "nosuch x", "ip a b", "", "sasl x"):
        ask("snapshot", headers={"Authorization": scheme})
    client = Client(server.port)
    # From now on only the admin may have snapshots.
    client.call("setACL", set_acl_body("/", [(1, "world", "anyone"), ADMIN_ACL]))
    for scheme in ("ip", "digest admin:wrong", "digest x"):
        ask("snapshot", headers={"Authorization": scheme})
    ask("restore", method="POST", headers=ANYBODY, body=b"x")
    ask("snap?streaming=false", headers=AS_ADMIN)
    client.auth(ADMIN)
    client.call("setACL", set_acl_body("/", zkwire.OPEN_ACL))
    client.close_session()
    return answers


def check_snapshot_limit(binary):
    """A second snapshot is refused before admin.rateLimiterIntervalInMS has passed."""
    for kind in (lambda **kwargs: Zkd(binary, **kwargs), Apache39WithJetty):
        with kind(extra=admin_settings({"admin.rateLimiterIntervalInMS": str(2**31 - 1)})) as server:
            statuses = [run_command(server, "snapshot", headers=ANYBODY).status for _ in range(2)]
            assert statuses == [200, 429], "%s, two snapshots one after the other: expected the statuses [200, 429], got %s" % (
                server.name, statuses)


def take_snapshot(server):
    answer = run_command(server, "snapshot", headers=ANYBODY)
    found = answer.status, answer.headers["content-type"], int(answer.headers["snapshot_size"])
    expected = 200, "application/octet-stream", len(answer.body)
    assert found == expected, "%s, snapshot: expected status, type and size %s, got %s" % (server.name, expected, found)
    assert re.fullmatch("0x[0-9a-f]+", answer.headers["last_zxid"]), "%s, snapshot: last_zxid is %s" % (
        server.name, answer.headers["last_zxid"])
    return answer


def restore(server, snapshot):
    answer = run_command(server, "restore", method="POST", headers=ANYBODY, body=snapshot.body)
    assert answer.status == 200, "%s, restore: expected status 200, got %d: %s" % (server.name, answer.status, answer.body)
    return answer.json()


def check_broken_restores(server):
    """zkd must say what is wrong, and the next restore must work. (With Apache it does not.)"""
    for body in (b"no snapshot", b"", take_snapshot(server).body[:100]):
        answer = run_command(server, "restore", method="POST", headers=ANYBODY, body=body)
        assert answer.status == 400 and "nothing was restored" in answer.json()["error"], (
            "restore of %d broken bytes: expected status 400 and a reason, got %d: %s" % (len(body), answer.status, answer.body))


def tree_of(server):
    with Client(server.port) as client:
        tree = client.tree()
        client.close_session()
    # Each server writes this znode by itself.
    del tree["/zookeeper/config"]
    return tree


def check_snapshots(binary, ours, apache):
    """zkd restores a snapshot of Apache, also after a restart, and Apache restores one of zkd."""
    snapshot = take_snapshot(apache)
    with Zkd(binary, extra=admin_settings()) as server:
        with Client(server.port) as client:
            for number in range(40):
                client.create("/gone-%d" % number)
        answer = restore(server, snapshot)
        assert list(answer) == ["last_zxid", "command", "error"], "restore answers the keys %s" % list(answer)
        assert answer["last_zxid"] >= int(snapshot.headers["last_zxid"], 16), (
            "restore answers zxid %#x, lower than the snapshot's %s" % (answer["last_zxid"], snapshot.headers["last_zxid"]))
        expected = tree_of(apache)
        assert "/a/b" in expected, "the test is wrong: there is no /a/b on Apache"
        # zkd ends the snapshot's sessions, which changes the Stats of their znodes' parents.
        ephemerals = [path for path, (_, stat, _) in expected.items() if stat["ephemeralOwner"]]
        assert ephemerals, "the test is wrong: there is no ephemeral znode on Apache"
        restored = tree_of(server)
        for path in ephemerals:
            del expected[path]
            parent = path.rpartition("/")[0] or "/"
            expected[parent][1].update({field: restored[parent][1][field] for field in ("cversion", "numChildren", "pzxid")})
        assert_same("the tree after a restore", restored, expected)
        with Client(server.port) as client:
            client.create("/after")
        server.kill()
        server.start()
        found = tree_of(server)
        assert found.pop("/after", None), "a write after the restore is lost after kill -9"
        assert_same("the data after a restore and a restart", {path: found[path][0] for path in found},
                    {path: expected[path][0] for path in expected})
        restores = run_command(server, "mntr").json()["cnt_restore_time"]
        assert restores == 0, "expected that a restart resets cnt_restore_time, found %s" % restores
        assert_no_errors(server)
    with Apache39WithJetty(extra=admin_settings()) as server:
        restore(server, take_snapshot(ours))
        assert_same("the tree after Apache has restored it", tree_of(ours), tree_of(server))


# ---- TLS ----

def command_with_tls(server, tls, command, headers=None):
    """(status, strict-transport-security, error) of the answer, or "no answer". Without `tls`, the request is plaintext."""
    if tls:
        connection = http.client.HTTPSConnection("127.0.0.1", admin_port(server), timeout=PATIENCE_SECONDS, context=tls)
    else:
        connection = http.client.HTTPConnection("127.0.0.1", admin_port(server), timeout=PATIENCE_SECONDS)
    with contextlib.closing(connection):
        try:
            connection.request("GET", "/commands/" + command, headers=headers or {})
            answer = Answer(connection.getresponse())
        except (OSError, http.client.HTTPException, ssl.SSLError):
            return "no answer"
    is_json = answer.headers["content-type"] == "application/json"
    return answer.status, answer.headers.get("strict-transport-security"), answer.json()["error"] if is_json else None


def check_tls(binary):
    """Under several settings, callers with and without TLS and certificates. Returns how many answers were compared."""
    last = {"portUnification": "true", "forceHttps": "true", "needClientAuth": "true"}
    admin_flags = [{"portUnification": "true"}, {"forceHttps": "true"}, {"needClientAuth": "true"},
                   {"portUnification": "true", "needClientAuth": "true"}, last]
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        authority, stranger = Authority(directory), Authority(directory, "stranger")
        server_pem, alice = authority.issue("server", "/CN=server"), authority.issue("alice", "/CN=alice")
        mallory = stranger.issue("mallory", "/CN=alice")
        alice_tls = client_context(authority, alice)
        callers = [None, client_context(authority), alice_tls, client_context(authority, mallory)]
        key_store, trust_store = authority.jks(server_pem), authority.trust_store("JKS")
        # Callers with a certificate are known by the scheme x509 only if the trust store for clients has its authority.
        secure_port = {"secureClientPort": "0", "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}
        cases = [({}, flags) for flags in admin_flags]
        cases += [({**secure_port, **store_settings(key_store, trust_store)}, last),
                  ({**secure_port, **store_settings(key_store, stranger.trust_store("JKS"))}, last), ({}, last)]
        stores = store_settings(key_store, trust_store, "ssl.quorum.")
        compared = 0
        for settings, flags in cases:
            settings = {**settings, **stores, **{"admin." + name: value for name, value in flags.items()}}
            results = []
            for kind in (lambda **kwargs: Zkd(binary, **kwargs), Apache39WithJetty):
                with kind(extra=admin_settings(settings)) as server:
                    answers = [command_with_tls(server, caller, "ruok") for caller in callers]
                    answers += [command_with_tls(server, alice_tls, "snapshot", {"Authorization": scheme})
                                for scheme in ("x509", "digest x")]
                    answers.append(mntr(server.port)["insecure_admin_count"])
                    results.append(answers)
            assert_same("the admin server with the settings %s" % settings, *results)
            compared += len(answers)
        plaintext, _, with_certificate, *_ = results[0]
        expected = "no answer", (200, "max-age=86400; includeSubDomains", None)
        assert (plaintext, with_certificate) == expected, (
            "the test is wrong: expected the answers %s without and with a certificate, got %s" % (
                expected, (plaintext, with_certificate)))
        check_silent_caller(binary, stores)
    return compared


def check_silent_caller(binary, stores):
    """If a caller does not begin a TLS handshake, its connection is closed after admin.idleTimeout."""
    for flag in ("portUnification", "forceHttps"):
        settings = {**stores, "admin." + flag: "true", "admin.idleTimeout": str(IDLE_TIMEOUT_MS)}
        with Zkd(binary, extra=admin_settings(settings)) as server:
            began = time.monotonic()
            with socket.create_connection(("127.0.0.1", admin_port(server)), PATIENCE_SECONDS) as silent:
                received = silent.recv(100)
            milliseconds = (time.monotonic() - began) * 1000
            assert received == b"" and milliseconds >= IDLE_TIMEOUT_MS, (
                "expected that a silent connection is closed after %d ms, got %r after %d ms" % (
                    IDLE_TIMEOUT_MS, received, milliseconds))
            assert_no_errors(server)


# ---- ensembles ----

def check_ensemble(binary):
    """Two zkd servers and an Apache server. The admin port of the second one is taken, and it must serve without."""
    ensemble = Ensemble([zkd(binary), zkd(binary), Apache39WithJetty])
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for member in ensemble:
            member.server.extra.update(admin_settings())
        ensemble[2].server.extra["admin.serverPort"] = str(taken.getsockname()[1])
        with ensemble:
            leader = ensemble.wait_for_roles()
            assert "no admin server" in ensemble[2].log_text(), "expected a line in the log about the taken admin port"
            ours, apache = both = ensemble[1].server, ensemble[3].server
            # A server knows its own client port from its configuration, and so only its own.
            assert_same_on_both("voting_view", both, lambda server: run_command(server, "voting_view").body.decode().replace(
                "0.0.0.0:%d" % server.port, ""))
            for member in (ensemble[1], ensemble[3]):
                found = run_command(member.server, "leader").json()
                expected = {"is_leader": member is leader, "leader_id": leader.number, "leader_ip": "127.0.0.1"}
                assert expected.items() <= found.items(), "server %d, leader: expected %s, got %s" % (
                    member.number, expected, found)
                found = run_command(member.server, "zabstate").json()
                expected = {"myid": member.number, "is_leader": member is leader, "zabstate": "broadcast"}
                assert expected.items() <= found.items(), "server %d, zabstate: expected %s, got %s" % (
                    member.number, expected, found)
            assert_same_on_both("zabstate", both, comparable_zabstate)
            for command in ("conf", "observers", "orst"):
                assert_same_on_both(command, both, lambda server: run_command(server, command).comparable()[2].replace(
                    '"server_id" : 3', '"server_id" : 1'))
            answer = run_command(ours, "restore", method="POST", headers=ANYBODY, body=take_snapshot(ours).body)
            assert answer.status == 501, "restore in an ensemble: expected status 501, got %d: %s" % (answer.status, answer.body)
            check_without_quorum(ensemble, ours)


def observer_on(kind):
    """What a leader shows of the connection of an observer whose client has written."""
    ensemble = Ensemble(kind, 3, {"tickTime": "500"}, observers=1)
    for member in ensemble:
        member.server.extra.update(admin_settings())
    with ensemble:
        leader = ensemble.wait_for_roles()
        with ensemble[3].connect() as client:
            client.create("/a")
            (shown,) = run_command(leader.server, "observers").json()["observers"]
            assert shown["last_zxid"] == client.zxid and shown["packets_received"] > shown["requests"] > 0, shown
        return re.sub(r"\d+$", "", shown["remote_socket_address"]), shown["sid"], [(key, type(shown[key])) for key in shown]


def check_without_quorum(ensemble, server):
    ensemble[2].kill()
    ensemble[3].kill()
    ensemble.wait_for_no_service(among=[ensemble[1]])
    for command in ("ruok", "mntr", "srvr", "snap"):
        expected = {"command": command, "error": "This ZooKeeper instance is not currently serving requests"}
        found = run_command(server, command).json()
        assert found == expected, "%s without a quorum: expected %s, got %s" % (command, expected, found)
    found = run_command(server, "zabstate").json()["zabstate"]
    assert found == "", "zabstate without a quorum: expected an empty text, got %r" % found
    assert "zookeeper.version" in run_command(server, "envi").json(), "envi does not work without a quorum"


def comparable_zabstate(server):
    """The keys and addresses of zabstate, without ports."""
    state = run_command(server, "zabstate").json()
    address = "0.0.0.0:%d" % server.port
    assert state["client_address"] == address, "%s, zabstate: expected the client address %s, got %s" % (
        server.name, address, state["client_address"])
    port = re.compile(r":\d+$")
    addresses = {name: {key: port.sub("", value) if isinstance(value, str) else type(value) for key, value in bean.items()}
                 for name, bean in state.items() if isinstance(bean, dict)}
    return list(state), addresses, state["voting"], state["last_zxid"][:2]


def check_failing_starts(binary):
    """Exit codes: 4 if the admin port is taken, 2 for an unknown metrics provider, 1 if its port is taken."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        for settings, expected in (
                ({"admin.serverPort": port}, 4), ({"metricsProvider.className": "org.nosuch.Provider"}, 2),
                ({"metricsProvider.className": PROMETHEUS_PROVIDER, "metricsProvider.httpPort": port}, 1)):
            server = Zkd(binary, extra={**admin_settings(), **settings})
            server.launch()
            exit_code = server.process.wait(PATIENCE_SECONDS)
            assert exit_code == expected, "with the settings %s: expected exit code %d, got %s; the log:\n%s" % (
                settings, expected, exit_code, server.log_text())
            server.clean()


# ---- Prometheus ----

FAMILY = re.compile(r"# HELP (\S+) (.*)\n# TYPE (\S+) (counter|gauge|summary)\n")
SAMPLE = re.compile(r'([a-z0-9_]+)(?:\{((?:[a-z]+="[^"]*",)+)\})? (-?[0-9.]+(?:E-?[0-9]+)?|NaN)')


def scrape(port, query=""):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_SECONDS)
    with contextlib.closing(connection):
        connection.request("GET", "/metrics" + query)
        return Answer(connection.getresponse())


def parse_metrics(text):
    """({name: type}, {name with labels: value}); fails if a line does not have the form of Prometheus' Java client 0.9."""
    types, samples = {}, {}
    for name, help_text, name_again, metric_type in FAMILY.findall(text):
        assert name == name_again and name not in types, "the metric %s has several headers, or two names" % name
        assert help_text == name or name.startswith("process_"), "the help text of %s is %r" % (name, help_text)
        types[name] = metric_type
    lines = [line for line in text.splitlines() if not line.startswith("#")]
    for line in lines:
        found = SAMPLE.fullmatch(line)
        assert found, "not a sample: %s" % line
        samples[found[1] + (found[2] or "")] = found[3]
    assert len(samples) == len(lines), "some samples are there twice"
    return types, samples


def check_prometheus(binary, names):
    """`names` are the metrics that `monitor` shows on a server without Prometheus. All must be there."""
    port = reserve_port()
    settings = {"metricsProvider.className": PROMETHEUS_PROVIDER, "metricsProvider.httpPort": str(port),
                "metricsProvider.httpHost": "127.0.0.1"}
    with Zkd(binary, extra={**admin_settings(), **settings}) as server, Client(server.port) as client:
        client.create("/a")
        answer = scrape(port)
        found, expected = (answer.status, answer.headers["content-type"]), (200, "text/plain; version=0.0.4; charset=utf-8")
        assert found == expected, "metrics: expected status and type %s, got %s" % (expected, found)
        types, samples = parse_metrics(answer.body.decode())
        for name, value in {"znode_count": "6.0", "fsynctime_count": "2.0", 'write_per_namespace_countkey="a",': "1.0",
                            'write_per_namespacekey="a",quantile="0.5",': "2.0",
                            'om_commit_process_time_msquantile="0.99",': "NaN"}.items():
            assert samples[name] == value, "metrics: expected %s %s, got %s" % (name, value, samples[name])
        assert samples['fsynctimequantile="0.5",'] != "NaN", "metrics: the median of fsynctime is missing"

        names = [name for name in names if not name.endswith("_per_namespace")]
        missing = [name for name in names if name not in types
                   and types.get(re.sub("^(avg|min|max|cnt|sum|p50|p95|p99|p999)_", "", name)) != "summary"]
        assert not missing, "metrics that `monitor` shows and Prometheus does not get: %s" % missing
        with_percentiles = {name.removeprefix("p999_") for name in names if name.startswith("p999_")}
        for name, metric_type in types.items():
            if name.endswith("_per_namespace") or name in LEARNER_METRICS:
                continue
            quantiles = [key for key in samples if key.startswith(name + "quantile=")]
            expected = 0 if metric_type != "summary" else 3 if name in with_percentiles else 1
            assert len(quantiles) == expected, "metrics: expected %d quantiles of %s, got %s" % (expected, name, quantiles)
        assert types.keys() >= {"process_open_fds", "process_cpu_seconds_total"}, "metrics of the process are missing"

        some = scrape(port, "?name[]=znode_count&name%5B%5D=fsynctime_sum").body.decode()
        found = [line.split()[0] for line in some.splitlines() if line[0] != "#"]
        assert found == ["znode_count", "fsynctime_sum"], "asked for two metrics by name[], got %s" % found
        status = scrape(port, "x").status
        assert status == 404, "/metricsx: expected status 404, got %d" % status
        # With this provider, mntr and the admin server show the samples for Prometheus, all of them as doubles.
        metrics = mntr(server.port)
        assert metrics["znode_count"] == "6.0" and 'fsynctime{quantile="0.5"}' in metrics, (
            "expected the samples for Prometheus in mntr, got %s" % sorted(metrics))
        found = run_command(server, "mntr").json()["znode_count"]
        assert found == 6.0, "expected 6.0 as znode_count of the admin server, got %s" % found


# ---- callers that misbehave ----

def check_misbehaving_callers(binary):
    """Silent callers, and requests that never end or are too long, must not disturb others."""
    with Zkd(binary, extra=admin_settings({"admin.idleTimeout": str(IDLE_TIMEOUT_MS)})) as server:
        address = "127.0.0.1", admin_port(server)
        with contextlib.ExitStack() as stack, Client(server.port) as client:
            for number in range(SILENT_CONNECTIONS):
                silent = stack.enter_context(socket.create_connection(address))
                if number % 2:
                    silent.sendall(b"GET /commands/ruok HTTP/1.1\r\nHost: ")
            client.create("/a")
            # This request waits until the silent callers' time is up.
            assert_status(run_command(server, "ruok"), 200, "after %d silent callers" % SILENT_CONNECTIONS)
            endless = stack.enter_context(socket.create_connection(address))
            with contextlib.suppress(OSError):
                endless.sendall(b"GET / HTTP/1.1\r\n")
                for _ in range(1000):
                    endless.sendall(b"x-more: " + b"y" * 1000 + b"\r\n")
            incomplete = stack.enter_context(socket.create_connection(address))
            incomplete.sendall(
                b"POST /commands/restore HTTP/1.1\r\nHost: x\r\nAuthorization: ip\r\nContent-Length: 9999999\r\n\r\nabc")
            incomplete.settimeout(PATIENCE_SECONDS)
            status_line = incomplete.recv(100).split(b"\n")[0]
            assert b" 400 " in status_line, "an incomplete restore: expected status 400, got %r" % status_line
            assert_status(run_command(server, "ruok", method="POST", body=b"x" * 1000), 405, "a POST with a body")
            found = run_command(server, "ruok").json()
            assert found == {"command": "ruok", "error": None}, "ruok after misbehaving callers answers %s" % found
            assert client.get("/a")[0] == b"", "a client of the server gets wrong data"
        assert_no_errors(server)


def assert_status(answer, expected, title):
    assert answer.status == expected, "%s: expected status %d, got %d" % (title, expected, answer.status)


def main():
    binary = argument_parser(__doc__).parse_args().zkd
    began = time.monotonic()
    with Zkd(binary, extra=admin_settings()) as ours, Apache39WithJetty(extra=admin_settings()) as apache:
        with create_and_watch(ours), create_and_watch(apache):
            check_commands(ours, apache)
        assert_same_on_both("who may have snapshots", (ours, apache), snapshot_permissions)
        check_broken_restores(ours)
        names = [name for name in run_command(ours, "monitor").json()
                 if name not in ("version", "server_state", "command", "error")]
        check_snapshots(binary, ours, apache)
    check_snapshot_limit(binary)
    answers_with_tls = check_tls(binary)
    check_prometheus(binary, names)
    check_misbehaving_callers(binary)
    check_failing_starts(binary)
    check_ensemble(binary)
    assert_same("observers", observer_on(zkd(binary)), observer_on(Apache39WithJetty))
    print("%d commands and %d requests with TLS are answered as by Apache, and Prometheus gets %d metrics; %.0f s" % (
        len(COMMANDS) + len(RESET_COMMANDS), answers_with_tls, len(names), time.monotonic() - began))
    return 0


if __name__ == "__main__":
    sys.exit(main())
