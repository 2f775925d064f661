"""Tenants that come and go. Each has a user, ACLs, a namespace, a quota and watches whose names never occur again."""

from collections import Counter

from support.client import Client, error_code
from support.codes import CONTAINER, EPHEMERAL_SEQUENTIAL, NO_AUTH, NO_NODE, QUOTA_EXCEEDED, TTL
from support.logins import digest_id
from support.request_bodies import create_body, delete_body, read_body, set_acl_body, zkwire
from support.waiting import wait_until

from old_age.counters import expect
from old_age.servers import OperatedMember, Servers

TENANTS = 50
APPLICATIONS = 2
# A server keeps the encoded list of at least 32 children once it has been read four times.
CHILDREN, LISTINGS = 40, 5
# Responses of this size are shared between connections.
QUOTA_BYTES, LARGE_BYTES = 200_000, 150_000
PERSISTENT_RECURSIVE = 1
SHORT_TIMEOUT_MS = 3000
QUOTAS = "/zookeeper/quota"


class Tenants:
    def __init__(self, servers: Servers, amounts: Counter[str]) -> None:
        self.servers = servers
        self.amounts = amounts
        # By process ID: the first and the last session ID that a tenant got there.
        self.session_ids: dict[int, tuple[int, int]] = {}

    def run_tenants(self) -> None:
        superuser = self.servers.superuser(self.servers.steady)
        roots = []
        for _ in range(TENANTS):
            number = self.amounts["tenants"]
            here, there = (self.servers.members[(number + offset) % 3] for offset in (0, 1))
            roots.append(self.live(f"tenant-{number:07}", superuser, here, there))
            self.amounts["tenants"] += 1
        for root in roots:
            # The server itself must remove the container, the TTL znode and the ephemeral znode of the abandoned session.
            wait_until(lambda: not superuser.children(root), lambda: f"{root} still has {superuser.children(root)}")
            remove_namespace(superuser, root)
        superuser.close_session()

    def live(self, name: str, superuser: Client, here: OperatedMember, there: OperatedMember) -> str:
        """Returns the tenant's namespace, with only those children that go by themselves."""
        root, login = f"/{name}", f"{name}:secret"
        own = [(zkwire.PERM_ALL, "digest", digest_id(login))]
        client = self.log_in(here, login)
        client.create(root, acl=own)
        expect(superuser.multi([("create", create_body(QUOTAS + root)),
                                ("create", create_body(f"{QUOTAS}{root}/zookeeper_limits", f"byteHardLimit={QUOTA_BYTES}".encode())),
                                ("create", create_body(f"{QUOTAS}{root}/zookeeper_stats"))]), [0] * 3, "errors of setting a quota")

        children = [f"{root}/{number}" for number in range(CHILDREN)]
        acls = [[*own, (zkwire.PERM_READ, "digest", f"{name}-reader-{number}:hash")] for number in range(CHILDREN)]
        creates = [("create", create_body(child, acl=acl)) for child, acl in zip(children, acls)]
        expect(client.multi(creates), [0] * CHILDREN, "errors of creating children")
        client.call("setACL", set_acl_body(children[0], [*own, (zkwire.PERM_READ, "digest", f"{name}-auditor:hash")]))
        expect(client.acl(children[1]), acls[1], f"ACL of {children[1]}")
        for _ in range(LISTINGS):
            expect(len(client.children(root)), CHILDREN, f"children of {root}")
        client.set(children[0], bytes(LARGE_BYTES))
        expect(len(client.get(children[0])[0]), LARGE_BYTES, f"bytes in {children[0]}")
        expect(error_code(client.set, children[1], bytes(LARGE_BYTES)), QUOTA_EXCEEDED, "error of a write above the quota")
        watch(client, root)

        # The session moves, and leaves its first connection and its watches behind.
        with client:
            client = there.resume_session(client)
        expect(error_code(client.get, root), NO_AUTH, "error of a read without a login")
        client.auth(login.encode())
        watch(client, root)
        client.call("createTTL", create_body(f"{root}/ttl", acl=own, flags=TTL, ttl_ms=100))
        client.create(f"{root}/locks", flags=CONTAINER, op="createContainer")
        client.create(f"{root}/locks/", flags=EPHEMERAL_SEQUENTIAL, acl=own)
        expect(client.multi([("delete", delete_body(child)) for child in children]), [0] * CHILDREN, "errors of deleting children")
        client.close_session()
        self.abandon_session(here, login, root)
        return root

    def log_in(self, member: OperatedMember, login: str, **options: int) -> Client:
        client: Client = member.connect(**options)
        self.amounts["sessions"] += 1
        expect(client.session >> 56 & 0xFF, member.number, "top byte of a session ID")
        first, last = self.session_ids.get(member.server.pid, (client.session, client.session - 1))
        assert client.session > last, f"server {member.number} has issued the session ID {client.session:#x} after {last:#x}"
        self.session_ids[member.server.pid] = first, client.session
        client.auth(login.encode())
        return client

    def abandon_session(self, member: OperatedMember, login: str, root: str) -> None:
        with self.log_in(member, login, timeout_ms=SHORT_TIMEOUT_MS) as client:
            client.create(f"{root}/abandoned-", flags=EPHEMERAL_SEQUENTIAL)

    def run_applications(self) -> None:
        """Applications are rules in the shared settings (docs/operator-guide/confinement.md)."""
        servers, steady = self.servers, self.servers.steady
        superuser = servers.superuser(steady)
        for _ in range(APPLICATIONS):
            name = f"app-{self.amounts['applications']:07}"
            login = f"{name}:secret"
            steady.command("app_add", post=True, name=name, rule=f"path=/{name} for digest:{digest_id(login)}", max_bytes=1000, rate=10_000)
            for member in servers:
                client = self.log_in(member, login)
                client.set(f"/{name}", b"allowed")
                expect(error_code(client.set, f"/{name}", bytes(2000)), QUOTA_EXCEEDED, "error of a write above the quota")
                expect(error_code(client.get, "/tree"), NO_AUTH, "error of a read outside of the application's subtree")
                client.close_session()
            steady.command("config_unset", post=True, key=f"appRule.{name}")
            remove_namespace(superuser, f"/{name}")
            self.amounts["applications"] += 1
        superuser.close_session()


def watch(client: Client, root: str) -> None:
    """Sets watches of every kind, some of which never fire."""
    client.call("addWatch", zkwire.ustr(root) + zkwire.i32(PERSISTENT_RECURSIVE))
    client.call("getChildren", read_body(root, watch=True))
    client.call("getData", read_body(root, watch=True))
    expect(error_code(client.call, "exists", read_body(f"{root}/never", watch=True)), NO_NODE, "error of a watch on a missing znode")


def remove_namespace(superuser: Client, root: str) -> None:
    paths = (f"{QUOTAS}{root}/zookeeper_limits", f"{QUOTAS}{root}/zookeeper_stats", QUOTAS + root, root)
    expect(superuser.multi([("delete", delete_body(path)) for path in paths]), [0] * len(paths), f"errors of deleting {root}")
