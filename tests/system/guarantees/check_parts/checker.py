"""Builds and runs the Go program in checker/, which has the clients and the checks."""
import contextlib
import hashlib
import json
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from support.waiting import PATIENCE_SECONDS, wait_until

SOURCES = Path(__file__).resolve().parent.parent / "checker"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "zkd-tests" / "guarantees"
# The clients must get this many writes acknowledged between two faults.
WRITES_BETWEEN_FAULTS = 300


def program() -> Path:
    """Builds it, unless the cache has it for these sources. Only the first build needs a network."""
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in sorted(SOURCES.iterdir()))).hexdigest()
    built = CACHE / f"checker-{digest[:12]}"
    if not built.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        unfinished = built.with_suffix(f".{os.getpid()}")
        subprocess.run(["go", "build", "-buildvcs=false", "-o", unfinished, "."], cwd=SOURCES, check=True)
        unfinished.replace(built)
    return built


def promises() -> list[str]:
    return subprocess.check_output([program(), "promises"], text=True).split()


@dataclass
class Verdict:
    """As in checker/promises.go."""

    name: str
    is_zkd_only: bool
    unit: str
    cases: int
    undecided: int
    violations: int
    like_apache: int
    examples: list[str]

    def add(self, other: Verdict) -> None:
        self.cases += other.cases
        self.undecided += other.undecided
        self.violations += other.violations
        self.like_apache += other.like_apache
        self.examples = other.examples or self.examples


def check(history: Path) -> tuple[int, list[Verdict]]:
    """Returns the number of requests that have got a response, and the verdicts."""
    report = json.loads(subprocess.check_output([program(), "check", history]))
    return report["operations"], [Verdict(**fields) for fields in report["verdicts"]]


class NoWrites(AssertionError):
    """The clients get no writes acknowledged."""


class NoFinalReads(AssertionError):
    """The clients could not read what each server has in the end. Their history up to there is complete."""


class Clients:
    """The running clients."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdin and process.stdout
        self.process, self.input, self.output = process, process.stdin, process.stdout
        self.read_count()

    def read_count(self) -> int:
        line = self.output.readline()
        assert line, f"the clients have exited with status {self.process.wait()}"
        return int(line)

    def note(self, text: str) -> int:
        """Adds a note to the history, unless it is empty. Returns the number of acknowledged writes."""
        print(text, file=self.input, flush=True)
        return self.read_count()

    def wait_for_writes(self) -> None:
        goal = self.note("") + WRITES_BETWEEN_FAULTS
        try:
            wait_until(lambda: self.note("") >= goal, "the clients get no writes acknowledged")
        except AssertionError as error:
            raise NoWrites(error) from None


@contextlib.contextmanager
def running_clients(history: Path, addresses: list[str], options: list[str]) -> Iterator[Clients]:
    """At the end of the block the clients stop, and read what each server has. So all servers must serve then."""
    command = [str(program()), "record", f"-patience={PATIENCE_SECONDS}s", *options, str(history), *addresses]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield Clients(process)
        except BaseException:
            process.terminate()
            raise
    if process.returncode != 0:
        raise NoFinalReads(f"the clients have exited with status {process.returncode}")
