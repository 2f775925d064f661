"""How do real clients see the requests that zkd refuses and Apache ZooKeeper does not?

    tests/system/run clients/refused_requests.py --zkd target/release/zkd

The Java client, Curator and kazoo with retry policies, and the C client connect to a follower. A create and a multi above
dataMaxBytes, and a watch above maxWatchesPerSession, must fail with BadArguments (-8). So must a setData and a multi above
jute.maxbuffer, where Apache closes the connection. No client may retry or be disconnected,
and its later requests must work. Takes about 5 seconds.

Each client program takes HOST:PORT and prints a line `CLIENT STEP: RESULT` for each step.
"""
import difflib
import os
import subprocess
import sys
import tempfile

from support.client_programs import HERE, compile_c, compile_java
from support.codes import BAD_ARGUMENTS
from support.ensemble import Ensemble, zkd
from support.program import argument_parser
from support.waiting import PATIENCE_SECONDS

KAZOO_CLIENT = os.path.join(HERE, "..", "clients", "kazoo_client", "refused_requests.py")
# The clients' large values have 500,000 bytes, and their oversized ones 2,000,000.
SETTINGS = {"dataMaxBytes": "256K", "maxWatchesPerSession": "1"}
EXPECTED = {
    "ephemeral": 0,
    "large create": BAD_ARGUMENTS,
    "large multi": BAD_ARGUMENTS,
    "first watch": 0,
    "second watch": BAD_ARGUMENTS,
    "oversized set": BAD_ARGUMENTS,
    "oversized multi": BAD_ARGUMENTS,
    "oversized asynchronous multi": BAD_ARGUMENTS,
    # With version 0, which also shows that the ephemeral is there and that no refused request has changed it.
    "small set": 0,
    "events": 1,
    "retries": 0,
    "disconnections": 0,
}


def check(command: list[str], names: list[str], address: str) -> bool:
    try:
        done = subprocess.run([*command, address], stdin=subprocess.DEVNULL, capture_output=True, timeout=PATIENCE_SECONDS)
        status, output, errors = str(done.returncode), done.stdout, done.stderr
    except subprocess.TimeoutExpired as timeout:
        status, output, errors = "none, it still runs", timeout.stdout or b"", timeout.stderr or b""
    expected = ["%s %s: %d" % (name, *step) for name in names for step in EXPECTED.items()] + ["exit status: 0"]
    found = output.decode().splitlines() + ["exit status: " + status]
    if found != expected:
        print("\n".join(difflib.unified_diff(expected, found, "expected", "found", lineterm="")))
        print(errors.decode(errors="replace")[-2000:])
    return found == expected


def main() -> int:
    args = argument_parser(__doc__).parse_args()
    with tempfile.TemporaryDirectory(prefix="zk-client-") as directory, Ensemble(zkd(args.zkd), 3, SETTINGS) as ensemble:
        programs = ((compile_java(directory, "RefusedRequests"), ["java", "curator"]),
                    (compile_c(directory, "refused_requests"), ["c"]), ([sys.executable, KAZOO_CLIENT], ["kazoo"]))
        ensemble.wait_for_roles()
        follower = ensemble.followers()[0]
        failed = [names for command, names in programs if not check(command, names, "%s:%d" % (follower.host, follower.port))]
        assert not failed, "these clients see something else: %s" % failed
        ensemble.assert_no_errors()
    print("Java, Curator, C and kazoo clients get an error for each refused request, do not retry, and keep their connections")
    return 0


if __name__ == "__main__":
    sys.exit(main())
