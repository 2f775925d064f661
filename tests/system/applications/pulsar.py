"""Pulsar: two brokers rely on one persistent watch each to learn of changed settings."""

import http.client
import itertools
import json
from typing import Any

from applications import maven
from applications.run import POLL_SECONDS, Application, Run
from support.waiting import TimedOut, wait_until

VERSION = "4.0.1"
CLUSTER = "local"
# A broker drops its caches when it reconnects, but applies a dynamic setting only when it gets the event.
SETTING = "dispatchThrottlingRatePerTopicInMsg"
TOPIC = "persistent/public/default/numbers"
CATCH_UP_SECONDS = 10


class Pulsar(Application):
    name = "pulsar"
    about = f"Pulsar {VERSION}: messages, and changes of a dynamic setting of two brokers"

    def install(self) -> None:
        self.jars()

    @staticmethod
    def jars() -> str:
        return maven.class_path("pulsar", [f"org.apache.pulsar:pulsar-broker:{VERSION}", "org.slf4j:slf4j-simple:2.0.13"],
                                managed=[f"org.apache.pulsar:pulsar:{VERSION}"])

    def start(self, run: Run) -> None:
        java, store = maven.java(self.jars(), "768m", *maven.OPENED), f"zk:{run.servers.address}"
        self.ports, bookie = [run.port(), run.port()], run.port()
        run.command("setup", [*java, "org.apache.pulsar.PulsarClusterMetadataSetup", "--cluster", CLUSTER, "--metadata-store", store,
                              "--configuration-metadata-store", store, "--web-service-url", f"http://127.0.0.1:{self.ports[0]}"])

        def launch(name: str, main: str, **settings: object) -> None:
            file = run.directory / f"{name}.conf"
            file.write_text("advertisedAddress=127.0.0.1\n" + "".join(f"{key}={value}\n" for key, value in settings.items()))
            run.start(name, [*java, main, "-c", file])

        launch("bookie", "org.apache.bookkeeper.server.Main", bookiePort=bookie, allowLoopback="true", journalDirectories="journal",
               ledgerDirectories="ledgers", zkServers=run.servers.address, zkTimeout=30_000)
        run.wait_for_port(bookie)
        for port in self.ports:
            launch(f"broker-{port}", "org.apache.pulsar.PulsarBrokerStarter", clusterName=CLUSTER, metadataStoreUrl=store,
                   webServicePort=port, brokerServicePort=run.port(), managedLedgerDefaultEnsembleSize=1,
                   managedLedgerDefaultWriteQuorum=1, managedLedgerDefaultAckQuorum=1, loadBalancerOverrideBrokerNicSpeedGbps=1)
        run.wait_for(lambda: len(run.servers.children("/loadbalance/brokers")) == len(self.ports), "a broker has not registered")
        run.wait_for(self.is_ready, "a broker is not ready")
        call(self.ports[0], "PUT", f"/admin/v2/{TOPIC}")
        call(self.ports[0], "PUT", f"/admin/v2/{TOPIC}/subscription/kept")
        call(self.ports[0], "POST", f"/admin/v2/brokers/configuration/{SETTING}/100")
        run.wait_for(lambda: self.is_applied(100), "a broker lacks the setting")
        self.missed = 0

    def is_ready(self) -> bool:
        try:
            return all(call(port, "GET", "/admin/v2/brokers/leaderBroker") for port in self.ports)
        except OSError:
            return False

    def is_applied(self, value: int) -> bool:
        return all(call(port, "GET", "/admin/v2/brokers/configuration/runtime")[SETTING] == str(value) for port in self.ports)

    def work(self, run: Run) -> None:
        values = itertools.count(101)

        def change() -> None:
            value = next(values)
            # As a third broker would, which stays connected.
            run.servers.write("/admin/configuration", json.dumps({SETTING: str(value)}).encode())
            # The next change would hide a missed one.
            try:
                wait_until(lambda: self.is_applied(value), "a broker has missed a change", CATCH_UP_SECONDS, POLL_SECONDS)
            except TimedOut:
                self.missed += 1

        def publish() -> None:
            results = call(self.ports[0], "POST", f"/topics/{TOPIC}", {"messages": [{"payload": "x"}]})["messagePublishResults"]
            if results[0]["errorCode"]:
                raise OSError(results)

        run.pieces = 25
        run.repeat("change", change, 0.1)
        run.repeat("message", publish, 0.1)

    def check(self, run: Run) -> None:
        run.measure("changes", run.work.count("change"))
        run.measure("changes that a broker has missed", self.missed)
        assert run.servers.name != "zkd" or self.missed == 0, "a broker has missed changes"
        stored = call(self.ports[0], "GET", f"/admin/v2/{TOPIC}/internalStats")["numberOfEntries"]
        assert stored >= run.work.count("message"), f"only {stored} messages are stored"


def call(port: int, method: str, path: str, body: object = None) -> Any:
    """Follows redirections to the broker that owns a topic."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read()
    finally:
        connection.close()
    if response.status == http.HTTPStatus.TEMPORARY_REDIRECT:
        _, _, address, rest = response.headers["Location"].split("/", 3)
        return call(int(address.rpartition(":")[2]), method, f"/{rest}", body)
    if response.status >= 300:
        raise OSError(f"{method} {path}: {response.status} {text[:300]!r}")
    return json.loads(text or "null")
