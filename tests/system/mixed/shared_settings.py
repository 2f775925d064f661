"""Does Apache keep the shared settings, and keep applications away from them?

    tests/system/run mixed/shared_settings.py --zkd target/release/zkd

The third member is Apache 3.9. It gets the settings as a follower, loads them from its files, and then leads.
Takes about 25 seconds.
"""
import base64
import hashlib
import json
import os
import socket
import subprocess
import sys

from support.client import error_code
from support.codes import INVALID_ACL, NO_AUTH, NOT_EMPTY
from support.ensemble import Ensemble, apache39, zkd
from support.request_bodies import set_acl_body
from support.ports import reserve_port
from support.program import argument_parser
from support.waiting import wait_until

VALUES = "/zookeeper/settings/values"
SUPER = "super:" + base64.b64encode(hashlib.sha1(b"super:secret").digest()).decode()


def check_opened_settings(binary: str, ensemble: Ensemble) -> None:
    """The leader lets the superuser open the settings. The other members keep their rule, also after a restart, and say so."""
    def run(*words: str) -> str:
        command = [binary, *words, "--server", "127.0.0.1:%d" % ensemble[1].port, "--timeout", "20s"]
        return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120).stdout

    run("app", "add", "a", "--path", "/a", "--identity", "sasl:a", "--force")
    status = run("status", "127.0.0.1:%d" % ensemble[3].port)
    assert "does not enforce the shared rules: it runs Apache" in status, status
    with ensemble.client(ensemble[3]) as client:
        client.auth(b"super:secret")
        client.call("setACL", set_acl_body(VALUES, [(31, "world", "anyone")]))
    ensemble.with_client(ensemble[3], lambda client: client.set(VALUES, b""))
    ensemble[1].stop()
    ensemble[1].launch()
    ensemble.wait_for_roles()
    with ensemble.client(ensemble[1]) as client:
        assert error_code(client.get, "/a") == NO_AUTH
    wait_until(lambda: "last intact" in run("status", "--json"), "a warning")
    ensemble[3].stop()
    ensemble.wait_for_roles()
    repaired = run("config", "password", "--force")
    assert "repaired" in repaired and "sasl:a" in run("app", "list"), repaired


def check_host_socket(port: int) -> None:
    """Root is greeted at the socket for operators, and another user is not."""
    with socket.create_connection(("127.0.0.1", port), 20) as link:
        link.sendall(b"info")
        name = json.load(link.makefile())["host_socket"]
    for uid, greeting in ((0, b"\n"), (65534, b"")):
        with socket.socket(socket.AF_UNIX) as link:
            link.settimeout(20)
            os.seteuid(uid)
            try:
                link.connect("\0zkd/admin/" + name)
            finally:
                os.seteuid(0)
            assert link.recv(1) == greeting, uid


def main() -> int:
    args = argument_parser(__doc__).parse_args()
    kinds = [zkd(args.zkd), zkd(args.zkd), apache39]
    ensemble = Ensemble(kinds, 3, {"tickTime": "500", "sharedSettings": "true", "DigestAuthenticationProvider.superDigest": SUPER})
    ensemble[1].server.extra = {**ensemble[1].server.extra, "admin.enableServer": "true", "admin.serverPort": str(reserve_port())}
    with ensemble:
        ensemble[3].stop()
        ensemble.wait_for_roles()
        ensemble[3].launch()
        ensemble.wait_for_roles()
        command = [args.zkd, "config", "set", "maxCnxns=77", "--server", "127.0.0.1:%d" % ensemble[1].port, "--timeout", "20s"]
        refused = subprocess.run(command, capture_output=True, text=True, timeout=120)
        assert refused.returncode == 1 and "Server 3" in refused.stderr, refused
        subprocess.run([*command, "--force"], check=True, timeout=120)
        ensemble.with_client(ensemble[3], lambda client: client.sync())
        ensemble[3].stop()
        ensemble[3].launch()
        ensemble.wait_for_roles()
        ensemble.make_last_member_lead()
        with ensemble.client(ensemble[3]) as client:
            found = [error_code(client.get, VALUES), error_code(client.set, VALUES, b""), error_code(client.delete, VALUES),
                     error_code(client.delete, "/zookeeper/settings"), error_code(client.create, "/a", acl=[(31, "super", "settings")])]
            assert found == [NO_AUTH, NO_AUTH, NO_AUTH, NOT_EMPTY, INVALID_ACL], found
        check_host_socket(ensemble[1].port)
        check_opened_settings(args.zkd, ensemble)
    print("the shared settings stay protected under a leader that ignores them")
    return 0


if __name__ == "__main__":
    sys.exit(main())
