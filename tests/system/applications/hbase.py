"""HBase: two masters choose one of them in ZooKeeper, which also knows the region servers that are alive."""

from pathlib import Path
from xml.sax.saxutils import escape

from applications import maven
from applications.run import Application, Process, Run

VERSION = "2.6.4-hadoop3"
MASTERS = ("master-1", "master-2")
REGION_SERVERS = ("region-server-1", "region-server-2")
MAIN_CLASSES = {**dict.fromkeys(MASTERS, "org.apache.hadoop.hbase.master.HMaster"),
                **dict.fromkeys(REGION_SERVERS, "org.apache.hadoop.hbase.regionserver.HRegionServer")}
# Below the default of 90 s, so that the death of a server is noticed sooner.
SESSION_MS = 10_000


def write_site(file: Path, settings: dict[str, object]) -> None:
    """Writes settings in the format of Hadoop and HBase."""
    properties = "".join(f"<property><name>{key}</name><value>{escape(str(value))}</value></property>\n"
                         for key, value in settings.items())
    file.parent.mkdir(exist_ok=True)
    file.write_text(f"<configuration>\n{properties}</configuration>\n")


class HBase(Application):
    name = "hbase"
    about = f"HBase {VERSION.partition('-')[0]}: rows and new tables"

    def install(self) -> None:
        self.classes()

    @staticmethod
    def classes() -> str:
        jars = maven.class_path("hbase", [f"org.apache.hbase:hbase-server:{VERSION}"])
        return maven.compiled("hbase", jars, "HBaseWork.java")

    def start(self, run: Run) -> None:
        self.processes = {name: self.start_server(run, name) for name in MAIN_CLASSES}
        run.wait_for(lambda: len(run.servers.children("/hbase/rs")) == len(REGION_SERVERS), "a region server has not registered")

    def start_server(self, run: Run, name: str) -> Process:
        write_site(run.directory / f"{name}-conf" / "hbase-site.xml", {
            "hbase.cluster.distributed": "true",
            "hbase.rootdir": f"file://{run.directory}/hbase",
            "hbase.tmp.dir": run.directory / f"{name}-tmp",
            # Without HDFS there is no other way. The files survive the death of a server, but not that of the machine.
            "hbase.unsafe.stream.capability.enforce": "false",
            "hbase.wal.provider": "filesystem",
            "hbase.zookeeper.quorum": run.servers.address,
            "zookeeper.session.timeout": SESSION_MS,
            "hbase.master.hostname": "localhost",
            "hbase.regionserver.hostname": "localhost",
            "hbase.master.port": run.port(),
            "hbase.regionserver.port": run.port(),
            "hbase.master.info.port": -1,
            "hbase.regionserver.info.port": -1,
        })
        classes = f"{run.directory}/{name}-conf:{self.classes()}"
        return run.start(name, maven.java(classes, "512m", MAIN_CLASSES[name], "start"))

    def work(self, run: Run) -> None:
        run.drive("work", ["row", "table"], maven.java(self.classes(), "256m", "HBaseWork", run.servers.address))

    def exercise(self, run: Run) -> None:
        active = next(name for name in MASTERS if "Registered as active master" in self.processes[name].log_text())
        with run.pause_of("table", "the active master is killed"):
            self.processes[active].kill()
        with run.pause_of("row", "a region server is killed", more=50):
            self.processes[REGION_SERVERS[0]].kill()
