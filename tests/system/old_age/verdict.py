"""Judges the trend of each figure since the tenth minute, and compares the run's amounts with those required."""

import math
import statistics
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from old_age.measurements import Sample

FULL_MINUTES = 120
FULL_AMOUNTS = {
    "writes": 200_000_000, "sessions": 1_000_000, "elections": 500, "elections without a restart": 400,
    "backups": 200, "purges": 100, "tenants": 5000, "applications": 200,
}
BASELINE_MINUTE = 10
GROWTH_MAX = 0.1
# Growth counts only if it is this many standard errors above 0. Memory varies by a tenth from one cycle to the next.
ERRORS_MIN = 5
# The unit of figures that depend on the machine's load. They are shown, and their relative counterparts are checked.
UNCHECKED_UNIT = "µs"


def required_amounts(minutes: int) -> Counter[str]:
    return Counter({name: math.ceil(full * minutes / FULL_MINUTES) for name, full in FULL_AMOUNTS.items()})


@dataclass(frozen=True)
class Trend:
    """The least-squares line through a figure's values in consecutive cycles. `error` is the standard error of `last - first`."""

    first: float
    last: float
    error: float

    @staticmethod
    def through(values: list[float]) -> Trend:
        cycles = range(len(values))
        slope, intercept = statistics.linear_regression(cycles, values)
        residuals = [value - (intercept + slope * cycle) for cycle, value in enumerate(values)]
        # A line through two values fits exactly.
        variance = sum(residual**2 for residual in residuals) / max(len(values) - 2, 1)
        slope_error = math.sqrt(variance / (len(values) * statistics.pvariance(cycles)))
        return Trend(first=intercept, last=intercept + slope * cycles[-1], error=slope_error * cycles[-1])

    @property
    def is_growing(self) -> bool:
        growth = self.last - self.first
        return growth > GROWTH_MAX * self.first and growth > ERRORS_MIN * self.error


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
        early_cycles = sum(at <= minute for at, _ in samples)
        baseline = min(max(early_cycles, 1), len(samples) - 1) - 1
        judged = samples[baseline:]
        self.row("Trend", (f"minute {judged[0][0]:.0f}", f"minute {judged[-1][0]:.0f}", "change", "error"))
        for name in sorted(samples[0][1]):
            values = [sample[name] for _, sample in judged]
            trend = Trend.through(values)
            # The line of a steep curve can begin at 0 or below.
            scale = max(trend.first, min(values))
            cells = (f"{trend.first:,.2f}", f"{trend.last:,.2f}", f"{(trend.last - trend.first) / scale:+.1%}", f"±{trend.error / scale:.1%}")
            self.row(name, cells, None if name.endswith(UNCHECKED_UNIT) else not trend.is_growing)
