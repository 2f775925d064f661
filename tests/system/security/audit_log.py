"""Does zkd write the same audit log as Apache ZooKeeper 3.9?

    tests/system/run security/audit_log.py --zkd target/release/zkd

Both servers run with audit.enable=true and get the same requests: successful and refused ones, alone and in
multis, from a client without credentials and later with some. Their audit logs must have the same lines.
Takes about 5 seconds.
"""
import sys

from support.audit_lines import AUDIT_SETTINGS, Apache39WithAudit, audit_lines
from support.client import Client, error_code, zkwire
from support.codes import CONTAINER, EPHEMERAL, EPHEMERAL_SEQUENTIAL, SEQUENTIAL, TTL
from support.program import argument_parser
from support.request_bodies import check_body, create_body, delete_body, set_acl_body, set_data_body
from support.servers import Zkd
from support.comparisons import count_differences
from support.waiting import wait_until

LINES_MIN = 25


def send_requests(server):
    """Every operation that is audited, and some that are not. Returns the sessions."""
    client = Client(server.port)

    def expect_error(op, body):
        assert error_code(client.call, op, body) != 0, "the test is wrong: %s with the body %r succeeds" % (op, body)

    client.create("/c0-")
    for op, flags in (("create2", EPHEMERAL), ("create", SEQUENTIAL), ("create2", EPHEMERAL_SEQUENTIAL),
                      ("createContainer", CONTAINER)):
        client.call(op, create_body("/c%d-" % flags, flags=flags))
    client.call("createTTL", create_body("/ttl", flags=TTL, ttl_ms=100000))
    client.set("/c0-", b"x")
    client.get("/c0-")
    expect_error("create", create_body("/c0-"))
    expect_error("create", create_body("/no/parent", flags=EPHEMERAL))
    expect_error("delete", delete_body("/nothing"))
    expect_error("setData", set_data_body("/c0-", b"", 77))
    client.auth(b"joe:secret")
    client.auth(b"ann:secret")
    client.call("setACL", set_acl_body("/c0-", [(1, "world", "anyone"), (31, "auth", "")]))
    expect_error("setACL", set_acl_body("/nothing", zkwire.OPEN_ACL))
    client.multi([("create", create_body("/m")), ("setData", set_data_body("/m", b"1")),
                  ("create", create_body("/s-", flags=SEQUENTIAL)), ("check", check_body("/m")), ("delete", delete_body("/m"))])
    client.multi([("create", create_body("/m")), ("delete", delete_body("/nothing"))])
    expect_error("reconfig", zkwire.ustr("server.7=a:1:2") + zkwire.ustr(None) + zkwire.ustr(None) + zkwire.i64(-1))
    client.delete("/c0-")
    client.close_session()

    last = Client(server.port)
    last.create("/last", flags=EPHEMERAL)
    last.close_session()
    wait_until(lambda: "result" in server.log_text().rpartition("/last")[2],
               "%s has not logged that an ephemeral was deleted with its session" % server.name)
    return client.session, last.session


def audit_log(server):
    with server:
        sessions = send_requests(server)
        server.stop()
        return ["%s %s" % line for line in audit_lines(server, sessions)]


def main():
    settings = {**AUDIT_SETTINGS, "extendedTypesEnabled": "true"}
    zkd = audit_log(Zkd(argument_parser(__doc__).parse_args().zkd, extra=settings))
    apache = audit_log(Apache39WithAudit(extra=settings))
    assert len(apache) > LINES_MIN, "the test is wrong: Apache has logged only %d lines" % len(apache)
    differences = count_differences(zkd, apache)
    print("%d lines of the audit log compared with Apache's, %d differ" % (len(apache), differences))
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
