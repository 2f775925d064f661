"""Kafka and a Curator application side by side, on an ensemble from `zkd init`. `zkd app add` sets up each of them."""

import json

from applications import curator, maven
from applications.kafka import BROKERS, STARTED, Kafka
from applications.run import Run
from support import ensemble
from support.tls_ensemble import InitEnsemble

DIRECTORY = "zkd-ensemble"
CLIENTS = f"{DIRECTORY}/clients"


class Confined(Kafka):
    name = "confined"
    about = "Kafka and a Curator application with TLS, each confined to its subtree"
    needs_zkd = True
    hosts = 3
    partitions = 10

    def install(self) -> None:
        self.classes()
        self.curator_classes()

    @staticmethod
    def curator_classes() -> str:
        jars = maven.class_path("confined", [f"org.apache.curator:curator-recipes:{curator.VERSION}", "org.slf4j:slf4j-simple:1.7.36"])
        return maven.compiled("confined", jars, "CuratorWork.java")

    def play(self, run: Run) -> None:
        binary = run.servers.command()[0]
        with InitEnsemble(binary, ensemble.zkd(binary), run.directory / DIRECTORY, self.hosts) as installed:
            self.play_on(run, binary, installed)

    def play_on(self, run: Run, binary: str, installed: InitEnsemble) -> None:
        def zkd(*words: str) -> str:
            return run.command("zkd", [binary, *words], {"ZKD_CLIENT_CONFIGURATION": f"{CLIENTS}/admin/client.cfg", "ZKD_TIMEOUT": "20s"})

        def add(name: str, *options: str) -> str:
            return str(json.loads(zkd("app", "add", name, "--json", *options))["connection_string"])

        members = installed.servers.values()
        zkd("status", "--wait", "60s")
        self.start_brokers(run, add("kafka", "--path", "/kafka", "--max-bytes", "100M"))
        self.work(run)
        servers = add("orders", "--path", "/apps/orders", "--read-path", "/kafka/brokers")
        run.drive("orders", ["order"], maven.java(self.curator_classes(), "256m", "CuratorWork", servers, f"{CLIENTS}/orders/client.cfg"))
        run.wait_for_work()
        self.check_list(zkd("app", "list", "--json"))
        for member in members:
            member.stop()
            member.launch()
            zkd("status", "--wait", "60s")
            run.wait_for_work()
        run.finish_work()
        run.step("\n" + zkd("app", "list"))
        assert not any("CN=kafka may not" in member.log_text() for member in members), "Kafka was refused something"

    def start_brokers(self, run: Run, servers: str) -> None:
        settings: dict[str, object] = {
            "zookeeper.connect": servers,
            "zookeeper.ssl.client.enable": "true",
            "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
            "zookeeper.ssl.keystore.location": f"{CLIENTS}/kafka/client.pem",
            "zookeeper.ssl.truststore.location": f"{CLIENTS}/kafka/ca.pem",
        }
        self.ports = {broker: run.port() for broker in BROKERS}
        brokers = [self.start_broker(run, broker, {"broker.id": broker, **settings}) for broker in BROKERS]
        run.wait_for(lambda: all(STARTED in broker.log_text() for broker in brokers), "a broker has not started")

    @staticmethod
    def check_list(text: str) -> None:
        found = [(app["name"], app["sessions"], app["violations"]) for app in json.loads(text)["applications"]]
        assert found == [("kafka", len(BROKERS), 0), ("orders", 1, 1)], text
