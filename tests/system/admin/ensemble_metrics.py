"""Do the servers of an ensemble count what happens?

    tests/system/run admin/ensemble_metrics.py --zkd target/release/zkd [--apache]

After an election, writes, watches and a session that has moved, the metrics that `mntr` shows of each role
must have grown. Takes about 5 seconds.
"""
import contextlib
import sys

from support.client import Client, Refused
from support.ensemble import Ensemble
from support.program import argument_parser, chosen_kind
from support.request_bodies import delete_body, read_body, set_data_body
from support.waiting import wait_until

WRITES = 7
ALL_SERVERS = ["looking_count", "cnt_election_time", "cnt_unavailable_time", "cnt_startup_snap_load_time",
               "cnt_sync_process_time", "cnt_sync_processor_queue_size", "cnt_sync_processor_queue_flush_time_ms",
               "cnt_commit_process_time", "cnt_write_commit_proc_issued", "cnt_write_batch_time_in_commit_processor",
               "cnt_commit_commit_proc_req_queued"]
# These grow with each write.
ALL_FOR_EACH_WRITE = ["request_commit_queued", "sync_processor_request_queued", "cnt_sync_processor_queue_time_ms",
                      "cnt_proposal_ack_creation_latency", "cnt_write_final_proc_time_ms"]
LEADER = ["proposal_count", "commit_count", "cnt_quorum_ack_latency", "cnt_propagation_latency",
          "prep_processor_request_queued", "cnt_prep_process_time", "cnt_proposal_process_time",
          "outstanding_changes_queued", "outstanding_changes_removed"]
FOLLOWER = ["learner_proposal_received_count", "learner_commit_received_count", "cnt_proposal_latency",
            "cnt_commit_propagation_latency", "cnt_propagation_latency"]
# These grow on the server whose client writes.
WRITER = ["cnt_write_commitproc_time_ms", "cnt_local_write_committed_time_ms", "cnt_learner_request_processor_queue_size",
          "cnt_read_commitproc_time_ms"]
# The leader has these for each learner.
OF_LEARNER = ["learner_handler_qp_size", "learner_handler_qp_time_ms", "ack_latency"]
WATCHES = ["cnt_node_created_watch_count", "cnt_node_deleted_watch_count", "cnt_node_changed_watch_count",
           "cnt_node_children_watch_count", "watch_bytes", "response_bytes"]


def trigger_watches(client):
    """One event of each type."""
    client.create("/watched", b"")
    for op, path in [("exists", "/watched/new"), ("getData", "/watched"), ("getChildren", "/watched")]:
        with contextlib.suppress(Refused):      # exists leaves a watch on the missing znode
            client.call(op, read_body(path, watch=True))
    client.create("/watched/new", b"")
    client.call("setData", set_data_body("/watched", b"1"))
    client.call("exists", read_body("/watched/new", watch=True))
    client.call("delete", delete_body("/watched/new"))


def assert_at_least(least, member, names):
    """A quorum commits without the slowest member, so that one may count a write after the client has its response."""
    def too_low():
        metrics = member.mntr()
        return {name: metrics.get(name) for name in names if float(metrics.get(name, -1)) < least}

    wait_until(lambda: not too_low(), lambda: "server %d: expected at least %d of each, got %s" % (member.number, least, too_low()))


def main():
    kind = chosen_kind(argument_parser(__doc__, with_apache=True).parse_args())
    with Ensemble(kind, 3, {"tickTime": "500", "leader.ackLoggingFrequency": "1"}) as ensemble:
        leader = ensemble.wait_for_roles()
        first, second = ensemble.followers()
        with ensemble.client(first) as client:
            trigger_watches(client)
            for number in range(WRITES):
                client.create("/%d" % number)
            # The second follower refuses the session if it has not applied these writes yet. After a sync it has.
            with ensemble.client(second) as other:
                other.close_session()
            with Client(second.port, session=client.session, password=client.password, zxid=client.zxid) as moved:
                moved.sync()
                moved.close_session()
        for member in ensemble:
            assert_at_least(1, member, ALL_SERVERS)
            assert_at_least(WRITES, member, ALL_FOR_EACH_WRITE)
        assert_at_least(WRITES, leader, LEADER)
        assert_at_least(1, leader, ["cnt_leader_unavailable_time", "revalidate_count", "cnt_close_session_prep_time"])
        assert_at_least(1, leader, ["cnt_%d_%s" % (learner.number, name) for learner in (first, second) for name in OF_LEARNER])
        of_leader = leader.mntr()
        in_flight = [float(of_leader["cnt_inflight_%s_count" % method]) for method in ("snap", "diff")]
        assert sum(in_flight) >= 2, "expected samples for two learners that were synchronised, got %s" % in_flight
        synchronised = float(of_leader["snap_count"]) + float(of_leader["diff_count"])
        assert synchronised >= 2, "expected that the leader has counted two synchronised learners, got %d" % synchronised
        for follower in (first, second):
            assert_at_least(WRITES, follower, FOLLOWER)
            assert_at_least(1, follower, ["cnt_follower_sync_time"])
        assert_at_least(1, first, WATCHES + WRITER)
        assert_at_least(1, second, ["cnt_server_write_committed_time_ms", "connection_revalidate_count"])
    print("the metrics of an ensemble count elections, proposals, watches and sessions that move")
    return 0


if __name__ == "__main__":
    sys.exit(main())
