"""Does the leader stay under full load, or on a bad network? A campaign; scripts/test-peers does not run it.

    tests/system/run faults/steady_leader.py --zkd target/release/zkd --minutes 30
    tests/system/run faults/steady_leader.py --zkd target/release/zkd --minutes 30 --distance 200,loss=1

Three servers run with tickTime=2000 and the default peerTimeoutMs. Clients on all of them write and read as fast as they can,
and a busy loop runs for each core. The campaign fails if the epoch changes, a client is disconnected, or a write does not take
effect exactly once. It also counts how often followers have had to find their leader again.

With --distance there are no busy loops.
"""
import argparse
import contextlib
import multiprocessing
import os
import sys
import time
from collections.abc import Callable, MutableSequence
from typing import Any

from support.client import stat_of
from support.comparisons import assert_equal
from support.distance import add_distance_option, long_lines
from support.ensemble import Ensemble, Member, zkd
from support.network_namespaces import PartitionedEnsemble, is_inside_router, run_inside_router
from support.program import argument_parser
from support.request_bodies import read_body, set_data_body, zkwire

SIZE = 3
# Old logs are not purged during the campaign, so the values are small.
SETTINGS = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5"}
VALUE = bytes(100)
CLIENTS_PER_SERVER = 2
# A batch has so many writes, and then so many reads.
BATCH = 100
SESSION_TIMEOUT_MS = 30000
REPORT_SECONDS = 60
FORK = multiprocessing.get_context("fork")


def load(member: Member, number: int, end: float, writes: MutableSequence[int]) -> None:
    client = member.connect(timeout_ms=SESSION_TIMEOUT_MS)
    path = client.create("/load-%d" % number)
    requests = [("setData", set_data_body(path, VALUE))] * BATCH + [("getData", read_body(path))] * BATCH
    while time.monotonic() < end:
        client.conn.send(b"".join(zkwire.request(xid, *request) for xid, request in enumerate(requests, client.xid + 1)))
        responses = [client.receive() for _ in requests]
        assert_equal("xids and error codes", [(xid, error) for xid, _, error, _ in responses],
                     [(xid, 0) for xid in range(client.xid + 1, client.xid + 1 + len(requests))])
        client.xid += len(requests)
        writes[number] += BATCH
        assert_equal("the writes that took effect", stat_of(zkwire.Decoder(responses[BATCH - 1][3]))["version"], writes[number])
    client.close_session()


def spin(end: float) -> None:
    while time.monotonic() < end:
        pass


def campaign(ensemble: Ensemble, seconds: float, busy_loops: int) -> str:
    epoch = ensemble.wait_for_roles().epoch()

    def searches() -> int:
        return sum(int(member.mntr().get("looking_count", 0)) for member in ensemble)

    searches_before = searches()
    began = time.monotonic()
    end, next_report = began + seconds, began + REPORT_SECONDS
    members = ensemble.members * CLIENTS_PER_SERVER
    writes = FORK.RawArray("q", len(members))
    with contextlib.ExitStack() as stack:
        def start(name: str, work: Callable[..., None], *args: Any) -> multiprocessing.process.BaseProcess:
            process = FORK.Process(name=name, target=work, args=args, daemon=True)
            process.start()
            stack.callback(process.join)
            stack.callback(process.kill)
            return process

        processes = [start("a client of server %d" % member.number, load, member, number, end, writes)
                     for number, member in enumerate(members)]
        processes += [start("a busy loop", spin, end) for _ in range(busy_loops)]
        while running := [process for process in processes if process.is_alive()]:
            running[0].join(1)
            when = "after %.0f s" % (time.monotonic() - began)
            assert_equal("the epochs " + when, [member.epoch() for member in ensemble], [epoch] * SIZE)
            failed = [process.name for process in processes if process.exitcode]
            assert not failed, "%s, %s has failed" % (when, failed[0])
            if time.monotonic() > next_report:
                next_report += REPORT_SECONDS
                print("%s: %d writes" % (when, sum(writes)), flush=True)
        assert not any(process.exitcode for process in processes), "a client has failed at the end"
    assert_equal("the epoch at the end", ensemble.wait_for_roles().epoch(), epoch)
    ensemble.assert_no_errors()
    return "no election and no disconnection in %.0f s: %d writes and as many reads; followers lost their leader %d times" % (
        seconds, sum(writes), searches() - searches_before)


def campaign_on_bad_network(args: argparse.Namespace) -> str:
    with long_lines(SIZE, args.distance) as lines, PartitionedEnsemble(zkd(args.zkd), SIZE, SETTINGS) as ensemble:
        result = campaign(ensemble, args.minutes * 60, busy_loops=0)
        assert lines.carried > 0, "the test is wrong: the servers' packets do not take the long lines"
        return "%s; %d packets delayed, %d dropped" % (result, lines.carried, lines.dropped)


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--minutes", type=float, default=30, metavar="M", help="how long the load lasts (default 30)")
    add_distance_option(parser)
    args = parser.parse_args()
    if not args.distance:
        with Ensemble(zkd(args.zkd), SIZE, SETTINGS) as ensemble:
            print(campaign(ensemble, args.minutes * 60, busy_loops=len(os.sched_getaffinity(0))))
    elif is_inside_router():
        print(campaign_on_bad_network(args))
    else:
        return run_inside_router(SIZE)
    return 0


if __name__ == "__main__":
    sys.exit(main())
