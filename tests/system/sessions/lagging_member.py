"""Does a member that lags keep its clients, and does `zkd status` say that it lags?

    tests/system/run sessions/lagging_member.py --zkd target/release/zkd        (as root)

An observer is behind a thin link. A burst of writes takes twice as long to get there as the session timeout of its reader.
The reader must keep its connection and its ephemeral znode, and gets stale data meanwhile. Distance alone must not count as lag.
"""
import json
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

from support.client import Client
from support.codes import EPHEMERAL
from support.comparisons import assert_equal
from support.distance import Distance, long_lines
from support.ensemble import Ensemble, Member, zkd
from support.named_hosts import enter_network
from support.network_namespaces import PartitionedEnsemble
from support.program import argument_parser
from support.request_bodies import set_data_body
from support.waiting import wait_until

SIZE = 4
OBSERVER = 4
THIN_LINK = Distance((150,), mbit=8)
# The shortest with the default tickTime.
SESSION_SECONDS = 4
# The link takes 8 s for these.
BURST_WRITES, BURST_VALUE = 80, bytes(100_000)


def status(binary: str, member: Member) -> dict[str, Any]:
    command = [binary, "status", "--json", f"{member.host}:{member.port}"]
    overview: dict[str, Any] = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)
    return overview


def names_lag(overview: dict[str, Any]) -> bool:
    """Whether the verdict names a lag. It may also name something that is the test machine's, such as a slow disk."""
    return " lags " in overview["verdict"]["text"]


def write_burst(writer: Client, meanwhile: Callable[[], object] = lambda: None) -> None:
    for _ in range(BURST_WRITES):
        writer.send("setData", set_data_body("/bulk", BURST_VALUE))
        meanwhile()
    for _ in range(BURST_WRITES):
        assert_equal("the error of a write", writer.receive()[2], 0)
        meanwhile()
    writer.set("/state", b"new")


def check(binary: str, ensemble: Ensemble) -> str:
    leader = ensemble.wait_for_roles()
    writer = leader.connect()
    writer.create("/bulk")
    writer.create("/state", b"old")
    wait_until(lambda: not names_lag(status(binary, leader)), "an idle observer at a distance counts as lagging")
    reader = ensemble[OBSERVER].connect(timeout_ms=1000 * SESSION_SECONDS)
    reader.create("/alive", flags=EPHEMERAL)

    # The reader sends no pings, and on a busy machine the burst can take as long as its session.
    write_burst(writer, meanwhile=lambda: reader.get("/state"))
    began = time.monotonic()
    overviews = []

    def has_caught_up() -> bool:
        overviews.append(status(binary, leader))
        return bool(reader.get("/state")[0] == b"new")

    try:
        wait_until(has_caught_up, "the observer does not catch up", poll_seconds=0.25)
    except (EOFError, ConnectionError):
        raise AssertionError(f"the observer has closed its reader's connection after {time.monotonic() - began:.1f} s") from None
    stale_seconds = time.monotonic() - began
    assert stale_seconds > SESSION_SECONDS, f"the test is wrong: the observer has lagged by only {stale_seconds:.1f} s"
    assert writer.exists("/alive"), "the reader's session has expired"

    def member(overview: dict[str, Any], number: int) -> dict[str, Any]:
        return next(one for one in overview["members"] if one["id"] == number)

    worst = max(overviews, key=lambda overview: member(overview, OBSERVER)["lag_ms"])
    lag_ms = member(worst, OBSERVER)["lag_ms"]
    assert lag_ms > 1000 * SESSION_SECONDS, f"the observer's data were {stale_seconds:.1f} s old, and its lag is shown as {lag_ms} ms"
    assert names_lag(worst) and worst["verdict"]["level"] != "healthy", f"the verdict is {worst['verdict']}"
    of_leader = {(member(one, leader.number)["behind"], member(one, leader.number)["lag_ms"]) for one in overviews}
    assert_equal("the transactions and the milliseconds that the leader is behind", of_leader, {(0, 0)})
    wait_until(lambda: not names_lag(status(binary, leader)), "the observer still counts as lagging")
    ensemble.assert_no_errors()
    return f"a reader with a timeout of {SESSION_SECONDS} s keeps its session while its observer lags by {lag_ms / 1000:.1f} s"


def main() -> int:
    args = argument_parser(__doc__).parse_args()
    enter_network(SIZE)
    with long_lines(SIZE, Distance()) as lines:
        for pair, line in lines.of_pair.items():
            if OBSERVER in pair:
                line.configure(THIN_LINK)
        with PartitionedEnsemble(zkd(args.zkd), SIZE, {}, 1) as ensemble:
            print(check(args.zkd, ensemble))
    return 0


if __name__ == "__main__":
    sys.exit(main())
