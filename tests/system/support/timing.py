"""Checks of how long something takes. A busy machine can fail them, so scripts/test-peers repeats a test that fails only these.

    expect_in_time(seconds < 10, "expected that it takes less than 10 s, it took %.1f s" % seconds)
    sys.exit(run_with_time_limits(main))

A missed limit does not end the test. All later checks still run, and any failure of theirs decides the exit status.
"""
import os
from collections.abc import Callable

# The exit status of a test that has run to its end, and has failed nothing but time limits.
TOO_SLOW = os.EX_TEMPFAIL

# None outside of run_with_time_limits, where nobody would report them.
_missed: list[str] | None = None


def expect_in_time(is_in_time: bool, complaint: str) -> None:
    """Notes a missed time limit. Only for durations and rates: never for the content of a response or of a tree."""
    assert _missed is not None, "the test is wrong: it has time limits, and does not call run_with_time_limits"
    if not is_in_time:
        print("too slow: %s" % complaint, flush=True)
        _missed.append(complaint)


def run_with_time_limits(main: Callable[[], int | None]) -> int:
    """Runs a test and returns its exit status."""
    global _missed
    _missed = []
    status = main()
    if status or not _missed:
        return status or 0
    print("only time limits were missed: %s" % "; ".join(_missed))
    return TOO_SLOW
