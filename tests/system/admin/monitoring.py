"""Do the alert rules work, and do all metrics exist that rules and dashboard use? Do `status`, `top` and probes find what is wrong?

    tests/system/run admin/monitoring.py --zkd target/release/zkd

promtool tests the rules with made-up series. A server with TLS and the leader of an ensemble give the metrics. Then a follower is
paused, a client asks for one path again and again, and another one opens sessions and forgets them.
"""
import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import urllib.request
from pathlib import Path

from support.certificates import Authority, store_settings
from support.client import Client
from support.ensemble import Ensemble, add_client_ports, zkd
from support.ports import reserve_port
from support.waiting import wait_until

MONITORING = Path(__file__).resolve().parents[3] / "deploy" / "monitoring"
PROMTOOL = shutil.which("promtool") or os.path.expanduser("~/.cache/zkd-tests/prometheus/usr/bin/promtool")
# Words of PromQL, and labels.
NO_METRICS = {"by", "on", "and", "or", "sum", "max", "min", "rate", "increase", "floor", "scalar", "group_right", "job", "instance",
              "zookeeper", "quantile", "__rate_interval", "m", "h", "s", "e", "time", "max_over_time", "changes",
              "group", "last_over_time", "unless", "offset", "count", "group_left"}


def rules_pass():
    for command in (["check", "rules", "alerts.yml"], ["test", "rules", "alerts_test.yml", "backup_alerts_test.yml"]):
        done = subprocess.run([PROMTOOL, *command], cwd=MONITORING, capture_output=True, text=True, check=False)
        assert done.returncode == 0, "promtool %s: %s%s" % (" ".join(command), done.stdout, done.stderr)


def metrics_exist(leader):
    with urllib.request.urlopen("http://127.0.0.1:%d/metrics" % leader.admin_port, timeout=30) as answer:
        known = {"up"} | set(re.findall(r"^(\w+)", answer.read().decode(), re.M))      # Prometheus has `up` itself
    alerts = re.findall(r"expr: (?:\|\n)?(.*?)\n\s+(?:for|labels):", (MONITORING / "alerts.yml").read_text(), re.S)
    panels = json.loads((MONITORING / "dashboard.json").read_text())["panels"]
    expressions = alerts + [target["expr"] for panel in panels for target in panel["targets"]]
    assert len(alerts) > 10 and len(expressions) > 25
    for expression in expressions:
        used = set(re.findall(r"[a-z_]+", re.sub(r'"[^"]*"|\[[^]]*\]', "", expression))) - NO_METRICS
        missing = used - known
        assert used and not missing, "no server has %s, which this uses: %s" % (missing, expression)


def run(binary, *arguments):
    done = subprocess.run([binary, *map(str, arguments)], capture_output=True, text=True, check=False, timeout=60)
    return done.returncode, done.stdout + done.stderr


def status_names_a_paused_follower(binary, ensemble):
    leader = ensemble.wait_for_roles()
    follower, other = (member for member in ensemble if member is not leader)
    address = "127.0.0.1:%d" % other.port
    addresses = ["127.0.0.1:%d" % member.port for member in ensemble]
    code, text = run(binary, "status", "--wait", 60, *addresses)
    assert (code, "Healthy" in text) == (0, True), text
    follower.pause()
    code, text = run(binary, "status", *addresses)
    assert (code, "Server %d does not answer" % follower.number in text, "would lose the quorum" in text) == (
        4, True, True), text
    code, text = run(binary, "status", "--json", *addresses)
    assert (code, json.loads(text)["verdict"]["level"]) == (4, "at-risk"), text
    follower.resume()
    code, text = run(binary, "status", "--wait", 60, os.path.join(other.server.work, "zoo.cfg"))
    assert "leader" in text and "follower" in text, text
    # What scripts read of one server stays.
    code, text = run(binary, "status", "--server", address)
    assert (code, text.splitlines()[-1]) == (0, "Mode: follower"), text


def top_names_busy_paths_and_leaks(binary, ensemble):
    leader = ensemble.leader()
    with leader.connect() as client:
        client.create("/hot")
        client.close_session()
    stopped = threading.Event()

    def hammer():
        with Client(leader.port) as client:
            while not stopped.is_set():
                client.get("/hot")

    thread = threading.Thread(target=hammer)
    thread.start()
    forgotten = [Client(leader.port) for _ in range(40)]
    try:
        top = wait_until(lambda: busiest_is(binary, leader, "/hot"), "`zkd top` should name /hot as the busiest path", 60)
        assert top["connections"][0]["count"] >= len(forgotten), top["connections"]
        assert top["clients"][0]["requests"] > 100, top["clients"]
        code, text = run(binary, "top", "--server", "http://127.0.0.1:%d" % leader.admin_port)
        assert (code, "Busiest paths" in text, "/hot" in text) == (0, True, True), text
    finally:
        stopped.set()
        thread.join()
        for client in forgotten:
            client.close()


def busiest_is(binary, member, path):
    top = json.loads(run(binary, "top", "--json", "--server", "http://127.0.0.1:%d" % member.admin_port)[1])
    return top if top["paths"] and top["paths"][0]["path"] == path else None


def probes_follow_the_quorum(binary, ensemble):
    leader = ensemble.wait_for_roles()
    others = [member for member in ensemble if member is not leader]

    def probe(kind):
        return run(binary, "probe", kind, "--server", "http://127.0.0.1:%d" % leader.admin_port)

    assert [probe("live")[0], probe("ready")[0]] == [0, 0]
    for other in others:
        other.stop()
    wait_until(lambda: probe("ready")[0] == 1, lambda: "a server without a quorum should not be ready: %s" % probe("ready")[1])
    assert probe("live")[0] == 0, probe("live")
    for other in others:
        other.launch()
    ensemble.wait_for_roles()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--zkd", required=True)
    args = parser.parse_args()
    rules_pass()
    print("the alert rules: ok", flush=True)
    ensemble = Ensemble(zkd(args.zkd), 3)
    authority = Authority(tempfile.mkdtemp(prefix="zk-test-"))
    stores = store_settings(authority.issue("server", "/CN=server"), authority.pem)
    for member in ensemble:
        member.admin_port = reserve_port()
        add_client_ports(member, ensemble)
        member.server.extra.update({
            "admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": str(member.admin_port),
            "secureClientPort": str(reserve_port()), **stores})
    with ensemble:
        metrics_exist(ensemble.wait_for_roles())
        print("the metrics of rules and dashboard: ok", flush=True)
        for test in status_names_a_paused_follower, top_names_busy_paths_and_leaks, probes_follow_the_quorum:
            test(args.zkd, ensemble)
            print("%s: ok" % test.__name__, flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
