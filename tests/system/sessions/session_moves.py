"""What may the old connection of a session do after the session has moved to another server?

    tests/system/run sessions/session_moves.py --zkd target/release/zkd

Two zkd servers follow, first a zkd leader, then an Apache 3.9 leader. A multi on the old connection must not
be answered: its server closes the connection. If the old connection closes the session, the session ends on
its new server, too. Takes about 15 seconds.
"""
import sys
import time

from support.client import zkwire
from support.codes import EPHEMERAL
from support.ensemble import Ensemble, apache39, zkd
from support.program import argument_parser
from support.request_bodies import create_body, read_body
from support.timing import expect_in_time, run_with_time_limits
from support.waiting import wait_until

SETTINGS = {"tickTime": "500"}
DELETE_SECONDS = 10
# Below the session's timeout of 60 s, after which the ephemeral would be deleted even if closeSession had no effect.
NOT_EXPIRED_SECONDS = 45


def closes_connection(client, op, body=b""):
    """Whether the server closes the connection instead of answering this request."""
    try:
        client.call(op, body)
    except (EOFError, ConnectionError):
        return True
    return False


def check(title, first, second):
    """The session moves from the first server to the second and back."""
    with first.connect() as observer:
        old = first.connect()
        old.create("/ephemeral", flags=EPHEMERAL)
        moved = second.resume_session(old)
        assert moved.session == old.session, "%s: expected session %#x on the second server, got %#x" % (
            title, old.session, moved.session)
        create = zkwire.multi([("create", create_body("/by-old-connection"))])
        assert closes_connection(old, "multi", create), title + ": the old connection gets an answer to a multi"
        observer.sync()
        assert observer.exists("/ephemeral"), title + ": the session's ephemeral is gone"
        assert not observer.exists("/by-old-connection"), title + ": the old connection could still create a znode"

        back = first.resume_session(moved)
        # The connection that is now the old one closes the session.
        began = time.monotonic()
        closes_connection(moved, "closeSession")
        wait_until(lambda: not observer.exists("/ephemeral"),
                   title + ": the session was closed, and its ephemeral is still there", seconds=NOT_EXPIRED_SECONDS)
        seconds = time.monotonic() - began
        expect_in_time(seconds <= DELETE_SECONDS, "%s: the ephemeral of a closed session stayed for %.1f s" % (title, seconds))
        assert closes_connection(back, "getData", read_body("/")), title + ": the closed session can still read"
        observer.close_session()


def main():
    binary = argument_parser(__doc__).parse_args().zkd
    with Ensemble(zkd(binary), 3, SETTINGS) as ensemble:
        ensemble.wait_for_roles()
        check("zkd leads", *ensemble.followers())
    with Ensemble([zkd(binary), zkd(binary), apache39], 3, SETTINGS) as ensemble:
        ensemble.make_last_member_lead()
        check("Apache leads", ensemble[1], ensemble[2])
    print("after a session has moved, its old connection can close it, and do nothing else")
    return 0


if __name__ == "__main__":
    sys.exit(run_with_time_limits(main))
