"""Does zkd answer recorded requests byte for byte as Apache ZooKeeper 3.9.3 did?

    tests/system/run protocol/recorded_exchanges.py --zkd target/release/zkd
    tests/system/run protocol/recorded_exchanges.py --zkd target/release/zkd --apache     on Apache 3.9 instead, to check the test itself

tests/data/vectors has the recorded exchanges. They are replayed against one server with default settings, one with
extended types, one of three that is read-only because the others do not run, and an ensemble of three. Takes
about 30 seconds.
"""
import contextlib
import os
import subprocess
import sys

from support.ensemble import Ensemble, apache39, zkd
from support.program import argument_parser
from support.servers import APACHES_PASSWORDS
from support.waiting import wait_until

HERE = os.path.dirname(os.path.abspath(__file__))
REPLAY = os.path.join(HERE, "..", "support", "replay.py")
REPLAY_SECONDS = 300
# Some recorded answers contain these settings.
DEFAULT = {"maxSessionTimeout": "40000", "initLimit": "10", "syncLimit": "5"}
SUPER_USER = {**DEFAULT, "reconfigEnabled": "true",
              "DigestAuthenticationProvider.superDigest": "super:g9oN2HttPfn8MMWJZ2r45Np/LIA="}
EXTENDED = {"extendedTypesEnabled": "true", "enforceQuota": "true", **SUPER_USER}
READ_ONLY = {**DEFAULT, "readonlymode.enabled": "true", "localSessionsEnabled": "true", "tickTime": "2000"}


@contextlib.contextmanager
def read_only_server(kind):
    """The first of three servers. The others do not run, so it is read-only."""
    ensemble = Ensemble(kind, 3, READ_ONLY)
    first = ensemble[1]
    try:
        first.launch()
        wait_until(lambda: first.mode() == "read-only",
                   lambda: "expected that server 1 becomes read-only, it is %s" % first.mode())
        yield first
    except BaseException:
        first.server.print_log()
        raise
    finally:
        ensemble.stop()
        ensemble.clean()


def addresses(*servers):
    return ",".join("127.0.0.1:%d" % server.port for server in servers)


def replay(*args):
    """Prints what the replay says; returns whether every answer was right."""
    done = subprocess.run([sys.executable, REPLAY, "--expect", "3.9.3", "-q", *args], stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=REPLAY_SECONDS)
    print(done.stdout, end="", flush=True)
    return done.returncode == 0


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--apache", action="store_true", help="replay against Apache ZooKeeper 3.9 instead")
    args = parser.parse_args()
    kind = apache39 if args.apache else zkd(args.zkd)
    with (kind(extra=DEFAULT | APACHES_PASSWORDS) as default, kind(extra=EXTENDED | APACHES_PASSWORDS) as extended,
          read_only_server(kind) as read_only):
        are_right = replay("--default", addresses(default), "--ext", addresses(extended), "--ro", addresses(read_only))
    with Ensemble(kind, 3, SUPER_USER) as ensemble:
        ensemble.wait_for_roles()
        are_right &= replay("--ens", addresses(*ensemble), "--only", "ens-", *([] if args.apache else ["--claims"]))
    return 0 if are_right else 1


if __name__ == "__main__":
    sys.exit(main())
