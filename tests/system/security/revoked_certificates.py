"""Does zkd refuse revoked certificates as Apache ZooKeeper 3.9 does (ssl.crl, ssl.ocsp, and ssl.quorum.*)?

    tests/system/run security/revoked_certificates.py --zkd target/release/zkd [--only clients|servers|outage|open|shells]

    clients   Clients with valid, revoked and unknown certificates, whose revocation lists and OCSP responders answer or not,
              connect to both kinds of servers.
    servers   A server whose certificate was revoked cannot join an ensemble of zkd and Apache.
    outage    A certificate is revoked in the list while its OCSP responder is down.
    open      Open connections of clients and of a leader end when their certificates are revoked. Others stay, even if their
              list is gone.
    shells    `zkd cli` and Apache's shell connect to servers with such certificates (zookeeper.ssl.crl, zookeeper.ssl.ocsp).

Revocation lists and OCSP answers are openssl's. Takes about three minutes.
"""
import concurrent.futures
import contextlib
import os
import socket
import ssl
import subprocess
import sys
import tempfile

from support.certificates import client_context, store_settings
from support.ensemble import apache39, zkd
from support.named_hosts import enter_network, host_name
from support.network_namespaces import router_address
from support.ports import reserve_port
from support.program import argument_parser, run_parts
from support.revocation import RevokingAuthority
from support.tls_ensemble import TlsEnsemble
from support.waiting import wait_until
from tools.zkcli_secure import NETTY_SERVER, run, tls_of_client
from tools.zkcli_shell import apache_shell

SOCKET_SECONDS = 60
ACCEPTED, REFUSED = "accepted", "refused"
# What servers with ssl.crl=true and those with ssl.ocsp=true do with each certificate.
EXPECTED = {
    "good": (ACCEPTED, ACCEPTED),
    "revoked": (REFUSED, REFUSED),
    # The responder knows more than the list.
    "revoked-not-listed": (ACCEPTED, REFUSED),
    # The responder does not know the certificate, or does not answer: then the list decides.
    "unknown-good": (ACCEPTED, ACCEPTED),
    "unknown-revoked": (REFUSED, REFUSED),
    "silent-responder": (ACCEPTED, ACCEPTED),
    # Nobody can say whether these were revoked.
    "unknown": (REFUSED, REFUSED),
    "expired-list": (REFUSED, REFUSED),
    "unreachable-list": (REFUSED, REFUSED),
    "missing-list": (REFUSED, REFUSED),
    "no-addresses": (REFUSED, REFUSED),
    # One of two lists is enough.
    "second-list": (ACCEPTED, ACCEPTED),
    "responder-only": (REFUSED, ACCEPTED),
}

# Those of them that a server shows to the shells.
SHOWN_TO_SHELLS = ("good", "revoked", "revoked-not-listed", "missing-list")
SHELLS_AT_ONCE = 6


def issue_all(authority):
    """The certificates of EXPECTED: {name: path}."""
    lists, ocsp = authority.address + "all.crl", authority.address + "ocsp"
    closed = "http://127.0.0.1:%d/" % reserve_port()
    made = {
        "good": authority.issue_revocable("good", [lists], [ocsp]),
        "revoked": authority.issue_revocable("revoked", [lists], [ocsp], "R"),
        "revoked-not-listed": authority.issue_revocable("revoked-not-listed", [authority.address + "empty.crl"], [ocsp], "R"),
        "unknown-good": authority.issue_revocable("unknown-good", [lists], [ocsp], None),
        "unknown-revoked": authority.issue_revocable("unknown-revoked", [authority.address + "more.crl"], [ocsp], "R"),
        "silent-responder": authority.issue_revocable("silent-responder", [lists], [closed]),
        "unknown": authority.issue_revocable("unknown", [], [ocsp], None),
        "expired-list": authority.issue_revocable("expired-list", [authority.address + "expired.crl"]),
        "unreachable-list": authority.issue_revocable("unreachable-list", [closed + "all.crl"]),
        "missing-list": authority.issue_revocable("missing-list", [authority.address + "nowhere.crl"]),
        "no-addresses": authority.issue_revocable("no-addresses"),
        "second-list": authority.issue_revocable("second-list", [closed + "all.crl", lists]),
        "responder-only": authority.issue_revocable("responder-only", [], [ocsp]),
    }
    authority.publish_list("more.crl")
    # Only the list knows of this revocation.
    del authority.statuses["unknown-revoked"]
    authority.publish_list("all.crl")
    authority.publish_list("expired.crl", expired=True)
    authority.publish_list("empty.crl", revokes_nothing=True)
    return made


def verdict(port, tls):
    """Whether the server answers a client with this certificate. `None` if it is too busy to say."""
    try:
        with tls.wrap_socket(socket.create_connection(("127.0.0.1", port), SOCKET_SECONDS)) as s:
            s.sendall(b"ruok")
            return ACCEPTED if s.recv(4) == b"imok" else REFUSED
    except TimeoutError:
        return None
    except (ssl.SSLError, ConnectionError):
        return REFUSED


def verdicts(kind, authority, certificates, setting):
    port = reserve_port()
    stores = store_settings(authority.jks(certificates["good"]), authority.trust_store("JKS"))
    settings = {"secureClientPort": str(port), setting: "true", **stores, **NETTY_SERVER}
    with kind(extra=settings) as server:
        wait_until(lambda: verdict(port, client_context(authority, certificates["good"])) == ACCEPTED,
                   "%s with %s=true does not accept a valid certificate" % (server.name, setting))
        found = {name: wait_until(lambda pem=pem: verdict(port, client_context(authority, pem)),
                                  "%s does not answer a client with the certificate %s" % (server.name, name))
                 for name, pem in certificates.items()}
        return found, server.log_text()


def check_clients(binary, authority):
    certificates = issue_all(authority)
    for at, setting in enumerate(("ssl.crl", "ssl.ocsp")):
        expected = {name: both[at] for name, both in EXPECTED.items()}
        for kind in (apache39, zkd(binary)):
            found, log = verdicts(kind, authority, certificates, setting)
            wrong = {name: (found[name], expected[name]) for name in expected if found[name] != expected[name]}
            assert not wrong, "with %s=true, (found, expected) differ: %s\n%s" % (setting, wrong, log[-6000:])
        for text in ("the certificate CN=revoked (serial number ", " was revoked at 2020-01-01T00:00:00Z, according to " +
                     authority.address, "the CRL expired at 2020-01-02T00:00:00Z", "disable revocation checks with ssl.crl=false"):
            assert text in log, "expected %r in zkd's log:\n%s" % (text, log[-6000:])
    return "%d kinds of certificates are accepted or refused as on Apache, with ssl.crl and with ssl.ocsp" % len(EXPECTED)


def check_outage(binary, authority):
    """The responder's last answer is valid for a day. A server asks again after 30 s."""
    addresses = [authority.address + "outage.crl"], [authority.address + "ocsp"]
    leaving, staying = (authority.issue_revocable(name, *addresses) for name in ("leaving", "staying"))
    port = reserve_port()
    stores = store_settings(staying, authority.pem)
    with zkd(binary)(extra={"secureClientPort": str(port), "ssl.ocsp": "true", **stores}):
        for pem in (leaving, staying):
            wait_until(lambda pem=pem: verdict(port, client_context(authority, pem)) == ACCEPTED, "a valid certificate is refused")
        authority.is_responder_down = True
        try:
            authority.set_status("leaving", "R")
            authority.publish_list("outage.crl")
            wait_until(lambda: verdict(port, client_context(authority, leaving)) == REFUSED, "the revoked client still gets in", 90)
            assert verdict(port, client_context(authority, staying)) == ACCEPTED
        finally:
            authority.is_responder_down = False
    return "while the responder is down, the list decides"


def check_servers(binary, authority):
    """The third server's certificate is revoked before it starts."""
    lists = [authority.address + "servers.crl"]
    stores = {}
    for number, status in enumerate("VVR", 1):
        pem = authority.issue_revocable("server-%d" % number, lists, status=status, alternative_names="DNS:" + host_name(number))
        stores[number] = store_settings(pem, authority.pem, "ssl.quorum.")
    authority.publish_list("servers.crl")
    # In FIPS mode, Apache makes no reverse lookup, and so requires an IP address in the certificate of a server that connects.
    settings = {"tickTime": "500", "ssl.quorum.crl": "true", "fips-mode": "false"}
    with TlsEnsemble([zkd(binary), apache39, zkd(binary)], stores.__getitem__, extra=settings) as ensemble:
        good = [ensemble[1], ensemble[2]]
        ensemble.wait_for_roles(good)
        wait_until(lambda: "the certificate CN=server-3 (serial number " in ensemble[1].log_text(),
                   "server 1 does not say that the certificate of server 3 was revoked")
        ensemble.assert_no_service([ensemble[3]])

        def warns_of_restart():
            server = "%s:%d" % (host_name(1), ensemble[1].port)
            done = subprocess.run([binary, "status", server], capture_output=True, text=True, check=False)
            return "could not rejoin after a restart" in done.stdout

        assert not warns_of_restart()
        os.remove(os.path.join(authority.public, "servers.crl"))
        wait_until(warns_of_restart, "zkd status should say that server 1 depends on its cached list")
    return "a server with a revoked certificate cannot join zkd and Apache, and status notices a missing list"


def check_open_connections(binary, authority):
    """No connection is opened between the revocation and its effect, so each server has to ask by itself."""
    lists, ocsp = [authority.address + "open.crl"], [authority.address + "ocsp"]
    clients = {
        "listed": authority.issue_revocable("listed", lists),
        "reported": authority.issue_revocable("reported", [], ocsp),
        "untouched": authority.issue_revocable("untouched", lists, ocsp),
        "list-gone": authority.issue_revocable("list-gone", [authority.address + "gone.crl"]),
    }
    authority.publish_list("open.crl")
    authority.publish_list("gone.crl")

    def stores(number):
        pem = authority.issue_revocable("member-%d" % number, lists, alternative_names="DNS:" + host_name(number))
        return store_settings(pem, authority.pem, "ssl.quorum.")

    port = reserve_port()
    # These clients ask for no session.
    settings = {"secureClientPort": str(port), "ssl.ocsp": "true", "nio.sessionlessCnxnTimeout": "600000",
                **store_settings(clients["untouched"], authority.pem)}
    ensemble = TlsEnsemble(zkd(binary), stores, extra={"ssl.quorum.crl": "true"})
    with ensemble, zkd(binary)(extra=settings) as server, contextlib.ExitStack() as stack:
        ensemble.wait_for_roles()
        leader, followers = ensemble.leader(), ensemble.followers()
        sockets = {}
        for name, pem in clients.items():
            tls = client_context(authority, pem)
            sockets[name] = stack.enter_context(tls.wrap_socket(socket.create_connection(("127.0.0.1", port), 2 * SOCKET_SECONDS)))
            # The server checks a certificate after the handshake. This response shows that it has the status.
            assert verdict(port, tls) == ACCEPTED, name

        os.remove(os.path.join(authority.public, "gone.crl"))
        for name in ("listed", "reported", "member-%d" % leader.number):
            authority.set_status(name, "R")
        authority.publish_list("open.crl")
        for name in ("listed", "reported"):
            with contextlib.suppress(ConnectionError, ssl.SSLError):
                assert sockets[name].recv(1) == b"", name
            assert "closing its connections reason=the certificate CN=%s " % name in server.log_text(), server.log_text()
        wait_until(lambda: "cannot refresh a CRL or OCSP response" in server.log_text(), "the missing list is not noticed")
        ensemble.wait_for_no_service([leader])
        ensemble.wait_for_roles(followers)
        for name in ("untouched", "list-gone"):
            sockets[name].sendall(b"ruok")
            assert sockets[name].recv(4) == b"imok", name
    return "a revocation closes the open connections of clients and of a leader, and a missing list closes none"


def shell_verdict(command, flags):
    """Whether a shell accepts the server, and its errors."""
    code, output, errors = run(command, flags)
    return ACCEPTED if code == 0 and "[zookeeper]" in output else REFUSED, errors


def check_shells(binary, authority):
    """The shells get ssl.crl as a flag for a JVM, and ssl.ocsp in a file."""
    certificates = issue_all(authority)
    tls = tls_of_client(certificates["good"], authority.pem)
    file = authority.path("client.cfg")
    with open(file, "w") as f:
        f.write("zookeeper.ssl.ocsp=true\n")
    choices = ("ssl.crl", [*tls, "zookeeper.ssl.crl=true"], []), ("ssl.ocsp", tls, ["-client-configuration", file])
    with contextlib.ExitStack() as servers, concurrent.futures.ThreadPoolExecutor(SHELLS_AT_ONCE) as pool:
        results = {}
        for name in SHOWN_TO_SHELLS:
            port = reserve_port()
            servers.enter_context(zkd(binary)(extra={"secureClientPort": str(port),
                                                     **store_settings(certificates[name], authority.pem)}))
            wait_until(lambda port=port: verdict(port, client_context(authority, certificates["good"])) == ACCEPTED,
                       "a server with the certificate %s does not answer" % name)
            for expected, (setting, flags, options) in zip(EXPECTED[name], choices, strict=True):
                timeout_ms = "60000" if expected == ACCEPTED else "5000"
                words = [*options, "-timeout", timeout_ms, "-waitforconnection", "-server", "127.0.0.1:%d" % port, "ls", "/"]
                for shell, command in (("Apache's", apache_shell(*words)), ("zkd's", [os.path.abspath(binary), "cli", *words])):
                    results[name, setting, shell] = expected, pool.submit(shell_verdict, command, flags)
        for case, (expected, future) in results.items():
            found, errors = future.result()
            assert found == expected, "%s: expected %s, found %s: %s" % (case, expected, found, errors)
            if case[0] == "revoked" and case[2] == "zkd's":
                assert "the certificate CN=revoked (serial number " in errors, "%s: %s" % (case, errors)
    return "zkd cli and Apache's shell refuse the same servers, with ssl.crl and with ssl.ocsp"


def main():
    args = argument_parser(__doc__, with_parts=True).parse_args()
    enter_network(3)
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        # The members cannot reach this program's loopback address.
        authority = RevokingAuthority(directory, router_address(1))
        parts = {"clients": check_clients, "servers": check_servers, "shells": check_shells, "outage": check_outage,
                 "open": check_open_connections}
        try:
            run_parts(parts, args.only, args.zkd, authority)
        finally:
            authority.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
