"""Does a zkd follower refuse the requests that would stop or kill its Apache leader?

    tests/system/run mixed/requests_unsafe_for_apache.py --zkd target/release/zkd

Clients of one zkd follower send such requests, while an Apache 3.9 server leads. Each must be refused, and
writes through the other follower must go on. Takes about 10 seconds.
"""
import sys

from support.client import error_code, zkwire
from support.codes import BAD_ARGUMENTS, MARSHALLING_ERROR
from support.ensemble import Ensemble, apache39, zkd
from support.program import argument_parser
from support.request_bodies import create_body

# Operation, body, and the error with which zkd refuses it.
UNSAFE_REQUESTS = [
    # A setData that ends in the middle of the data's length.
    ("setData", zkwire.ustr("/") + b"\0\0", MARSHALLING_ERROR),
    # A quota for the root.
    ("create", create_body("/zookeeper/quota/zookeeper_limits", b"count=1"), BAD_ARGUMENTS),
    ("createTTL", create_body("/ttl", ttl_ms=-1), BAD_ARGUMENTS),
]


def main():
    binary = argument_parser(__doc__).parse_args().zkd
    settings = {"tickTime": "500", "extendedTypesEnabled": "true"}
    with Ensemble([zkd(binary), zkd(binary), apache39], 3, settings) as ensemble:
        ensemble.make_last_member_lead()
        with ensemble.client(ensemble[1]) as client, ensemble.client(ensemble[2]) as other:
            for op, body, expected in UNSAFE_REQUESTS:
                found = error_code(client.call, op, body)
                assert found == expected, "%s with the body %r: expected error %d, got %d" % (op, body, expected, found)
                other.create("/after-" + op)
            client.close_session()
            other.close_session()
        ensemble.assert_same_trees()
    print("zkd refuses the %d requests that would harm an Apache leader" % len(UNSAFE_REQUESTS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
