"""HDFS with high availability: failover controllers choose the active NameNode in ZooKeeper."""

from pathlib import Path

from applications import maven
from applications.hbase import write_site
from applications.run import Application, Run

VERSION = "3.4.2"
ARTIFACTS = [f"org.apache.hadoop:hadoop-{part}:{VERSION}" for part in ("common", "hdfs", "hdfs-client")]
SERVICE = "orders"
NAME_NODES = ("nn1", "nn2")
# ZooKeeper's own default for a failover controller.
SESSION_MS = 10_000
# Servers do not start without the directories of their web pages, which the Maven packages lack.
WEB_PAGES = ("journal", "hdfs", "datanode")


class Hdfs(Application):
    name = "hdfs"
    about = f"HDFS {VERSION} with two NameNodes: files"

    def install(self) -> None:
        self.classes()

    @staticmethod
    def classes() -> str:
        return maven.compiled("hdfs", maven.class_path("hdfs", ARTIFACTS), "HdfsWork.java")

    def start(self, run: Run) -> None:
        self.configuration = self.common_settings(run)
        run.start("journal-node", self.java(run, "journal-node", "org.apache.hadoop.hdfs.qjournal.server.JournalNode"))
        run.wait_for_port(int(str(self.configuration["dfs.journalnode.rpc-address"]).partition(":")[2]))
        first, second = NAME_NODES
        name_node, controller = "org.apache.hadoop.hdfs.server.namenode.NameNode", "org.apache.hadoop.hdfs.tools.DFSZKFailoverController"
        run.command("format", self.java(run, first, name_node, "-format", "-nonInteractive"))
        run.command("format-zk", self.java(run, first, controller, "-formatZK", "-nonInteractive"))
        self.processes = {first: [run.start(first, self.java(run, first, name_node))]}
        run.command("bootstrap", self.java(run, second, name_node, "-bootstrapStandby", "-nonInteractive"))
        self.processes[second] = [run.start(second, self.java(run, second, name_node))]
        for name in NAME_NODES:
            self.processes[name].append(run.start(f"{name}-controller", self.java(run, name, controller)))
        data_node = run.start("data-node", self.java(run, "data-node", "org.apache.hadoop.hdfs.server.datanode.DataNode"))
        run.wait_for(lambda: run.servers.children(f"/hadoop-ha/{SERVICE}"), "no NameNode is active")
        run.wait_for(lambda: data_node.log_text().count("Successfully sent block report") >= len(NAME_NODES),
                     "a NameNode does not know the DataNode")

    @staticmethod
    def common_settings(run: Run) -> dict[str, object]:
        def address() -> str:
            return f"127.0.0.1:{run.port()}"

        journal = address()
        settings: dict[str, object] = {
            "fs.defaultFS": f"hdfs://{SERVICE}",
            "ha.zookeeper.quorum": run.servers.address,
            "ha.zookeeper.session-timeout.ms": SESSION_MS,
            "dfs.nameservices": SERVICE,
            f"dfs.ha.namenodes.{SERVICE}": ",".join(NAME_NODES),
            "dfs.ha.automatic-failover.enabled": "true",
            "dfs.ha.fencing.methods": "shell(/bin/true)",
            f"dfs.client.failover.proxy.provider.{SERVICE}": "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
            # By default a client sleeps for random times of up to 22 s, which would hide how long the failover takes.
            "dfs.client.failover.sleep.max.millis": 500,
            "dfs.client.failover.max.attempts": 1000,
            "dfs.namenode.shared.edits.dir": f"qjournal://{journal}/{SERVICE}",
            "dfs.journalnode.rpc-address": journal,
            "dfs.journalnode.http-address": address(),
            "dfs.journalnode.edits.dir": run.directory / "journal",
            "dfs.datanode.address": address(),
            "dfs.datanode.http.address": address(),
            "dfs.datanode.ipc.address": address(),
            "dfs.datanode.data.dir": run.directory / "data",
            "dfs.replication": 1,
            "hadoop.tmp.dir": run.directory / "tmp",
        }
        for name in NAME_NODES:
            settings[f"dfs.namenode.rpc-address.{SERVICE}.{name}"] = address()
            settings[f"dfs.namenode.http-address.{SERVICE}.{name}"] = address()
            settings[f"dfs.ha.zkfc.port.{SERVICE}.{name}"] = run.port()
        return settings

    def java(self, run: Run, name: str, *arguments: str) -> list[str | Path]:
        """The command for a program with a configuration directory of its own."""
        own: dict[str, object] = {"dfs.namenode.name.dir": run.directory / name}
        if name in NAME_NODES:
            own["dfs.ha.namenode.id"] = name
        for file in ("core-site.xml", "hdfs-site.xml"):
            write_site(run.directory / f"{name}-conf" / file, {**self.configuration, **own})
        for pages in WEB_PAGES:
            (run.directory / f"{name}-conf" / "webapps" / pages).mkdir(parents=True, exist_ok=True)
        return maven.java(f"{run.directory}/{name}-conf:{self.classes()}", "256m", *arguments)

    def work(self, run: Run) -> None:
        run.drive("work", ["file"], self.java(run, "client", "HdfsWork"))

    def exercise(self, run: Run) -> None:
        active = next(name for name in NAME_NODES if name.encode() in run.servers.data(f"/hadoop-ha/{SERVICE}/ActiveBreadCrumb"))
        with run.pause_of("file", "the active NameNode and its controller are killed"):
            for process in reversed(self.processes[active]):
                process.kill()
