"""Spring Cloud Zookeeper: programs register their services in ZooKeeper, and find those of others there."""

import itertools
import json
import time
import urllib.request

from applications import maven
from applications.run import Application, Process, Run

BOOT, CLOUD = "3.5.16", "2025.0.0"
REQUEST_SECONDS_MAX = 60


class Spring(Application):
    name = "spring"
    about = f"Spring Cloud Zookeeper {CLOUD}: service discovery"

    def install(self) -> None:
        self.classes()

    @staticmethod
    def classes() -> str:
        jars = maven.class_path(
            "spring", ["org.springframework.cloud:spring-cloud-starter-zookeeper-discovery",
                       "org.springframework.boot:spring-boot-starter-web"],
            [f"org.springframework.boot:spring-boot-dependencies:{BOOT}",
             f"org.springframework.cloud:spring-cloud-dependencies:{CLOUD}"])
        return maven.compiled("spring", jars, "SpringNode.java")

    def start(self, run: Run) -> None:
        self.program = self.classes()
        self.ports = [run.port(), run.port()]
        # Any numbers: nobody listens there.
        self.numbers = itertools.count(1)
        self.nodes = {port: self.start_node(run, port) for port in self.ports}
        run.wait_for(lambda: all(self.finds(one, other) for one in self.ports for other in self.ports),
                     "the two programs do not find each other")

    def start_node(self, run: Run, port: int) -> Process:
        return run.start(f"node-{port}", maven.java(
            self.program, "256m", "SpringNode", "--spring.application.name=orders", "--server.address=127.0.0.1",
            f"--server.port={port}", "--spring.cloud.zookeeper.discovery.instance-host=127.0.0.1",
            "--spring.cloud.zookeeper.session-timeout=30s", f"--spring.cloud.zookeeper.connect-string={run.servers.address}"))

    def ask(self, port: int, path: str, body: bytes | None = None) -> bytes:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/{path}", body, REQUEST_SECONDS_MAX) as answer:
            return bytes(answer.read())

    def found_by(self, port: int) -> set[int]:
        """The ports of all instances of the service that this program finds."""
        return set(json.loads(self.ask(port, "ports")))

    def finds(self, port: int, instance: int) -> bool | None:
        """Whether the program at `port` finds this instance; None if it does not answer."""
        try:
            return instance in self.found_by(port)
        except OSError:
            return None

    def carries_out(self, port: int, request: str) -> bool:
        try:
            self.ask(port, request, b"")
            return True
        except OSError:
            return False

    def work(self, run: Run) -> None:
        first, second = self.ports

        def look_up() -> None:
            # When Curator has connected again, it deletes each registration and creates it anew.
            if second not in self.found_by(first):
                raise OSError(f"the instance at port {second} is not found")

        def come_and_go() -> None:
            number = next(self.numbers)
            run.wait_for(lambda: self.carries_out(first, f"register/{number}"), f"instance {number} cannot be registered")
            run.wait_for(lambda: self.finds(second, number) is True, f"instance {number} is not found")
            run.wait_for(lambda: self.carries_out(first, f"deregister/{number}"), f"instance {number} cannot be deregistered")
            run.wait_for(lambda: self.finds(second, number) is False, f"instance {number} is not forgotten")

        run.repeat("look-up", look_up, 0.02)
        run.repeat("registration", come_and_go, 0.02)

    def exercise(self, run: Run) -> None:
        first, second = self.ports
        began = time.monotonic()
        self.nodes[second].kill()
        run.wait_for(lambda: self.finds(first, second) is False, "an instance that was killed is not forgotten")
        run.measure("an instance is killed: time until others forget it (s)", time.monotonic() - began)
        self.nodes[second] = self.start_node(run, second)
        run.wait_for(lambda: self.finds(first, second), "an instance that has restarted is not found")

    def check(self, run: Run) -> None:
        first, second = self.ports
        found = self.found_by(first)
        assert found >= set(self.ports), f"the instances {self.ports} run, and Spring finds {found}"
        # An instance that is deregistered while Curator creates all registrations anew can come back. It goes with the session.
        self.nodes[first].stop()
        run.wait_for(lambda: self.found_by(second) == {second}, "instances of a program that has ended are still found")
