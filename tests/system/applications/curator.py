"""Curator's own tests. On zkd, each server that they start is a process; Apache's run inside of the tests, as always."""

import time
import zipfile
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

from applications import maven
from applications.run import Application, Process, Run

VERSION = "5.9.0"
MODULES = ("client", "framework", "recipes")
ARTIFACTS = (
    *(f"org.apache.curator:curator-{module}:{VERSION}" for module in (*MODULES, "test")),
    *(f"org.apache.curator:curator-{module}:{VERSION}:tests" for module in MODULES),
    "org.apache.zookeeper:zookeeper:3.9.6",
    "org.junit.platform:junit-platform-console-standalone:1.10.5",
    "org.apache.commons:commons-math:2.2",
    "org.assertj:assertj-core:3.27.7",
    "org.awaitility:awaitility:4.1.1",
    "com.fasterxml.jackson.core:jackson-databind:2.18.1",
    "com.fasterxml.jackson.dataformat:jackson-dataformat-yaml:2.18.1",
    "org.slf4j:slf4j-simple:1.7.36",
)
# Puts a class of its own into the server.
EXCLUDED = {"org.apache.curator.framework.recipes.leader.TestLeaderSelectorEdges"}
# Expires its session inside the client, and then races with the thread that opens the next one. No server has a part in that,
# and on a busy machine it fails as often on Apache.
IGNORED = {"org.apache.curator.TestRetryLoop#testRetryForeverWithSessionFailed"}
# The tests mostly wait, so several Java processes run at a time, with a few classes each.
PROCESSES = 6
CLASSES_MAX = 4
# Curator's own build repeats tests that fail as often.
REPEATED = 2
SECONDS_MAX = 2400


class Curator(Application):
    name = "curator"
    about = f"Curator {VERSION}: its own tests"

    def install(self) -> None:
        self.classes()

    @staticmethod
    def classes() -> str:
        return maven.class_path("curator", ARTIFACTS, without=["ch.qos.logback:*", "org.junit.jupiter:*", "org.junit.platform:*"])

    def play(self, run: Run) -> None:
        classes = self.classes()
        names = sorted(set(test_classes(classes)) - EXCLUDED)
        if run.servers.name == "zkd":
            classes = maven.compiled("curator", classes, "curator/ZooKeeperServerEmbeddedAdapter.java")
        began = time.monotonic()

        def run_classes(first: int) -> dict[str, str | None]:
            some = names[first:first + CLASSES_MAX]
            return self.results(run, self.start_tests(run, classes, f"tests-{first}", [f"--select-class={name}" for name in some]))

        with ThreadPoolExecutor(PROCESSES) as pool:
            results = {name: failure for found in pool.map(run_classes, range(0, len(names), CLASSES_MAX))
                       for name, failure in found.items() if name not in IGNORED}
        failed = {name: failure for name, failure in results.items() if failure}
        assert results, "no test ran"
        run.step(f"{len(results)} tests ran, {len(failed)} failed")
        for turn in range(REPEATED):
            for name in list(failed):
                process = self.start_tests(run, classes, f"again-{turn}-{name.replace('#', '-')}", [f"--select-method={name}"])
                if failure := self.results(run, process).get(name, "did not run"):
                    failed[name] = failure
                else:
                    del failed[name]
        run.measure("tests that passed", len(results) - len(failed))
        run.measure("time for the tests (s)", time.monotonic() - began)
        assert not failed, f"{len(failed)} tests fail:\n" + "\n".join(f"{name}: {failure}" for name, failure in failed.items())

    def start_tests(self, run: Run, classes: str, name: str, selected: list[str]) -> Process:
        logs = run.directory / f"{name}-servers"
        logs.mkdir()
        command, *rest = maven.java(classes, "512m", "org.junit.platform.console.ConsoleLauncher", "execute", *selected,
                                    f"--reports-dir={run.directory / name}", "--details=none", "--disable-banner")
        return run.start(name, [command, f"-Dserver.command={' '.join(run.servers.command())}", f"-Dserver.logs={logs}",
                                f"-Djava.io.tmpdir={logs}",
                                "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
                                "--add-opens=java.base/java.lang=ALL-UNNAMED", *rest])

    @staticmethod
    def results(run: Run, process: Process) -> dict[str, str | None]:
        """{class#method: why it failed, or None}"""
        process.process.wait(SECONDS_MAX)
        found: dict[str, str | None] = {}
        reports = list((run.directory / process.name).glob("TEST-*.xml"))
        assert reports, f"{process.name} has ended without a report"
        for report in reports:
            for test in ElementTree.parse(report).iter("testcase"):
                if test.find("skipped") is None:
                    failures = [part.get("message") or "" for part in test if part.tag in ("failure", "error")]
                    name = f"{test.get('classname')}#{(test.get('name') or '').partition('(')[0]}"
                    found[name] = failures[0].strip()[:300] or "failed" if failures else found.get(name)
        return found


def test_classes(class_path: str) -> Iterable[str]:
    for jar in class_path.split(":"):
        if jar.endswith("-tests.jar"):
            for name in zipfile.ZipFile(jar).namelist():
                if Path(name).name.startswith("Test") and name.endswith(".class") and "$" not in name:
                    yield name.removesuffix(".class").replace("/", ".")
