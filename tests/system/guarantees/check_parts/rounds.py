"""One ensemble under load and faults, and the sum of several."""
import random
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from guarantees.check_parts import checker
from guarantees.check_parts.checker import Verdict
from guarantees.check_parts.cluster import Cluster, Plan, Timing, running_cluster
from guarantees.check_parts.faults import OVERLAPS, Fault
from guarantees.check_parts.recipe_faults import RecipeFault
from guarantees.check_parts.recipe_site import running_site

HISTORY = "history.jsonl"
Item = TypeVar("Item")


@dataclass
class Tally:
    """What the histories so far have shown. With an Apache member, the promises that only zkd makes are not demanded, and
    Apache's known bugs are only counted."""

    is_all_zkd: bool
    operations: int = 0
    faults: Counter[str] = field(default_factory=Counter)
    verdicts: dict[str, Verdict] = field(default_factory=dict)

    def add(self, history: Path) -> None:
        operations, verdicts = checker.check(history)
        self.operations += operations
        for verdict in verdicts:
            if self.verdicts.setdefault(verdict.name, verdict) is not verdict:
                self.verdicts[verdict.name].add(verdict)

    def is_demanded(self, verdict: Verdict) -> bool:
        return self.is_all_zkd or not verdict.is_zkd_only

    def excused(self, verdict: Verdict) -> int:
        return 0 if self.is_all_zkd else verdict.like_apache

    def outcome(self, verdict: Verdict) -> str:
        if not self.is_demanded(verdict):
            return "not demanded"
        if verdict.violations > self.excused(verdict):
            return "VIOLATED"
        return "TIMED OUT" if verdict.undecided else "ok" if verdict.cases else "NOT CHECKED"

    def count_violations(self) -> int:
        demanded = filter(self.is_demanded, self.verdicts.values())
        return sum(verdict.violations - self.excused(verdict) for verdict in demanded)

    def with_outcome(self, *outcomes: str) -> list[str]:
        return [name for name, verdict in self.verdicts.items() if self.outcome(verdict) in outcomes]

    def print(self) -> None:
        for name, verdict in self.verdicts.items():
            violations = f"; {verdict.violations:,} violations" if verdict.violations else ""
            if self.excused(verdict):
                violations += f", of which a known bug of Apache explains {self.excused(verdict):,}"
            print(f"{self.outcome(verdict):<13}{name:<21}{verdict.cases:>9,} {verdict.unit}{violations}")
        for name in self.with_outcome("VIOLATED"):
            print(*(f"\n{name}: {example}" for example in self.verdicts[name].examples), sep="", end="\n\n")


@dataclass
class Campaign:
    """Rounds that share one sequence of faults."""

    faults: list[Fault]
    rng: random.Random
    tally: Tally

    def __post_init__(self) -> None:
        self.upcoming = self.shuffled_faults()

    def shuffled_faults(self) -> Iterator[Fault]:
        """The kinds take turns, and so do the faults within each kind."""
        kinds = sorted({fault.kind for fault in self.faults})
        faults_of = {kind: self.shuffled([fault for fault in self.faults if fault.kind == kind]) for kind in kinds}
        # Overlapping faults have the most combinations.
        turns = kinds + [OVERLAPS] * 2 if OVERLAPS in kinds else kinds
        return (next(faults_of[kind]) for kind in self.shuffled(turns))

    def shuffled(self, items: list[Item]) -> Iterator[Item]:
        while True:
            yield from self.rng.sample(items, len(items))

    def has_had_each_kind_of_fault(self) -> bool:
        return all(self.tally.faults[fault.kind] for fault in self.faults)

    def run_round(self, plan: Plan, directory: Path, until: float) -> None:
        """Runs a new ensemble until this time on the monotonic clock, and checks it. Leaves all its files in `directory`."""
        failure: AssertionError | None = None
        with running_cluster(plan, directory) as cluster:
            lock_outs = cluster.lock_outs
            addresses = [f"{member.host}:{member.port}" for member in cluster]
            # Apache may give a client that reuses request IDs the response to an older request.
            options = [f"-seed={self.rng.getrandbits(32)}", f"-restart-xids={self.tally.is_all_zkd}",
                       *(lock_outs.client_options if lock_outs else ())]
            try:
                with checker.running_clients(directory / HISTORY, addresses, options) as clients:
                    clients.wait_for_writes()
                    try:
                        self.inject_faults(cluster, plan.timing, clients, until)
                    except checker.NoWrites as error:
                        # The servers may have lost the znodes that the clients write to, which the history then shows.
                        failure = error
            except checker.NoFinalReads as error:
                # The history may show what has broken that server.
                failure = failure or error
            try:
                cluster.assert_no_errors()
            except AssertionError as error:
                failure = error
        # Only now are the servers' logs beside the history.
        self.tally.add(directory / HISTORY)
        if failure and not self.tally.with_outcome("VIOLATED"):
            raise failure

    def inject_faults(self, cluster: Cluster, timing: Timing, clients: checker.Clients, until: float) -> None:
        lock_outs = cluster.lock_outs
        while True:
            cluster.flush_for_apache()
            fault = next(self.upcoming)
            fault.inject(cluster, timing, self.rng, clients.note)
            self.tally.faults[fault.kind] += 1
            cluster.wait_for_roles()
            clients.wait_for_writes()
            if lock_outs:
                lock_outs.lock_out(clients.note)
                lock_outs = None
            elif time.monotonic() >= until and self.has_had_each_kind_of_fault():
                break


def run_recipe_round(fault: RecipeFault, plan: Plan, programs: dict[str, list[str]], directory: Path, tally: Tally) -> None:
    """Leaves the history and the servers' logs in `directory`."""
    size = 1 if fault.is_standalone else len(plan.kinds) - plan.observers
    with running_site(plan, size, fault.zkd_settings, programs, directory) as site:
        site.history.note(fault.name)
        try:
            fault.action(site)
        finally:
            site.history.save(directory / HISTORY)
        for member in site:
            member.assert_not_crashed()
    tally.add(directory / HISTORY)
    tally.faults["under recipes"] += 1
