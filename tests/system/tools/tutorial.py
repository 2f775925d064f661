"""Does everything happen as the tutorial says, with scripts/pseudo-cluster and real processes?

    tests/system/run tools/tutorial.py --zkd target/release/zkd

Three servers lose a follower and go on. They lose another one and stop serving, get one back and serve again.
They lose their leader, and the old leader follows the new one when it comes back. Every acknowledged write
must be on every server that serves, all the time. Then five servers start one after the other. Takes about 30
seconds.
"""
import os
import re
import subprocess
import sys
import tempfile
import time

from support.client import Client, Refused
from support.codes import SEQUENTIAL
from support.ports import reserve_port
from support.program import argument_parser
from support.waiting import POLL_SECONDS, wait_until

SCRIPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "..", "scripts", "pseudo-cluster")
COMMAND_SECONDS = 300
# How long servers without a quorum are watched. They must not serve all that time.
NO_SERVICE_SECONDS = 1.0
# How long a client waits for a server that must not serve it.
REFUSAL_SECONDS = 2
SERVING = ("leader", "follower")
WRITES = 10


def reserve_port_bases(size):
    """Three numbers. Each of them plus the number of a server is a free port."""
    bases = []
    while len(bases) < 3:
        base = reserve_port() - 1
        try:
            for number in range(2, size + 1):
                reserve_port(exactly=base + number)
        except OSError:
            continue
        bases.append(base)
    return bases


class Cluster:
    """Calls scripts/pseudo-cluster, and remembers which writes were acknowledged."""

    def __init__(self, zkd, directory, size):
        self.command = [sys.executable, SCRIPT, "--dir", directory, "--zkd", zkd]
        self.directory = directory
        self.size_options = ["-n", str(size), "--ports", ",".join(map(str, reserve_port_bases(size)))]
        self.acknowledged = set()

    def run(self, *words):
        done = subprocess.run(self.command + list(map(str, words)), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=COMMAND_SECONDS)
        assert done.returncode == 0, "pseudo-cluster %s ends with exit code %d:\n%s" % (
            " ".join(map(str, words)), done.returncode, done.stdout)
        return done.stdout

    def status(self):
        """{server's number: (client port, mode)}, as the table of `status` shows them."""
        rows = re.findall(r"^ *(\d+) +(\d+) +(?:\d+|-) +(\w+)$", self.run("status"), re.M)
        return {int(number): (int(port), mode) for number, port, mode in rows}

    def wait_for(self, **expected):
        """Waits until `status` shows so many servers in each mode, as in wait_for(leader=1, follower=2).

        Returns {mode: numbers of the servers}.
        """
        modes = {}

        def is_as_expected():
            modes.clear()
            modes.update({number: mode for number, (_, mode) in self.status().items()})
            return sorted(modes.values()) == sorted(mode for mode, count in expected.items() for _ in range(count))

        wait_until(is_as_expected, lambda: "expected %s, `status` shows %s" % (expected, modes))
        return {mode: sorted(number for number, found in modes.items() if found == mode) for mode in expected}

    def write_and_read(self):
        """Writes through one server. Then all acknowledged writes must be on every server that serves."""
        # On a very busy machine, servers may lose each other for a moment, and their clients.
        wait_until(self.try_to_write_and_read, lambda: "clients lose their connections; `status` shows %s" % self.status())

    def try_to_write_and_read(self):
        """Returns False if there is no server that serves, or if it does not go on serving."""
        ports = [port for port, mode in self.status().values() if mode in SERVING]
        if not ports:
            return False
        try:
            client = Client(ports[len(self.acknowledged) % len(ports)])
            for _ in range(WRITES):
                path = client.create("/tutorial-", b"data", SEQUENTIAL)
                self.acknowledged.add(path)
            client.close_session()
            for port in ports:
                client = Client(port)
                client.sync()
                missing = self.acknowledged - {"/" + name for name in client.children("/")}
                client.close_session()
                assert not missing, "the server at port %d does not show the acknowledged writes %s" % (port, sorted(missing))
        except (OSError, EOFError, Refused):
            return False
        return True

    def assert_no_service(self):
        """Watches the servers for a while. None may serve, and none may accept a client."""
        deadline = time.monotonic() + NO_SERVICE_SECONDS
        while time.monotonic() < deadline:
            status = self.status()
            assert not any(mode in SERVING for _, mode in status.values()), "expected that no server serves: %s" % status
            for port, mode in status.values():
                if mode == "looking":
                    assert_refuses_clients(port)
            time.sleep(POLL_SECONDS)

    def logs(self):
        """{path: text} of each server's log."""
        texts = {}
        for number in self.status():
            path = os.path.join(self.directory, str(number), "log")
            with open(path, errors="replace") as f:
                texts[path] = f.read()
        return texts


def assert_refuses_clients(port):
    try:
        Client(port, seconds=REFUSAL_SECONDS)
    except (OSError, EOFError, Refused):
        return
    raise AssertionError("the server at port %d has no quorum and accepts a client" % port)


def assert_leader(found, expected):
    assert found == expected, "expected that server %d leads, server %d does" % (expected, found)


def three_servers(cluster):
    cluster.run("up", *cluster.size_options)
    modes = cluster.wait_for(leader=1, follower=2)
    cluster.write_and_read()

    (leader,), (first, second) = modes["leader"], modes["follower"]
    cluster.run("kill", first)
    assert_leader(*cluster.wait_for(leader=1, follower=1, stopped=1)["leader"], leader)
    cluster.write_and_read()

    cluster.run("kill", second)
    cluster.wait_for(looking=1, stopped=2)
    cluster.assert_no_service()

    cluster.run("start", second)
    cluster.wait_for(leader=1, follower=1, stopped=1)
    cluster.write_and_read()

    cluster.run("start", first)
    old_leader, = cluster.wait_for(leader=1, follower=2)["leader"]
    cluster.write_and_read()

    cluster.run("kill", old_leader)
    new_leader, = cluster.wait_for(leader=1, follower=1, stopped=1)["leader"]
    cluster.write_and_read()

    cluster.run("start", old_leader)
    assert_leader(*cluster.wait_for(leader=1, follower=2)["leader"], new_leader)
    cluster.write_and_read()

    cluster.run("stop", new_leader)
    last_leader, = cluster.wait_for(leader=1, follower=1, stopped=1)["leader"]
    cluster.write_and_read()

    # One of two servers restarts. For a moment there is no quorum.
    cluster.run("stop", last_leader)
    cluster.run("start", last_leader)
    cluster.wait_for(leader=1, follower=1, stopped=1)
    cluster.write_and_read()
    cluster.run("down")
    cluster.wait_for(stopped=3)


def five_servers(cluster):
    cluster.run("init", *cluster.size_options)
    cluster.wait_for(stopped=5)
    for number in (1, 2):
        cluster.run("start", number)
        cluster.wait_for(looking=number, stopped=5 - number)
    cluster.assert_no_service()
    for number in (3, 4, 5):
        cluster.run("start", number)
        modes = cluster.wait_for(leader=1, follower=number - 1, **{"stopped": 5 - number} if number < 5 else {})
        # The first quorum elects the server with the highest number, and it stays the leader.
        assert_leader(*modes["leader"], 3)
        cluster.write_and_read()


def main():
    args = argument_parser(__doc__).parse_args()
    began = time.monotonic()
    for size, follow_tutorial in ((3, three_servers), (5, five_servers)):
        with tempfile.TemporaryDirectory(prefix="zk-tutorial-") as directory:
            cluster = Cluster(os.path.abspath(args.zkd), os.path.join(directory, "cluster"), size)
            try:
                follow_tutorial(cluster)
                errors = [line for log in cluster.logs().values() for line in log.splitlines() if " ERROR " in line]
                assert not errors, "expected no errors in the servers' logs, found:\n%s" % "\n".join(errors[:20])
            except BaseException:
                for path, log in cluster.logs().items():
                    print("---- %s ----\n%s" % (path, log))
                raise
            finally:
                cluster.run("clean")
    print("three servers and five servers do what the tutorial says, %.0f s" % (time.monotonic() - began))
    return 0


if __name__ == "__main__":
    sys.exit(main())
