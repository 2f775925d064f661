"""An ensemble whose network can be cut. Needs Linux and root.

Each server lives in a network namespace of its own, with one link to a router. The router, a namespace as
well, forwards packets between servers or drops them silently. Clients live in the router, so that nothing
cuts them off. For that the test program runs itself again inside the router (`run_inside_router`); whatever
it starts there ends with it.
"""
import os
import subprocess
import sys

from support.ensemble import Ensemble, Member

# Set inside the router: the prefix of the namespaces' names.
ROUTER_VARIABLE = "ZKD_TEST_ROUTER"
# Rules of this priority come before the routing table.
RULE_PRIORITY = "100"


def is_inside_router():
    return ROUTER_VARIABLE in os.environ


def ip(*words, check=True):
    return subprocess.run(["ip", *map(str, words)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, check=check).stdout


def run_inside_router(size, route_options=()):
    """Runs this program again inside a router with links to `size` servers; returns its exit code."""
    prefix = "zkd%d" % os.getpid()
    router, *servers = spaces = [prefix + "r"] + ["%ss%d" % (prefix, number) for number in range(1, size + 1)]
    try:
        for space in spaces:
            ip("netns", "add", space)
            ip("-n", space, "link", "set", "lo", "up")
        for number, space in enumerate(servers, 1):
            ip("-n", router, "link", "add", "s%d" % number, "type", "veth", "peer", "name", "net", "netns", space)
            ip("-n", router, "address", "add", "10.77.%d.1/24" % number, "dev", "s%d" % number)
            ip("-n", router, "link", "set", "s%d" % number, "up")
            ip("-n", space, "address", "add", address(number) + "/24", "dev", "net")
            ip("-n", space, "link", "set", "net", "up")
            ip("-n", space, "route", "add", "default", "via", "10.77.%d.1" % number, *route_options)
        ip("netns", "exec", router, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
        return subprocess.run(["ip", "netns", "exec", router, sys.executable, *sys.argv],
                              env={**os.environ, ROUTER_VARIABLE: prefix}, check=False).returncode
    except (OSError, subprocess.CalledProcessError) as failure:
        print("cannot make network namespaces, which this test needs (is it run by root?): %s %s" % (
            failure, (getattr(failure, "output", "") or "").strip()))
        return 1
    finally:
        for space in spaces:
            ip("netns", "del", space, check=False)


def address(number):
    return "10.77.%d.2" % number


class Network:
    """The router's rules: which packets it drops."""

    def __init__(self):
        self.rules = []

    def drop(self, senders, receiver):
        """Drops what these servers send to `receiver`. Packets in the other direction still arrive."""
        for sender in senders:
            rule = ["from", sender.host, "to", receiver.host, "blackhole", "priority", RULE_PRIORITY]
            if rule not in self.rules:
                ip("rule", "add", *rule)
                self.rules.append(rule)

    def cut(self, member, others):
        """Drops everything between `member` and these others, in both directions."""
        self.drop(others, member)
        for other in others:
            self.drop([member], other)

    def heal(self):
        while self.rules:
            ip("rule", "del", *self.rules.pop())


class RemoteMember(Member):
    """A server in a network namespace of its own."""

    @property
    def host(self):
        return address(self.number)

    def launch(self):
        command = self.server.command
        self.server.command = lambda config: ["ip", "netns", "exec", "%ss%d" % (os.environ[ROUTER_VARIABLE], self.number),
                                              *command(config)]
        try:
            super().launch()
        finally:
            self.server.command = command


class PartitionedEnsemble(Ensemble):
    """An ensemble whose `network` can be cut."""
    member = RemoteMember

    def __init__(self, *args):
        self.network = Network()
        super().__init__(*args)
