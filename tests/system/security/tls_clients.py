"""Does zkd treat clients with TLS as Apache ZooKeeper 3.9 does?

    tests/system/run security/tls_clients.py --zkd target/release/zkd [--only identities|super_user|ports|libraries]

    identities   Clients with certificates, without, and with wrong ones connect to both servers. Compared are who they are, what
                 ACLs of the scheme x509 allow them, and whose connection is refused.
    super_user   X509AuthenticationProvider.superUser, on both.
    ports        One port for TLS and plaintext, a certificate that is replaced while the server runs, and a server that has no
                 port but the secure one.
    libraries    kazoo and Apache's own client, which check the server's name.

Takes about 30 seconds.
"""
import os
import re
import socket
import ssl
import subprocess
import sys
import tempfile

from kazoo.client import KazooClient

from support import servers
from support.certificates import Authority, client_context, store_settings
from support.client import Client, error_code
from support.codes import INVALID_ACL, NO_AUTH
from support.ensemble import apache39, zkd
from support.ports import reserve_port
from support.program import argument_parser, run_parts
from support.waiting import PATIENCE_SECONDS, wait_until

ALL, READ = 31, 1
BOBS_NAME = r"/C=DE/O=Plus\+Eq=Lt<Gt>#;q/OU=one+OU=two/emailAddress=me@example.com/serialNumber=42/CN=#J\\ö, x"
# Ids in ACLs of the scheme x509, valid or not.
ACL_IDS = ["CN=a", "cn=a, o=b", "", "CN=a;O=b", "CN=a+OU=b", "1.2.3=#0c0161", 'CN="a,b"', "CN=a\\,b", "CN=a#b", "X=a",
           "CN=a,", "CN=a<b", "CN=#0c016", "nobody", "E=x@y", "CN=a\\q", 'CN="a']
# Apache serves TLS only with Netty.
NETTY = {"serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}
# More than one TLS record holds.
LARGE_BYTES = 300000
SOCKET_SECONDS = 60


class Files:
    """The certificates and stores that all parts use."""

    def __init__(self, directory):
        self.authority, self.stranger = Authority(directory), Authority(directory, "stranger")
        self.server = self.authority.issue("server", "/CN=server/O=zkd")
        self.alice = self.authority.issue("alice", "/CN=alice/O=zkd")
        self.bob = self.authority.issue("bob", BOBS_NAME)
        # Alice's name, but signed by an authority that the servers do not trust.
        self.mallory = self.stranger.issue("mallory", "/CN=alice/O=zkd")
        self.server_jks, self.trust_jks = self.authority.jks(self.server), self.authority.trust_store("JKS")
        self.alice_p12, self.trust_p12 = self.authority.pkcs12(self.alice), self.authority.trust_store("PKCS12")


def four_letter_word_with_tls(port, word, tls):
    with tls.wrap_socket(socket.create_connection(("127.0.0.1", port), SOCKET_SECONDS)) as s:
        s.sendall(word.encode())
        return b"".join(iter(lambda: s.recv(65536), b"")).decode()


def wait_until_open(port):
    """The secure port may open after the client port, at which a server is seen to serve."""
    def is_open():
        try:
            socket.create_connection(("127.0.0.1", port), SOCKET_SECONDS).close()
            return True
        except ConnectionRefusedError:
            return False
    wait_until(is_open, "the secure port %d does not open" % port)


def is_refused(port, tls):
    """Whether the server does not answer ruok over this connection."""
    try:
        return four_letter_word_with_tls(port, "ruok", tls) == ""
    except (OSError, ssl.SSLError):
        return True


def is_plaintext_answered(port):
    with socket.create_connection(("127.0.0.1", port), SOCKET_SECONDS) as s:
        s.sendall(b"ruok\r\n")
        try:
            return b"imok" in b"".join(iter(lambda: s.recv(4096), b""))
        except OSError:
            return False


def results_on(kind, files):
    """What clients with and without certificates see on a server of this kind: {topic: result}."""
    secure_port = reserve_port()
    settings = {"secureClientPort": str(secure_port), "secureClientPortAddress": "127.0.0.1", "ssl.clientAuth": "want",
                "X509AuthenticationProvider.superUser": "CN=root", **store_settings(files.server_jks, files.trust_jks), **NETTY}
    found = {}
    with kind(extra=settings) as server:
        wait_until_open(secure_port)
        alice_tls, bob_tls = client_context(files.authority, files.alice), client_context(files.authority, files.bob)
        anonymous_tls = client_context(files.authority)
        found["ruok"] = [four_letter_word_with_tls(secure_port, "ruok", tls) for tls in (alice_tls, anonymous_tls)]
        conf = four_letter_word_with_tls(secure_port, "conf", alice_tls)
        for line in ("secureClientPort=%d\n" % secure_port, "clientPort=%d\n" % server.port):
            assert line in conf, "expected %r in the answer to conf, got:\n%s" % (line, conf)
        with Client(secure_port, tls=alice_tls) as alice, Client(secure_port, tls=bob_tls) as bob, \
                Client(secure_port, tls=anonymous_tls) as anonymous, Client(server.port) as plaintext:
            everyone = (alice, bob, anonymous, plaintext)
            found["identities"] = [client.who_am_i() for client in everyone]
            alice.create("/alice", b"x", acl=[(ALL, "auth", "")])
            bob.create("/bob", b"x", acl=[(ALL, "auth", ""), (READ, "x509", "O=zkd,CN=alice")])
            found["ACLs"] = [alice.acl("/alice"), bob.acl("/bob")]
            found["reads"] = [[error_code(client.get, path) for client in everyone] for path in ("/alice", "/bob")]
            found["writes"] = [[error_code(client.set, path, b"") for client in everyone] for path in ("/alice", "/bob")]
            found["an ACL of the scheme auth without an identity"] = [
                error_code(client.create, "/no", acl=[(ALL, "auth", "")]) for client in (anonymous, plaintext)]
            found["ids in ACLs"] = [error_code(plaintext.create, "/id-%d" % at, acl=[(ALL, "x509", one)])
                                    for at, one in enumerate(ACL_IDS)]
            alice.auth(b"", "x509")
            found["identities after an auth packet"] = alice.who_am_i()
            found["sessions that cons shows at the client port and at the secure port"] = [
                text.count("sid=") for text in (servers.four_letter_word(server.port, "cons"),
                                                four_letter_word_with_tls(secure_port, "cons", alice_tls))]
            plaintext.create("/large", b"y" * LARGE_BYTES)
            assert alice.get("/large")[0] == b"y" * LARGE_BYTES, "%d bytes do not arrive over TLS" % LARGE_BYTES
            alice.set("/large", b"z" * LARGE_BYTES)
        found["a certificate of an unknown authority is refused"] = is_refused(
            secure_port, client_context(files.authority, files.mallory))
        found["plaintext on the secure port is answered"] = is_plaintext_answered(secure_port)
    return found


def check_identities(binary, files):
    ours, apaches = results_on(zkd(binary), files), results_on(apache39, files)
    for topic, expected in apaches.items():
        assert ours[topic] == expected, "%s: expected %s as on Apache, got %s" % (topic, expected, ours[topic])
    for title, found, expected in (
            ("alice's identities", ours["identities"][0], [("ip", "127.0.0.1"), ("x509", "O=zkd,CN=alice")]),
            ("reads of /alice", ours["reads"][0], [0, NO_AUTH, NO_AUTH, NO_AUTH]),
            ("outcomes of ids in ACLs", set(ours["ids in ACLs"]), {0, INVALID_ACL})):
        assert found == expected, "the test is wrong: %s should be %s, they are %s" % (title, expected, found)
    return "%d topics are the same as on Apache" % len(apaches)


def check_super_user(binary, files):
    for kind in (zkd(binary), apache39):
        secure_port = reserve_port()
        settings = {"secureClientPort": str(secure_port), "X509AuthenticationProvider.superUser": "O=zkd,CN=alice",
                    **store_settings(files.server_jks, files.trust_p12), **NETTY}
        with kind(extra=settings) as server, Client(server.port) as plaintext:
            wait_until_open(secure_port)
            alice = Client(secure_port, tls=client_context(files.authority, files.alice))
            expected = [("ip", "127.0.0.1"), ("super", ""), ("x509", "O=zkd,CN=alice")]
            assert alice.who_am_i() == expected, "%s: expected the identities %s, got %s" % (
                server.name, expected, alice.who_am_i())
            for path, scheme, one in (("/x509", "x509", "CN=somebody"), ("/digest", "digest", "a:b")):
                plaintext.create(path, acl=[(ALL, scheme, one)])
                codes = error_code(plaintext.get, path), error_code(alice.get, path)
                assert codes == (NO_AUTH, 0), "%s: expected that only the super user reads %s, the errors are %s" % (
                    server.name, path, codes)
            alice.auth(b"", "x509")
            assert alice.who_am_i() == expected, "%s: an auth packet has changed the identities to %s" % (
                server.name, alice.who_am_i())
            assert is_refused(secure_port, client_context(files.authority)), (
                "%s answers a client without a certificate, where one is needed" % server.name)
            alice.close()
    return "the super user by certificate can do the same as on Apache"


def serial_number(port, tls):
    """Of the server's certificate."""
    with tls.wrap_socket(socket.create_connection(("127.0.0.1", port), SOCKET_SECONDS)) as s:
        return s.getpeercert()["serialNumber"]


def check_ports(binary, files):
    alice_tls = client_context(files.authority, files.alice)
    settings = {"client.portUnification": "true", "ssl.keyStore.location": files.server,
                "ssl.trustStore.location": files.authority.pem, "client.certReload": "true"}
    with servers.Zkd(binary, extra=settings) as server:
        with Client(server.port) as plaintext, Client(server.port, tls=alice_tls) as alice:
            schemes = [[scheme for scheme, _ in client.who_am_i()] for client in (plaintext, alice)]
            assert schemes == [["ip"], ["ip", "x509"]], "expected clients without and with a certificate on one port, got %s" % (
                schemes)
        before = serial_number(server.port, alice_tls)
        files.authority.issue("server", "/CN=server/O=zkd")
        wait_until(lambda: serial_number(server.port, alice_tls) != before,
                   "the certificate's file has changed, and the server still shows the old one")
    # `zkd status` must reach a server with a secure port alone, whether clients need certificates or not.
    for stores in (store_settings(files.server_jks, files.trust_jks),
                   {"ssl.keyStore.location": files.server, "ssl.clientAuth": "none"}):
        check_secure_port_alone(binary, stores, alice_tls)
    return "TLS and plaintext share a port, a new certificate is used at once, a server works with a secure port alone"


def check_secure_port_alone(binary, stores, tls):
    secure_port = reserve_port()
    server = servers.Zkd(binary, extra={"secureClientPort": str(secure_port), **stores})
    server.config = lambda: {key: value for key, value in servers.Zkd.config(server).items() if key != "clientPort"}

    def conf():
        try:
            return four_letter_word_with_tls(secure_port, "conf", tls)
        except OSError:
            return None

    def status(*command):
        """(exit code, output) of `zkd status`, or of another command that means the same."""
        command = [*(command or (server.binary, "status", "--config")), os.path.join(server.work, "zoo.cfg")]
        done = subprocess.run(command, executable=server.binary, capture_output=True, text=True, timeout=SOCKET_SECONDS,
                              check=False)
        return done.returncode, done.stdout

    try:
        server.launch()
        found = wait_until(conf, "a server with a secure port alone does not answer")
        assert "clientPort=-1\nsecureClientPort=%d" % secure_port in found, "expected clientPort=-1 in conf, got:\n%s" % found
        port_line = "Client port found: %d. Client address: localhost. Client SSL: true.\n" % secure_port
        assert status() == (0, port_line + "Mode: standalone\n"), "`zkd status` answers %s" % (status(),)
        code, output = status("zkServer.sh", "status")
        assert code == 0 and output.endswith(port_line + "Mode: standalone\n"), "zkServer.sh status answers %s" % output
        server.stop()
        expected = (1, port_line + "Error contacting service. It is probably not running.\n")
        assert status() == expected, "after the server has stopped, `zkd status` answers %s" % (status(),)
    except BaseException:
        server.print_log()
        raise
    finally:
        server.stop()
        server.clean()


def check_libraries(binary, files):
    secure_port = reserve_port()
    settings = {"secureClientPort": str(secure_port), "ssl.enabledProtocols": "TLSv1.3,TLSv1.2",
                **store_settings(files.server_jks, files.trust_jks)}
    with servers.Zkd(binary, extra=settings):
        wait_until_open(secure_port)
        client = KazooClient("127.0.0.1:%d" % secure_port, use_ssl=True, ca=files.authority.pem, certfile=files.alice,
                             keyfile=files.alice, timeout=10)
        client.start(timeout=PATIENCE_SECONDS)
        client.create("/kazoo", b"from kazoo")
        assert client.get("/kazoo")[0] == b"from kazoo", "kazoo does not read what it has written"
        client.stop()
        client.close()
        java = {"client.secure": "true", "clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
                **store_settings(files.alice_p12, files.trust_jks)}
        for version in ({}, {"ssl.enabledProtocols": "TLSv1.2"}):
            command = ["java", *servers.QUICK_START, *("-Dzookeeper.%s=%s" % pair for pair in {**java, **version}.items()),
                       "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", servers.Apache39.class_path(),
                       "org.apache.zookeeper.ZooKeeperMain", "-server", "127.0.0.1:%d" % secure_port, "whoami"]
            done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                  text=True, timeout=PATIENCE_SECONDS, check=False)
            assert re.search(r"x509: O=zkd,CN=alice", done.stdout), "expected alice's name from Apache's client, got:\n%s" % (
                done.stdout)
    return "kazoo and Apache's own client connect with TLS"


PARTS = {"identities": check_identities, "super_user": check_super_user, "ports": check_ports, "libraries": check_libraries}


def main():
    args = argument_parser(__doc__, with_parts=True).parse_args()
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        run_parts(PARTS, args.only, args.zkd, Files(directory))
    return 0


if __name__ == "__main__":
    sys.exit(main())
