"""Rows about a failover: the pause in writes, measured by tests/system/faults/failover_time.py, and who is disconnected."""

import contextlib
import signal

from faults.failover_time import MeasuredEnsemble

from .bench import Bench
from .record import Report
from .rows import BYSTANDERS, Row
from .server_kinds import server_kind
from .servers import Client

SIGNALS = {"leader-killed": signal.SIGKILL, "leader-stopped": signal.SIGTERM, "leader-frozen": signal.SIGSTOP}


def measure(bench: Bench, rows: list[Row]) -> None:
    for row in rows:
        with bench.attempt(f"row {row.name}"), contextlib.ExitStack() as stack:
            ensembles = {kind: MeasuredEnsemble(server_kind(bench, kind)) for kind in bench.contenders}
            for one in ensembles.values():
                stack.enter_context(one.ensemble)
                stack.callback(one.stop)
                one.set_up()
            for number in range(1, bench.options.failovers + 1):
                for kind, one in ensembles.items():
                    bench.keep(row, kind, number, fail_over(one, SIGNALS[row.name]))


def fail_over(measured: MeasuredEnsemble, signal_number: int) -> Report:
    ensemble = measured.ensemble
    leader = ensemble.wait_for_roles()
    followers = [member for member in ensemble if member is not leader]
    with contextlib.ExitStack() as stack:
        bystanders = [stack.enter_context(ensemble.client(followers[number % len(followers)])) for number in range(BYSTANDERS)]
        measured.measure(signal_number)
        return {"gap_ms": measured.gaps_ms[signal_number][-1], "disconnected": sum(map(is_disconnected, bystanders))}


def is_disconnected(client: Client) -> bool:
    """This client never reconnects, so a response proves that its connection has lasted."""
    try:
        client.close_session()
    except (OSError, EOFError):
        return True
    return False
