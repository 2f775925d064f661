"""Flink: two job managers choose one of them in ZooKeeper, and keep their jobs and checkpoints there."""

import json
import urllib.request
from typing import Any

from applications import maven
from applications.run import KEEP_RUNNING, Application, Process, Run

VERSION = "2.3.0"
ARTIFACTS = (*(f"org.apache.flink:flink-{part}:{VERSION}" for part in ("clients", "connector-datagen", "rpc-akka-loader")),
             "org.slf4j:slf4j-simple:1.7.36")
JOB_MANAGERS = ("job-manager-1", "job-manager-2")
CHECKPOINT_MS = 500
# Below the default of 60 s, so that the death of a job manager is noticed sooner.
SESSION_MS = 10_000


class Flink(Application):
    name = "flink"
    about = f"Flink {VERSION} with high availability: jobs and checkpoints"

    def install(self) -> None:
        self.classes()

    @staticmethod
    def classes() -> str:
        return maven.compiled("flink", maven.class_path("flink", ARTIFACTS), "FlinkWork.java")

    def start(self, run: Run) -> None:
        self.last_checkpoint = 0
        self.pages = {name: run.port() for name in JOB_MANAGERS}
        self.job_managers = {name: self.start_job_manager(run, name) for name in JOB_MANAGERS}
        run.start("task-manager", self.java(run, "task-manager", {}, "org.apache.flink.runtime.taskexecutor.TaskManagerRunner"))
        run.wait_for(lambda: (self.ask("overview") or {}).get("taskmanagers"), "the task manager has not registered")

    def start_job_manager(self, run: Run, name: str) -> Process:
        settings: dict[str, object] = {"rest.port": self.pages[name], "rest.bind-port": self.pages[name]}
        program = "org.apache.flink.runtime.entrypoint.StandaloneSessionClusterEntrypoint"
        return run.start(name, [*KEEP_RUNNING, *self.java(run, name, settings, program)])

    def java(self, run: Run, name: str, settings: dict[str, object], program: str) -> list[Any]:
        """The command for a program with a configuration directory of its own."""
        directory = run.directory / f"{name}-conf"
        directory.mkdir(exist_ok=True)
        common: dict[str, object] = {
            "high-availability.type": "zookeeper",
            "high-availability.zookeeper.quorum": run.servers.address,
            "high-availability.zookeeper.client.session-timeout": SESSION_MS,
            "high-availability.storageDir": f"file://{run.directory}/ha",
            "execution.checkpointing.dir": f"file://{run.directory}/checkpoints",
            "execution.checkpointing.interval": f"{CHECKPOINT_MS}ms",
            "restart-strategy.type": "fixed-delay",
            "restart-strategy.fixed-delay.attempts": 1000,
            "restart-strategy.fixed-delay.delay": "100ms",
            "jobmanager.rpc.address": "127.0.0.1",
            # For a busy machine.
            "pekko.ask.timeout": "120s",
            "web.timeout": 120_000,
            "client.timeout": "120s",
            "rest.address": "127.0.0.1",
            "rest.bind-address": "127.0.0.1",
            "taskmanager.host": "127.0.0.1",
            "io.tmp.dirs": run.directory / "tmp",
            "taskmanager.numberOfTaskSlots": 4,
            # Flink's scripts would calculate these.
            "taskmanager.cpu.cores": 2,
            "taskmanager.memory.framework.heap.size": "128mb",
            "taskmanager.memory.framework.off-heap.size": "128mb",
            "taskmanager.memory.task.heap.size": "128mb",
            "taskmanager.memory.task.off-heap.size": "0b",
            "taskmanager.memory.network.min": "64mb",
            "taskmanager.memory.network.max": "64mb",
            "taskmanager.memory.managed.size": "16mb",
            "taskmanager.memory.jvm-metaspace.size": "256mb",
            "taskmanager.memory.jvm-overhead.min": "192mb",
            "taskmanager.memory.jvm-overhead.max": "192mb",
        }
        (directory / "config.yaml").write_text("".join(f"{key}: {value}\n" for key, value in {**common, **settings}.items()))
        command, *rest = maven.java(self.classes(), "512m", program)
        arguments = [directory] if program == "FlinkWork" else ["--configDir", directory]
        return [command, *maven.OPENED, *rest, *arguments]

    def ask(self, path: str) -> Any:
        """Asks a job manager that runs; returns None if it does not know the answer now."""
        for name, process in self.job_managers.items():
            if process.is_running:
                try:
                    with urllib.request.urlopen(f"http://127.0.0.1:{self.pages[name]}/{path}", timeout=10) as answer:
                        return json.load(answer)
                except OSError:
                    pass
        return None

    def work(self, run: Run) -> None:
        run.drive("work", ["job"], self.java(run, "work", {}, "FlinkWork"))
        run.repeat("checkpoint", self.wait_for_checkpoint)

    def wait_for_checkpoint(self) -> None:
        """Returns if the long job has completed one more checkpoint."""
        for job in (self.ask("jobs/overview") or {"jobs": []})["jobs"]:
            if job["name"] == "numbers":
                latest = (self.ask(f"jobs/{job['jid']}/checkpoints") or {}).get("latest", {}).get("completed")
                if latest and latest["id"] > self.last_checkpoint:
                    self.last_checkpoint = latest["id"]
                    return
        raise OSError("there is no new checkpoint yet")

    def exercise(self, run: Run) -> None:
        address = run.servers.data("/flink/default/leader/rest_server/connection_info")
        leader = next(name for name in JOB_MANAGERS if f":{self.pages[name]}".encode() in address)
        with run.pause_of("checkpoint", "the leading job manager is killed"):
            self.job_managers[leader].kill()

    def check(self, run: Run) -> None:
        assert "WRONG NUMBER" not in (run.directory / "task-manager.log").read_text(), "a checkpoint was restored wrongly"
