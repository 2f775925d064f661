"""With enableEagerACLCheck, does zkd refuse the same writes early as Apache ZooKeeper 3.8?

    tests/system/run security/eager_acl_check.py --zkd target/release/zkd [--verbose]

On three servers of each kind, clients send writes that the ACLs forbid, and some that they allow, to the
leader and to a follower. Compared are the error, whether the reply has a zxid, and how many zxids the write
has used. Takes about 15 seconds.
"""
import sys

from support.client import zkwire
from support.ensemble import Ensemble, apache38, zkd
from support.program import argument_parser
from support.request_bodies import create_body, delete_body, set_acl_body, set_data_body
from support.comparisons import count_differences

SETTINGS = {"tickTime": "500", "enableEagerACLCheck": "true"}


def writes(path):
    """(title, operation, body), for a znode that everybody may only read."""
    return [
        ("setData", "setData", set_data_body(path, b"")),
        ("create", "create", create_body(path + "/child")),
        ("create2", "create2", create_body(path + "/child")),
        ("delete of a missing znode", "delete", delete_body(path + "/child")),
        ("setACL", "setACL", set_acl_body(path, zkwire.OPEN_ACL)),
        ("create with an empty ACL", "create", create_body("/n", acl=[])),
        ("create without a parent", "create", create_body("/no/n")),
        ("multi", "multi", zkwire.multi([("setData", set_data_body(path, b""))])),
    ]


def last_zxid(client):
    """The last zxid that was committed."""
    client.sync()
    client.get("/")
    return client.zxid


def transcript(kind):
    lines = []
    with Ensemble(kind, 3, SETTINGS) as ensemble:
        leader = ensemble.wait_for_roles()
        for role, member in (("leader", leader), ("follower", ensemble.followers()[0])):
            with member.connect() as client:
                path = "/" + role
                client.create(path, acl=zkwire.READ_ACL)
                for title, op, body in writes(path):
                    before = last_zxid(client)
                    client.send(op, body)
                    _, zxid, error, _ = client.receive()
                    lines.append("%s on the %s: error %d, %s zxid in the reply, %d zxids used" % (
                        title, role, error, "a" if zxid > 0 else "no", last_zxid(client) - before))
                client.close_session()
    return lines


def main():
    args = argument_parser(__doc__, with_verbose=True).parse_args()
    lines = transcript(zkd(args.zkd))
    differences = count_differences(lines, transcript(apache38), args.verbose)
    print("%d writes with an eager ACL check, %d answered differently than by Apache" % (len(lines), differences))
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
