"""Compares the end of a run with its tenth minute, and its amounts with those required."""

import math
import statistics
from collections import Counter
from collections.abc import Iterable

from old_age.measurements import Sample

FULL_MINUTES = 120
FULL_AMOUNTS = {
    "writes": 200_000_000, "sessions": 1_000_000, "elections": 500, "elections without a restart": 400,
    "backups": 200, "purges": 100, "tenants": 5000, "applications": 200,
}
BASELINE_MINUTE = 10
GROWTH_MAX = 0.1
# Each figure is the median of this many cycles.
WINDOW = 5
# The unit of figures that depend on the machine's load. They are shown, and their relative counterparts are checked.
UNCHECKED_UNIT = "µs"


def required_amounts(minutes: int) -> Counter[str]:
    return Counter({name: math.ceil(full * minutes / FULL_MINUTES) for name, full in FULL_AMOUNTS.items()})


class Verdict:
    """Prints the final table. `failures` names the rows that have failed."""

    def __init__(self) -> None:
        self.failures: list[str] = []

    def row(self, name: str, cells: Iterable[str], is_good: bool | None = None) -> None:
        print(f"{name:<64}{''.join(f'{cell:>14}' for cell in cells)}  { {None: '', True: 'ok', False: 'FAILED'}[is_good]}".rstrip())
        if is_good is False:
            self.failures.append(name)

    def check_amounts(self, required: Counter[str], amounts: Counter[str], seconds: float) -> None:
        self.row("Amount", ("required", "reached", "per minute"))
        for name, least in required.items():
            reached = amounts[name]
            self.row(name, (f"{least:,}", f"{reached:,}", f"{reached * 60 / seconds:,.1f}"), reached >= least)

    def check_ends(self, ends: Iterable[str], seen: set[str]) -> None:
        self.row("Counter that ran over", ())
        for end in ends:
            self.row(end, ("", "", ""), end in seen)

    def check_growth(self, samples: list[tuple[float, Sample]]) -> None:
        """`samples` has the minute in which each cycle ended. There must be at least two."""
        minute = min(BASELINE_MINUTE, samples[-1][0] / 2)
        early = min(max(sum(at <= minute for at, _ in samples), 1), len(samples) - 1)
        windows = samples[:early][-WINDOW:], samples[early:][-WINDOW:]
        self.row("Figure", (*(f"minute {window[-1][0]:.0f}" for window in windows), "change"))
        for name in sorted(samples[0][1]):
            before, after = (statistics.median(sample[name] for _, sample in window) for window in windows)
            is_good = None if name.endswith(UNCHECKED_UNIT) else after <= before * (1 + GROWTH_MAX)
            self.row(name, (f"{before:,.2f}", f"{after:,.2f}", f"{after / before - 1:+.1%}"), is_good)
