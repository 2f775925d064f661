"""Kafka in ZooKeeper mode: three brokers keep their topics, partition leaders and controller in ZooKeeper."""

import json
from pathlib import Path

from applications import maven
from applications.run import Application, Process, Run

VERSION = "3.9.2"
BROKERS = (1, 2, 3)
# The controller that takes over from ZooKeeper.
CONTROLLER = 100
PARTITIONS = "/kafka/brokers/topics/numbers/partitions"
STARTED = "started (Kafka"
MIGRATED = "Completed migration of metadata from ZooKeeper to KRaft"


class Kafka(Application):
    name = "kafka"
    about = f"Kafka {VERSION} in ZooKeeper mode: messages and new topics, then the migration to KRaft"
    partitions = 100

    def install(self) -> None:
        self.classes()

    @staticmethod
    def classes() -> str:
        jars = maven.class_path("kafka", [f"org.apache.kafka:kafka_2.13:{VERSION}", "org.slf4j:slf4j-reload4j:1.7.36"])
        return maven.compiled("kafka", jars, "KafkaWork.java")

    def start(self, run: Run) -> None:
        self.ports = {broker: run.port() for broker in BROKERS}
        self.zookeeper = {"zookeeper.connect": f"{run.servers.address}/kafka"}
        self.brokers = {broker: self.start_broker(run, broker, {"broker.id": broker, **self.zookeeper}) for broker in BROKERS}
        self.wait_for_brokers(run)

    def wait_for_brokers(self, run: Run) -> None:
        run.wait_for(lambda: len(run.servers.children("/kafka/brokers/ids")) == len(BROKERS), "a broker has not registered")

    def start_broker(self, run: Run, broker: int, mode: dict[str, object]) -> Process:
        return self.start_server(run, f"broker-{broker}", {
            "listeners": f"PLAINTEXT://127.0.0.1:{self.ports[broker]}",
            "default.replication.factor": len(BROKERS),
            "min.insync.replicas": 2,
            "offsets.topic.replication.factor": len(BROKERS),
            "offsets.topic.num.partitions": 3,
            "group.initial.rebalance.delay.ms": 0,
            **mode,
        })

    def start_server(self, run: Run, name: str, settings: dict[str, object]) -> Process:
        return run.start(name, self.java("kafka.Kafka", self.write_settings(run, name, settings)))

    def write_settings(self, run: Run, name: str, settings: dict[str, object]) -> Path:
        file = run.directory / f"{name}.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in {"log.dirs": run.directory / name, **settings}.items()))
        return file

    def java(self, *arguments: str | Path) -> list[str | Path]:
        return maven.java(self.classes(), "512m", *arguments)

    def work(self, run: Run) -> None:
        addresses = ",".join(f"127.0.0.1:{port}" for port in self.ports.values())
        run.drive("work", ["message", "topic"], self.java("KafkaWork", addresses, str(self.partitions)))

    def exercise(self, run: Run) -> None:
        self.kill_controller(run)
        self.migrate(run)

    def kill_controller(self, run: Run) -> None:
        controller = json.loads(run.servers.data("/kafka/controller"))["brokerid"]
        epoch = run.servers.data("/kafka/controller_epoch")
        with run.pause_of("topic", "the controlling broker is killed"):
            self.brokers[controller].kill()
            run.wait_for(lambda: run.servers.data("/kafka/controller_epoch") != epoch, "no other broker has become the controller")
            # The topic that was being created may have its only replica on this broker. It gets no leader until the broker is back.
            self.brokers[controller] = self.start_broker(run, controller, {"broker.id": controller, **self.zookeeper})
        self.wait_for_brokers(run)

    def migrate(self, run: Run) -> None:
        """Moves the metadata to KRaft, in the steps and with the settings of Kafka's manual. Clients notice nothing."""
        address = f"127.0.0.1:{run.port()}"
        quorum: dict[str, object] = {
            "controller.quorum.voters": f"{CONTROLLER}@{address}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        }
        bridge = {**quorum, **self.zookeeper, "zookeeper.metadata.migration.enable": "true"}
        controller = {"process.roles": "controller", "node.id": CONTROLLER, "listeners": f"CONTROLLER://{address}"}
        cluster = json.loads(run.servers.data("/kafka/cluster/id"))["id"]
        file = self.write_settings(run, "controller", {**controller, **bridge})
        run.command("format", self.java("kafka.tools.StorageTool", "format", "--cluster-id", cluster, "--config", file))
        process = self.start_server(run, "controller", {**controller, **bridge})

        # If a topic is half created when the new controller copies the metadata, it later fails to write that topic's partitions, and
        # then tells the brokers nothing of new leaders.
        no_topics = run.directory / "no-topics"
        no_topics.touch()
        with run.pause_of("message", "the migration to KRaft"):
            for broker in BROKERS:
                self.restart_broker(run, broker, {"broker.id": broker, "inter.broker.protocol.version": "3.9", **bridge})
            run.wait_for(lambda: MIGRATED in process.log_text(), "the controller has not taken over the metadata")
            run.step("the metadata has moved to KRaft")
            no_topics.unlink()
            # A broker that stops before it has found the new controller cannot hand its partitions over.
            run.wait_for_work()
            for broker in BROKERS:
                self.restart_broker(run, broker, {"process.roles": "broker", "node.id": broker, **quorum})
            process.stop()
            self.start_server(run, "controller", {**controller, **quorum})

    def restart_broker(self, run: Run, broker: int, mode: dict[str, object]) -> None:
        self.brokers[broker].stop()
        started = self.brokers[broker].log_text().count(STARTED)
        self.brokers[broker] = self.start_broker(run, broker, mode)
        run.wait_for(lambda: self.brokers[broker].log_text().count(STARTED) > started, f"broker {broker} has not started")
        run.work.wait_for_more("message", 10, 300)
        run.wait_for(lambda: self.are_replicas_in_sync(run), f"broker {broker} has not caught up")

    @staticmethod
    def are_replicas_in_sync(run: Run) -> bool:
        """Until the migration ends, the KRaft controller writes this to ZooKeeper, too."""
        states = (run.servers.data(f"{PARTITIONS}/{number}/state") for number in run.servers.children(PARTITIONS))
        return all(len(json.loads(state)["isr"]) == len(BROKERS) for state in states)


class KafkaWithManyPartitions(Kafka):
    name = "kafka-large"
    about = f"Kafka {VERSION} in ZooKeeper mode with 10,000 partitions"
    partitions = 10_000

    def exercise(self, run: Run) -> None:
        self.kill_controller(run)
