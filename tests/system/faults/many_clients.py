"""Do servers stay within their memory with a full tree and thousands of clients, whatever those do at once?

    tests/system/run faults/many_clients.py --zkd target/release/zkd [--only PART] [--rlimit]        (as root)

In the parts `plain` and `tls`, three servers have 256 MiB each (support/small_servers.py), and the tree is at the data limit.
There are 15,000 clients or more: in `plain` all on one follower, and in `tls` 5,000 on each server, those of the followers with TLS.
All write at once while flushes are slow, and again while the leader is frozen. Thousands stop reading. Then a follower is
killed, and the two other servers must take its clients. All the time, others write large znodes and use the console.

No server may exit or pass its limit, no request may fail, and no session may expire. A client that only pings must stay connected.

In the part `ordinary`, the servers have 1 GiB, and 10,000 clients, half of them with TLS, are neither refused nor delayed by a limit.
"""
import base64
import contextlib
import hashlib
import http.client
import json
import re
import resource
import sys
import tempfile
import threading
import time
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

from support import crowds, slow_flushes
from support.certificates import Authority, client_context, store_settings
from support.client import Client, zkwire
from support.client_threads import ClientThreads
from support.crowds import CrowdClient, Endpoint
from support.ensemble import Ensemble, Member
from support.greedy_clients import make_flood
from support.ports import reserve_port
from support.program import argument_parser, run_parts
from support.request_bodies import create_body, read_body, set_data_body
from support.small_servers import SmallServers, enter_mount_namespace
from support.timing import expect_in_time, run_with_time_limits
from support.waiting import wait_until

USER, PASSWORD = "operator", "secret"
DIGEST = base64.b64encode(hashlib.sha1(("%s:%s" % (USER, PASSWORD)).encode()).digest()).decode()
SETTINGS = {"maxSessionTimeout": str(crowds.SESSION_MS), "autopurge.purgeInterval": "1", "admin.enableServer": "true",
            "admin.serverAddress": "127.0.0.1", "admin.operators": "digest:%s:%s" % (USER, DIGEST)}
OPEN_FILES = 17_000
VOLUME_MIB = 1536
# The clients overwrite these znodes with data of the same size, which is accepted at the data limit.
SMALL_BYTES, MEDIUM_BYTES, UNREAD_BYTES = 100, 15_000, 7_000
NON_READERS, UNREAD_RESPONSES = 4000, 30
STALL_SECONDS, FLUSH_SECONDS = 4, 0.05
PING_XID = -2


class Pinger:
    """An innocent client with a usual session timeout. Its connection must not break."""

    def __init__(self, member: Member) -> None:
        self.client = member.connect(timeout_ms=30_000)
        self.longest_seconds = 0.0

    def run(self, stopped: threading.Event) -> None:
        with self.client:
            while not stopped.wait(0.1):
                began = time.monotonic()
                self.client.conn.send(zkwire.request(PING_XID, "ping"))
                assert self.client.receive()[0] == PING_XID
                self.longest_seconds = max(self.longest_seconds, time.monotonic() - began)


class ConsoleUser:
    """Filters the children of the leak, and asks for the reports that grow with the number of clients."""

    ROUTES = ("/console/children?path=/leak&filter=7", "/console/top", "/console/ensemble", "/metrics", "/commands/connections",
              "/commands/sessions?limit=10000")

    def __init__(self, member: Member) -> None:
        self.port = int(member.server.extra["admin.serverPort"])
        self.successes = dict.fromkeys(self.ROUTES, 0)
        self.headers = {"Content-Type": "application/json", "Authorization": "digest %s:%s" % (USER, PASSWORD)}

    def request(self, route: str, body: str | None = None) -> http.client.HTTPResponse:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=crowds.RESPONSE_SECONDS)) as connection:
            connection.request("POST" if body else "GET", route, body, self.headers)
            response = connection.getresponse()
            response.read()
            return response

    def run(self, stopped: threading.Event) -> None:
        login = self.request("/console/login", json.dumps({"name": USER, "password": PASSWORD}))
        self.headers["Cookie"] = login.headers["Set-Cookie"].split(";")[0]
        while not stopped.wait(1):
            for route in self.ROUTES:
                self.successes[route] += self.request(route).status == 200


class Site:
    """An ensemble whose members have a secure port, an admin port, and flushes that can be delayed."""

    def __init__(self, small: SmallServers, directory: str) -> None:
        authority = Authority(directory)
        self.tls = client_context(authority, authority.issue("client", "/CN=client"))
        self.limit_mib = small.memory_mib
        stores = store_settings(authority.issue("server", "/CN=server"), authority.pem)
        self.ensemble = Ensemble(small.make, 3, {**SETTINGS, **stores})
        for member in self.ensemble:
            server = member.server
            server.extra.update({"secureClientPort": str(reserve_port()), "admin.serverPort": str(reserve_port())})
            # As many as a server with 256 MiB has by default on a large host.
            server.threads = "2"
            slow_flushes.set_delay(Path(server.work, "delay"))
            server.command_prefix = [sys.executable, slow_flushes.__file__, str(Path(server.work, "delay"))]

    def endpoint(self, member: Member, is_secure: bool) -> Endpoint:
        return Endpoint(int(member.server.extra["secureClientPort"]), self.tls) if is_secure else Endpoint(member.port)

    def crowd(self, member: Member, count: int, is_secure: bool = False) -> list[CrowdClient]:
        endpoint = self.endpoint(member, is_secure)
        return [CrowdClient(endpoint) for _ in range(count)]

    def delay_flushes(self, each_seconds: float = 0, stall_seconds: float = 0) -> None:
        for member in self.ensemble:
            slow_flushes.set_delay(Path(member.server.work, "delay"), each_seconds, time.monotonic() + stall_seconds)

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Checks the servers after a step, and prints their peak memory so far."""
        began = time.monotonic()
        try:
            yield
        finally:
            for member in self.ensemble:
                member.assert_not_crashed()
        for member in self.ensemble.running():
            member.server.note_peak()
        peaks = [round(member.server.peak_mib) for member in self.ensemble]
        print("  %s: %.0f s, peak resident memory %s MiB" % (name, time.monotonic() - began, peaks), flush=True)
        assert max(peaks) < self.limit_mib, "a server has passed its limit of %d MiB" % self.limit_mib


@contextlib.contextmanager
def running_site(args: Namespace, memory_mib: int) -> Iterator[Site]:
    with (SmallServers(args.zkd, memory_mib, VOLUME_MIB, may_use_cgroup=not args.rlimit) as small,
          tempfile.TemporaryDirectory() as directory):
        site = Site(small, directory)
        with site.ensemble as ensemble:
            print("each server has %s" % ensemble[1].server.limits, flush=True)
            with ensemble.client(ensemble.wait_for_roles()) as client:
                for size in (SMALL_BYTES, MEDIUM_BYTES, UNREAD_BYTES):
                    client.create("/%d" % size, bytes(size))
            yield site


def send_writes(clients: list[CrowdClient], size: int) -> None:
    crowds.send(clients, "setData", set_data_body("/%d" % size, bytes(size)))


def fill_tree(client: Client) -> None:
    """Leaks tiny and larger znodes until they are refused."""
    client.create("/leak")
    sequential = 2
    batch = [("create", create_body("/leak/job-", bytes(size), flags=sequential)) for size in [20] * 490 + [4100] * 10]
    while not any(client.multi(batch)):
        pass


def overload(args: Namespace, first_count: int, others_count: int, is_secure: bool) -> str:
    """One follower has `first_count` clients, and each other server has `others_count`."""
    with running_site(args, 256) as site:
        ensemble = site.ensemble
        leader, (first, second) = ensemble.wait_for_roles(), ensemble.followers()
        flows = threading.Event()
        with site.step("the tree is at the data limit"), ensemble.client(leader) as client:
            flood = make_flood(client, [first, second], flows)
            fill_tree(client)
        of_first = site.crowd(first, first_count, is_secure)
        of_second = site.crowd(second, others_count, is_secure=True)
        clients = of_first + of_second + site.crowd(leader, others_count)
        with site.step("%d clients connect" % len(clients)):
            refused = crowds.connect(clients)
            assert refused == 0, "%d clients were refused" % refused
        pinger, console = Pinger(first), ConsoleUser(first)
        with ClientThreads([pinger, console, *flood]):
            flows.set()
            with site.step("all write while flushes are slow"):
                for size in (SMALL_BYTES, MEDIUM_BYTES):
                    site.delay_flushes(FLUSH_SECONDS, STALL_SECONDS)
                    send_writes(clients, size)
                    assert crowds.receive(clients) == 0, "slow flushes have disconnected clients"
                site.delay_flushes()
            with site.step("%d clients stop reading" % NON_READERS):
                crowds.send(of_first[:NON_READERS], "getData", read_body("/%d" % UNREAD_BYTES), UNREAD_RESPONSES)
                innocent = clients[NON_READERS:]
                crowds.send(innocent, "getData", read_body("/%d" % SMALL_BYTES))
                assert crowds.receive(innocent) == 0, "clients that read were disconnected"
                crowds.receive(of_first[:NON_READERS], UNREAD_RESPONSES)
                crowds.reconnect(clients)
            with site.step("all write while the leader is frozen"):
                writers, readers = of_first + of_second[::2], of_second[1::2]
                leader.pause()
                crowds.send(readers, "getData", read_body("/%d" % UNREAD_BYTES))
                send_writes(writers, MEDIUM_BYTES)
                ensemble.wait_for_roles()
                crowds.receive(writers + readers)
                leader.resume()
                ensemble.wait_for_roles()
                # This shows which connections were closed meanwhile.
                send_writes(clients, SMALL_BYTES)
                crowds.receive(clients)
                crowds.reconnect(clients)
        assert all(console.successes.values()), "some requests to the admin port never succeeded: %s" % console.successes
        assert all(flooder.acks for flooder in flood), "some large writes never got through"
        expect_in_time(pinger.longest_seconds < 10, "a ping took %.1f s, a third of its session timeout" % pinger.longest_seconds)
        with site.step("a server is killed, and the others take its clients"):
            first.kill()
            ensemble.wait_for_roles()
            endpoints = [site.endpoint(member, is_secure) for member in (second, leader)]
            for number, moving in enumerate(of_first):
                moving.disconnect()
                moving.endpoint = endpoints[number % 2]
            crowds.reconnect(clients)
            send_writes(clients, SMALL_BYTES)
            crowds.receive(clients)
            crowds.reconnect(clients)
            site.delay_flushes(stall_seconds=STALL_SECONDS)
            send_writes(clients, MEDIUM_BYTES)
            assert crowds.receive(clients) == 0, "the two other servers have disconnected clients"
        for done in clients:
            done.disconnect()
    return "no server has passed its limit, and no session was lost; the longest ping took %.1f s" % pinger.longest_seconds


def ordinary(args: Namespace) -> str:
    with running_site(args, 1024) as site:
        member = site.ensemble.followers()[0]
        clients = site.crowd(member, 5000) + site.crowd(member, 5000, is_secure=True)
        with site.step("10,000 clients connect to one server"):
            refused = crowds.connect(clients)
            assert refused == 0, "%d clients were refused" % refused
        with site.step("all write 1 kB and read 7 kB, five times"):
            for _ in range(5):
                crowds.send(clients, "setData", set_data_body("/%d" % SMALL_BYTES, bytes(1000)))
                assert crowds.receive(clients) == 0, "writers were disconnected"
                crowds.send(clients, "getData", read_body("/%d" % UNREAD_BYTES))
                assert crowds.receive(clients) == 0, "readers were disconnected"
        metrics = wait_until(member.mntr, "the server does not answer mntr")
        for done in clients:
            done.disconnect()
        limited = re.findall(r".*(?:memoryMaxBytes|unreadAnswersMaxBytes).*", member.log_text())
        assert not [line for line in limited if "WARN" in line], "a limit was reached: %s" % limited
        assert metrics["refused_connections_for_memory"] == metrics["request_memory_shortages"] == "0", "a limit was reached"
    return "with 1 GiB, no limit has refused or delayed any of 10,000 clients"


def main() -> None:
    parser = argument_parser(__doc__, with_parts=True)
    parser.add_argument("--rlimit", action="store_true", help="limit memory with RLIMIT_DATA even if a cgroup is possible")
    args = parser.parse_args()
    enter_mount_namespace()
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))
    run_parts({"plain": lambda args: overload(args, 15_000, 500, is_secure=False),
               "tls": lambda args: overload(args, 5000, 5000, is_secure=True),
               "ordinary": ordinary}, args.only, args)


if __name__ == "__main__":
    sys.exit(run_with_time_limits(main))
