"""Do servers use TLS between each other (sslQuorum) as Apache ZooKeeper's do, also in mixed ensembles?

    tests/system/run security/tls_between_servers.py --zkd target/release/zkd [--only zkd|mixed|two_stores|roll_out|certificates]

    zkd, mixed      Servers work together and refuse plaintext; two of them lead in turn.
    two_stores      zkd and Apache 3.10 have one certificate for accepting, and one of another CA for connecting.
    roll_out        An ensemble goes from plaintext to TLS server by server, while a quorum serves.
    certificates    Each server has another kind of certificate, all of which Java accepts.

Needs root. Takes about a minute.
"""
import os
import socket
import sys
import tempfile

from support.certificates import PASSWORD, Authority, run, store_settings
from support.ensemble import apache38, apache39, apache310, zkd
from support.named_hosts import enter_network, host_name
from support.program import argument_parser, run_parts
from support.tls_ensemble import MemberCertificates, TlsEnsemble

SETTINGS = {"tickTime": "500"}
# The first byte of an alert, the only answer to plaintext that TLS allows.
ALERT = 0x15
SOCKET_SECONDS = 30
# As many as the largest ensemble has members.
HOSTS = 5


def refuses_plaintext(host, port):
    """Whether an election port closes a connection without TLS, with no answer but an alert."""
    with socket.create_connection((host, port), SOCKET_SECONDS) as s:
        # The beginning of an election message.
        s.sendall(bytes.fromhex("ffffffffffff0000"))
        try:
            answer = b"".join(iter(lambda: s.recv(4096), b""))
        except TimeoutError:
            return False
        except OSError:
            return True
        return answer == b"" or answer[0] == ALERT


def assert_refuses_plaintext(member):
    assert refuses_plaintext(member.host, member.ports[1]), "server %d, %s, keeps an election connection without TLS" % (
        member.number, member.server.name)


def check_ensemble(kinds, certificates):
    """The last server observes."""
    settings = {**SETTINGS, "fips-mode": "false", "sslQuorumReloadCertFiles": "true"}
    with TlsEnsemble(kinds, certificates.settings, extra=settings, observers=1) as ensemble:
        return "servers work together with TLS, led by %s" % ensemble.check_two_leaders(assert_refuses_plaintext)


def check_two_stores(binary: str, directory: str) -> str:
    public, private = Authority(directory, "public"), Authority(directory, "private")

    def stores(number: int) -> dict[str, str]:
        subject, names = "/CN=server%d" % number, "DNS:" + host_name(number)
        accepting = public.issue("accepting%d" % number, subject, names, ["extendedKeyUsage=serverAuth"])
        connecting = private.issue("connecting%d" % number, subject, names, ["extendedKeyUsage=clientAuth"])
        return {**store_settings(accepting, public.pem, "ssl.quorum."),
                "ssl.quorum.client.keyStore.location": connecting,
                "ssl.quorum.server.trustStore.location": private.pem}

    # Otherwise Apache 3.10 requires the address in the certificate of a server that connects.
    settings = {**SETTINGS, "fips-mode": "false", "ssl.quorum.allowReverseDnsLookup": "true"}
    with TlsEnsemble([zkd(binary), apache310, zkd(binary)], stores, extra=settings) as ensemble:
        return "servers have stores for each direction, led by %s" % ensemble.check_two_leaders(assert_refuses_plaintext)


def check_roll_out(binary, certificates):
    """The servers first accept both, then connect with TLS, then refuse plaintext."""
    with TlsEnsemble(zkd(binary), certificates.settings, extra={**SETTINGS, "sslQuorum": "false"}) as ensemble:
        ensemble.roll_out([{"portUnification": "true"}, {"sslQuorum": "true"}, {"portUnification": "false"}])
        for member in ensemble:
            assert_refuses_plaintext(member)
    return "an ensemble goes from plaintext to TLS server by server"


class UnusualCertificates:
    """Key stores with unusual certificates that Java accepts, and one trust store for all of them."""

    def __init__(self, directory):
        self.directory = directory
        authority = "basicConstraints=critical,CA:true"
        # By the number of the member that gets the certificate, which is its place in `key_stores`.
        host = {number: "subjectAltName=DNS:" + host_name(number) for number in range(1, HOSTS + 1)}
        # Apache's gencerts.sh makes such certificates: X.509 version 1, and all with the same name.
        self.sign("v1-root", None, key=("rsa:2048",))
        self.sign("v1", "v1-root", key=("rsa:2048",))
        self.sign("root", None, authority, subject="/CN=root")
        self.sign("p521", "root", host[2], key=("ec", "-pkeyopt", "ec_paramgen_curve:P-521"))
        # Nobody checks a root's own signature, but Java presents a chain only if the other side announces all of them.
        self.sign("sha1-root", None, authority, key=("rsa:2048",), subject="/CN=sha1-root", digest="-sha1")
        self.sign("rsa", "sha1-root", host[4], key=("rsa:5120",))
        self.sign("policies", "root", authority, "certificatePolicies=critical,1.2.3",
                  "policyConstraints=critical,requireExplicitPolicy:0", "inhibitAnyPolicy=critical,0", subject="/CN=policies")
        self.sign("policy", "policies", "certificatePolicies=1.2.3", host[3])
        self.sign("expired", "root", host[5], days=-1)
        self.sign("stranger", None, authority, subject="/CN=stranger")
        self.sign("good", "root", host[5])
        self.trust_store = self.join("trust.pem", "v1-root.crt", "root.crt", "sha1-root.crt")
        self.key_stores = [self.pem("v1"), self.pem("p521"), self.pem("policy", "policies"), self.pem("rsa", "sha1-root"),
                           self.store_with_several("expired", "good", "stranger")]

    def path(self, name):
        return os.path.join(self.directory, "unusual-" + name)

    def sign(self, name, authority, *extensions, key=("ec", "-pkeyopt", "ec_paramgen_curve:P-256"),
             subject="/O=zkd/CN=server", days=2, digest="-sha512"):
        """Makes a key and its certificate, signed by this authority or by itself. Without extensions it has version 1."""
        with open(self.path("cnf"), "w") as f:
            f.write("[req]\ndistinguished_name=dn\n[dn]\n[more]\n%s\n" % "\n".join(extensions))
        run("openssl", "req", "-new", "-newkey", *key, "-nodes", "-config", self.path("cnf"), "-subj", subject,
            "-keyout", self.path(name + ".key"), "-out", self.path("csr"))
        signer = ["-signkey", self.path(name + ".key")]
        if authority:
            # The number of files is a new serial number each time.
            signer = ["-CA", self.path(authority + ".crt"), "-CAkey", self.path(authority + ".key"),
                      "-set_serial", str(len(os.listdir(self.directory)))]
        more = ["-extfile", self.path("cnf"), "-extensions", "more"] if extensions else []
        run("openssl", "x509", "-req", digest, "-in", self.path("csr"), *signer, *more, "-days", str(days),
            "-out", self.path(name + ".crt"))

    def join(self, name, *parts):
        with open(self.path(name), "w") as out:
            for part in parts:
                with open(self.path(part)) as f:
                    out.write(f.read())
        return self.path(name)

    def pem(self, name, *authorities):
        """A key store with this key, its certificate, and those of intermediate authorities."""
        return self.join(name + ".pem", name + ".key", name + ".crt", *(one + ".crt" for one in authorities))

    def store_with_several(self, *names):
        """A PKCS#12 store with several keys, of which the server has to choose one."""
        store = self.path("several.p12")
        for name in names:
            run("openssl", "pkcs12", "-export", "-in", self.pem(name), "-name", name, "-passout", "pass:" + PASSWORD,
                "-out", self.path("p12"))
            run("keytool", "-importkeystore", "-noprompt", "-srckeystore", self.path("p12"), "-srcstoretype", "PKCS12",
                "-srcstorepass", PASSWORD, "-destkeystore", store, "-deststoretype", "PKCS12", "-deststorepass", PASSWORD)
        return store


def check_certificates(binary, directory):
    """zkd and Apache servers take turns, first one way, then the other."""
    certificates = UnusualCertificates(directory)
    # A certificate of version 1 cannot have alternative names.
    settings = {**SETTINGS, "ssl.quorum.hostnameVerification": "false"}

    def stores(number: int) -> dict[str, str]:
        return store_settings(certificates.key_stores[number - 1], certificates.trust_store, "ssl.quorum.")

    leaders = []
    for pair in ((zkd(binary), apache39), (apache39, zkd(binary))):
        kinds = [pair[at % 2] for at in range(len(certificates.key_stores))]
        with TlsEnsemble(kinds, stores, extra=settings) as ensemble:
            leaders.append(ensemble.check_two_leaders(lambda leader: None))
    return "%d kinds of certificates work, led by %s" % (len(certificates.key_stores), ", then by ".join(leaders))


def main():
    args = argument_parser(__doc__, with_parts=True).parse_args()
    enter_network(HOSTS)
    ours = zkd(args.zkd)
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        certificates = MemberCertificates(Authority(directory), as_jks=True)
        parts = {"zkd": lambda: check_ensemble([ours] * 4, certificates),
                 "mixed": lambda: check_ensemble([apache38, ours, apache39, ours], certificates),
                 "two_stores": lambda: check_two_stores(args.zkd, directory),
                 "roll_out": lambda: check_roll_out(args.zkd, certificates),
                 "certificates": lambda: check_certificates(args.zkd, directory)}
        run_parts(parts, args.only)
    return 0


if __name__ == "__main__":
    sys.exit(main())
