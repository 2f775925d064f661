"""Hosts with addresses and names of their own, zk1.test, zk2.test and so on. Needs Linux and root.

On loopback every connection comes from 127.0.0.1, so one certificate passes every check of a host name. Here each host is a
network namespace with one link to a router, as in network_namespaces.py. The test and its clients run in the router.

    def main():
        enter_network(3)
        subprocess.run([*on_host(2), "getent", "hosts", host_name(1)])
"""
import ctypes
import os
import subprocess
import sys
from pathlib import Path

from support.network_namespaces import ROUTER_VARIABLE, address, connect_to_router, ip, router_address, server_namespace

# Set once the program has namespaces of its own.
NAMESPACES_VARIABLE = "ZKD_TEST_NAMED_HOSTS"
# Where `ip` keeps network namespaces alive.
NAMESPACES = Path("/run/netns")
NO_IPV6_ON_NEW_LINKS = Path("/proc/sys/net/ipv6/conf/default/disable_ipv6")
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000

_host_count = 0


def host_name(number: int) -> str:
    return "zk%d.test" % number


def require_host(number: int) -> None:
    assert number <= _host_count, "the test is wrong: it needs host %d, so its main must call enter_network(%d)" % (number, number)


def enter_network(hosts: int) -> None:
    """Starts this program again in a router with links to this many hosts. Call it before starting anything else.

    The namespaces and the files are mounts that only this program and its children see. So they end with it, even after
    SIGKILL, and the machine's own /etc/hosts stays as it is.
    """
    if NAMESPACES_VARIABLE not in os.environ:
        # No proxy can be reached from there, and clients would try one for every name but localhost.
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        environment[NAMESPACES_VARIABLE] = "1"
        sys.stdout.flush()
        os.execvpe("unshare", ["unshare", "--net", "--mount", "--propagation", "private", sys.executable, *sys.argv], environment)
    # A program that this one starts must make its own namespaces.
    del os.environ[NAMESPACES_VARIABLE]
    build_network(hosts)


def enter_network_now(hosts: int) -> None:
    """Like enter_network, for a child process that has only one thread. It is not started again."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | CLONE_NEWNS) != 0:
        raise OSError(ctypes.get_errno(), "cannot make network namespaces, which needs root")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    build_network(hosts)


def build_network(hosts: int) -> None:
    global _host_count
    NAMESPACES.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", NAMESPACES], check=True)
    numbers = range(1, hosts + 1)
    publish_names(numbers)
    make_hosts(numbers)
    _host_count = hosts


def publish_names(numbers: range) -> None:
    """/etc/hosts serves both forward and reverse lookups. Apache needs the reverse ones to verify a server that connects."""
    lines = Path("/etc/hosts").read_text().splitlines()
    for number in numbers:
        lines.append("%s %s" % (address(number), host_name(number)))
        lines.append("%s router%d.test" % (router_address(number), number))
    mount_over(Path("/etc/hosts"), "\n".join(lines) + "\n")
    # Nothing listens there, so any other lookup fails at once instead of timing out.
    mount_over(Path("/etc/resolv.conf"), "nameserver 127.0.0.1\n")


def mount_over(file: Path, text: str) -> None:
    """The replacement is on the tmpfs, so that nothing has to delete it."""
    replacement = NAMESPACES / "files" / file.name
    replacement.parent.mkdir(exist_ok=True)
    replacement.write_text(text)
    subprocess.run(["mount", "--bind", replacement, file], check=True)


def make_hosts(numbers: range) -> None:
    os.environ[ROUTER_VARIABLE] = "zkd"
    ip("link", "set", "lo", "up")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    # A link gets its IPv6 address a second later, and Chromium aborts its requests when an address changes.
    if NO_IPV6_ON_NEW_LINKS.exists():
        NO_IPV6_ON_NEW_LINKS.write_text("1")
    for number in numbers:
        space = server_namespace(number)
        ip("netns", "add", space)
        ip("-n", space, "link", "set", "lo", "up")
        connect_to_router(number, space)
