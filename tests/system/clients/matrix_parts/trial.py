"""Runs the clients of one column side by side. A client that fails drops out, and the others go on."""
import contextlib
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from clients.matrix_parts.cluster import Cluster
from clients.matrix_parts.libraries import Library
from clients.matrix_parts.scenario import Application
from support.client import Refused

FAILURES = (AssertionError, OSError, EOFError, Refused, subprocess.TimeoutExpired)


class Trial(contextlib.ExitStack):
    """What a column adds to this stack lasts until all clients have finished."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.cluster = cluster
        self.applications: dict[Library, Application] = {}
        self.failures: dict[Library, str] = {}

    @property
    def survivors(self) -> list[Application]:
        return [app for library, app in self.applications.items() if library not in self.failures]

    def each(self, step: Callable[[Application], object], one_at_a_time: bool = False) -> None:
        def attempt(app: Application) -> None:
            try:
                step(app)
            except FAILURES as failure:
                self.failures[app.library] = str(failure) or repr(failure)
                app.driver.kill()

        with ThreadPoolExecutor(1 if one_at_a_time else len(self.applications)) as pool:
            list(pool.map(attempt, self.survivors))

    def run(self, libraries: list[Library], disturb: Callable[[Trial], None]) -> None:
        with self:
            self.callback(lambda: self.cluster.kill(*self.cluster.running))
            try:
                self.cluster.start(*self.cluster.hosts)
                for library in libraries:
                    self.applications[library] = Application(library, self.cluster)
                    self.callback(self.applications[library].driver.kill)
                self.each(Application.connect)
                self.each(Application.begin)
                if self.survivors:
                    disturb(self)
                self.each(Application.finish)
            except FAILURES as failure:
                for library in libraries:
                    self.failures.setdefault(library, "the column has failed: %r" % failure)
