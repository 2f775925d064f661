"""Spark's own cluster manager: two masters choose one of them in ZooKeeper, and keep workers and applications there."""

import json
import urllib.request
from pathlib import Path
from typing import Any

from applications import maven
from applications.run import KEEP_RUNNING, Application, Process, Run

VERSION = "4.0.5"
SCALA = "2.13"
MASTERS = ("master-1", "master-2")
# A new active master waits so long for workers and applications that do not answer. The default is 60 s.
WORKER_SECONDS = 15


class Spark(Application):
    name = "spark"
    about = f"Spark {VERSION} standalone: applications that count numbers"
    # Masters ask for sessions of 60 s, which no setting changes. A master that has exited leads until its session ends.
    settings = {"maxSessionTimeout": "10000"}

    def install(self) -> None:
        self.classes()

    @staticmethod
    def classes() -> str:
        jars = maven.class_path("spark", [f"org.apache.spark:spark-core_{SCALA}:{VERSION}"])
        return maven.compiled("spark", jars, "SparkWork.java")

    def start(self, run: Run) -> None:
        # Workers start their executors with the jars of an installation.
        self.home = run.directory / "spark"
        (self.home / "jars").mkdir(parents=True)
        for jar in [jar for jar in self.classes().split(":") if jar.endswith(".jar")]:
            (self.home / "jars" / Path(jar).name).symlink_to(jar)
        ports = {name: run.port() for name in MASTERS}
        self.pages = {name: run.port() for name in MASTERS}
        self.address = "spark://" + ",".join(f"127.0.0.1:{port}" for port in ports.values())
        self.masters = {name: self.start_master(run, name, ports[name]) for name in MASTERS}
        run.wait_for(self.active_master, "no master is active")
        run.start("worker", self.java(run, "org.apache.spark.deploy.worker.Worker", "--host", "127.0.0.1", "--cores", "2", "--memory", "1g",
                                      "--work-dir", run.directory / "worker", "--webui-port", str(run.port()), self.address),
                  {"SPARK_HOME": str(self.home), "SPARK_SCALA_VERSION": SCALA})
        run.wait_for(lambda: any(self.ask(name).get("aliveworkers") for name in MASTERS), "the worker has not registered")

    def start_master(self, run: Run, name: str, port: int) -> Process:
        return run.start(name, [*KEEP_RUNNING, *self.java(run, "org.apache.spark.deploy.master.Master", "--host", "127.0.0.1", "--port",
                                                          str(port), "--webui-port", str(self.pages[name]))])

    def java(self, run: Run, *arguments: str | Path) -> list[str | Path]:
        command, *rest = maven.java(self.classes(), "512m", *arguments)
        return [command, *maven.OPENED, "-Dspark.deploy.recoveryMode=ZOOKEEPER", f"-Dspark.deploy.zookeeper.url={run.servers.address}",
                f"-Dspark.worker.timeout={WORKER_SECONDS}", *rest]

    def ask(self, name: str) -> dict[str, Any]:
        """What the master's page tells; nothing if the master does not run, or is still starting."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.pages[name]}/json/", timeout=5) as answer:
                return dict(json.load(answer))
        except (OSError, json.JSONDecodeError):
            return {}

    def active_master(self) -> str | None:
        return next((name for name in MASTERS if self.ask(name).get("status") == "ALIVE"), None)

    def work(self, run: Run) -> None:
        # Each application starts a Java process of its own, which takes seconds.
        run.pieces = 2
        run.drive("work", ["finished application"], self.java(run, "SparkWork", self.address, self.home))

    def exercise(self, run: Run) -> None:
        active = self.active_master()
        assert active, "no master is active, although applications have just run"
        with run.pause_of("finished application", "the active master is killed", more=2):
            self.masters[active].kill()
