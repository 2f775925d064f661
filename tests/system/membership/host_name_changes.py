"""Do servers find each other when their host names get new addresses, or have none yet?

    tests/system/run membership/host_name_changes.py --zkd target/release/zkd [--apache] [--only PART]

Needs Linux and root: the servers see a file of the test in place of /etc/hosts, which itself stays as it is.
The parts:

    names               Server 3 has no address at first, and ends with exit code 14 because its own name is unknown. Then it
                        gets an address, and joins; then other addresses, as a follower and as the leader.
    foreign_address     The name of a server is not an address of its host, as with containers: with quorumListenOnAllIPs it
                        runs.
    names_disappear     All names are unknown when the leader dies. The others still elect a new one.
    several_addresses   Of two addresses of each server only the second one works.
    client_port         The clients' address may be a name.

Takes about 40 seconds.
"""
import os
import subprocess
import sys
import tempfile

from support.ensemble import Ensemble, Member
from support.program import argument_parser, chosen_kind, run_parts
from support.waiting import wait_until

SETTINGS = {"tickTime": "500", "cnxTimeout": "1000"}
# No host has this address, and no packet to it leaves the machine.
UNREACHABLE = "::2"
# How a server ends that cannot listen on its election port.
ELECTION_PORT_FAILURE = 14


class Hosts:
    """The host names that the servers know: {name: address}, on top of those of the machine."""

    def __init__(self, directory):
        self.file = os.path.join(directory, "hosts")
        self.addresses = {}
        self.write()

    def __setitem__(self, name, address):
        self.addresses[name] = address
        self.write()

    def write(self):
        with open("/etc/hosts") as f:
            lines = [f.read()] + ["%s %s\n" % (address, name) for name, address in self.addresses.items()]
        # The file is written in place. A new one would not be the one that is mounted.
        with open(self.file, "w") as f:
            f.write("\n".join(lines))

    def forget_all(self):
        self.addresses.clear()
        self.write()

    def wrap(self, command):
        """Runs a command that sees this file as /etc/hosts."""
        return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', self.file, *command]


def require_mount_namespaces(hosts):
    done = subprocess.run(hosts.wrap(["true"]), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if done.returncode != 0:
        sys.exit("cannot make a mount namespace, which this test needs (is it run by root?): %s" % done.stdout.strip())


def with_hosts(hosts, kind):
    """Servers of this kind that know the names in `hosts`."""
    def make(**kwargs):
        server = kind(**kwargs)
        command = server.command
        server.command = lambda config: hosts.wrap(command(config))
        return server
    return make


class NamedMember(Member):
    """A server that the others know by a name."""

    def configure(self, members):
        super().configure(members)
        for other in members:
            self.server.extra["server.%d" % other.number] = "zk%d.test:%d:%d" % (other.number, *other.ports)


class NamedEnsemble(Ensemble):
    member = NamedMember


class TwoAddressMember(Member):
    """Each server has two addresses, and the first one never answers."""

    def configure(self, members):
        super().configure(members)
        for other in members:
            self.server.extra["server.%d" % other.number] = "[%s]:%d:%d|%s:%d:%d" % (
                UNREACHABLE, *other.ports, self.host, *other.ports)
        # Apache reads this from a system property alone, not from zoo.cfg (election.md 2.1).
        self.server.extra["zookeeper.multiAddress.enabled"] = "true"


class TwoAddressEnsemble(Ensemble):
    member = TwoAddressMember


def wait_until_ended(member):
    """Waits until the server has given up its election port, and said why."""
    wait_until(lambda: member.server.process.poll() == ELECTION_PORT_FAILURE,
               "server %d should end with exit code %d" % (member.number, ELECTION_PORT_FAILURE))
    assert "quorumListenOnAllIPs" in member.log_text() or member.server.name != "zkd", (
        "expected that the log of server %d names quorumListenOnAllIPs" % member.number)
    member.server.process = None


def check_names(kind, hosts):
    hosts["zk1.test"], hosts["zk2.test"] = "127.0.0.1", "127.0.0.2"
    with NamedEnsemble(with_hosts(hosts, kind), 3, SETTINGS) as ensemble:
        third = ensemble[3]
        wait_until_ended(third)
        ensemble.wait_for_roles(among=ensemble.members[:2])
        for address in "127.0.0.3", "127.0.0.4", "127.0.0.5":
            hosts["zk3.test"] = address
            third.launch()
            ensemble.wait_for_roles()
            third.kill()

        third.launch()
        leader = ensemble.wait_for_roles()
        if leader is not third:
            leader.kill()
            found = ensemble.wait_for_roles()
            assert found is third, "expected that server 3 leads, server %d does" % found.number
            leader.launch()
            ensemble.wait_for_roles()
        # The leader comes back at a new address, and the others look for it there.
        third.kill()
        hosts["zk3.test"] = "127.0.0.6"
        third.launch()
        ensemble.wait_for_roles()
    return "servers find each other after their names have changed"


def check_foreign_address(kind, hosts):
    hosts["zk1.test"], hosts["zk2.test"], hosts["zk3.test"] = "127.0.0.1", "127.0.0.2", UNREACHABLE
    with NamedEnsemble(with_hosts(hosts, kind), 3, SETTINGS) as ensemble:
        third = ensemble[3]
        wait_until_ended(third)
        ensemble.wait_for_roles(among=ensemble.members[:2])
        third.server.extra["quorumListenOnAllIPs"] = "true"
        third.launch()
        ensemble.wait_for_roles()
    return "a server runs although its name is an address of another host"


def check_names_disappear(kind, hosts):
    for number in 1, 2, 3:
        hosts["zk%d.test" % number] = "127.0.0.%d" % number
    with NamedEnsemble(with_hosts(hosts, kind), 3, {**SETTINGS, "quorumListenOnAllIPs": "true"}) as ensemble:
        leader = ensemble.wait_for_roles()
        hosts.forget_all()
        leader.kill()
        ensemble.wait_for_roles()
    return "servers elect a leader without names"


def check_several_addresses(kind, _):
    with TwoAddressEnsemble(kind, 3, SETTINGS) as ensemble:
        leader = ensemble.wait_for_roles()
        leader.kill()
        ensemble.wait_for_roles()
        leader.launch()
        ensemble.wait_for_roles()
    return "servers connect to the second of two addresses"


def check_client_port(kind, hosts):
    hosts["clients.test"] = "127.0.0.7"
    with NamedEnsemble(with_hosts(hosts, kind), 1, {**SETTINGS, "clientPortAddress": "clients.test"}) as ensemble:
        server = ensemble[1]
        server.host = "127.0.0.7"
        wait_until(lambda: server.mode() == "standalone",
                   lambda: "expected that the server answers at 127.0.0.7, it is %s" % server.mode())
    return "clients connect to an address that has a name"


PARTS = {"names": check_names, "foreign_address": check_foreign_address, "names_disappear": check_names_disappear,
         "several_addresses": check_several_addresses, "client_port": check_client_port}


def main():
    args = argument_parser(__doc__, with_apache=True, with_parts=True).parse_args()
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        hosts = Hosts(directory)
        require_mount_namespaces(hosts)
        run_parts(PARTS, args.only, chosen_kind(args), hosts)
    return 0


if __name__ == "__main__":
    sys.exit(main())
