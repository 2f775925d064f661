"""Merges the latency histograms of several runs of `zkd bench --histogram`."""

import itertools
from collections import Counter

from .record import Report


def quantile_us(reports: list[Report], quantile: float) -> float:
    """Of the requests of all runs together."""
    counts: Counter[float] = Counter()
    for report in reports:
        counts.update(dict(zip(report["histogram_us"], report["histogram_ops"], strict=True)))
    latencies, wanted = sorted(counts), quantile * counts.total()
    below = itertools.accumulate(counts[latency] for latency in latencies)
    return next(latency for latency, count in zip(latencies, below, strict=True) if count >= wanted)
