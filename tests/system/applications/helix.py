"""Helix: a controller, elected in ZooKeeper, tells the members of a cluster which partitions they serve."""

import json

from applications import maven
from applications.run import Application, Process, Run

VERSION = "2.0.1"
CLUSTER = "orders"
CONTROLLERS = ("controller-1", "controller-2")


class Helix(Application):
    name = "helix"
    about = f"Helix {VERSION}: partitions of new resources"

    def install(self) -> None:
        self.classes()

    @staticmethod
    def classes() -> str:
        jars = maven.class_path("helix", [f"org.apache.helix:helix-core:{VERSION}"])
        return maven.compiled("helix", jars, "HelixWork.java")

    def start(self, run: Run) -> None:
        # The instances make the cluster, which the controllers need.
        run.drive("work", ["resource"], maven.java(self.classes(), "512m", "HelixWork", run.servers.address, CLUSTER))
        run.wait_for(lambda: "ready" in (run.directory / "work.log").read_text(), "the cluster has not been made")
        self.controllers = {name: self.start_controller(run, name) for name in CONTROLLERS}
        run.wait_for(lambda: "LEADER" in run.servers.children(f"/{CLUSTER}/CONTROLLER"), "no controller leads")

    def start_controller(self, run: Run, name: str) -> Process:
        return run.start(name, maven.java(self.classes(), "256m", "org.apache.helix.controller.HelixControllerMain",
                                          "--zkSvr", run.servers.address, "--cluster", CLUSTER, "--controllerName", name))

    def work(self, run: Run) -> None:
        """The work has begun with `start`."""

    def exercise(self, run: Run) -> None:
        leader = json.loads(run.servers.data(f"/{CLUSTER}/CONTROLLER/LEADER"))["id"]
        with run.pause_of("resource", "the leading controller is killed"):
            self.controllers[leader].kill()
