"""Do the tools of the command line log in with Kerberos, as Apache's zkCli.sh does?

    tests/system/run security/kerberos_tools.py --zkd target/release/zkd

`zkd cli` logs in to a zkd server and to an Apache server, with a keytab and with the tickets of kinit. So does Apache's shell (3.9), with
the same login file. Both must see the same identities. `zkd export` reads a znode that only this user may read. Without a ticket, the
tools say what is missing.

Needs a KDC: Debian's krb5-kdc, krb5-admin-server and krb5-user. Takes about half a minute.
"""
import os
import subprocess
import sys
import tempfile

from support.client import Client
from support.digest_md5 import LOGIN_CONFIG, login_file
from support.ensemble import apache39, zkd
from support.kdc import Kdc
from support.program import argument_parser
from tools.zkcli_shell import OUTPUT_SECONDS, apache_shell

LOGIN_MODULE = "com.sun.security.auth.module.Krb5LoginModule"
SERVICE = "zookeeper/localhost"
PROVIDER = {"authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
KRB5_CONF = "java.security.krb5.conf"


def section(name, **options):
    return "%s {\n  %s required\n  %s;\n};\n" % (
        name, LOGIN_MODULE, "\n  ".join('%s="%s"' % option for option in options.items()))


def run(command, kdc, flags):
    """Runs a tool with these flags for a JVM; returns its exit code and everything that it has printed."""
    environment = dict(kdc.environment, CLIENT_JVMFLAGS=" ".join(flags))
    if command[0] == "java":
        command[1:1] = flags
    done = subprocess.run(command, capture_output=True, text=True, env=environment, stdin=subprocess.DEVNULL,
                          timeout=OUTPUT_SECONDS)
    return done.returncode, done.stdout + done.stderr


def identity(output):
    return [line for line in output.split("\n") if line.startswith("sasl: ")]


def check(binary, directory, kdc):
    service = kdc.keytab(SERVICE)
    bob = kdc.keytab("bob")
    cache = kdc.log_in("bob", bob)
    server_login = login_file(directory, section("Server", useKeyTab="true", storeKey="true", keyTab=service,
                                                 principal="%s@%s" % (SERVICE, kdc.realm)))
    logins = {
        "a keytab": section("Client", useKeyTab="true", storeKey="true", keyTab=bob, principal="bob@" + kdc.realm),
        "the tickets of kinit": section("Client", useTicketCache="true", ticketCache=cache),
    }
    for kind in (zkd(binary), apache39):
        with kind(extra={LOGIN_CONFIG: server_login, KRB5_CONF: kdc.config, **PROVIDER}) as server:
            with Client(server.port) as client:
                client.create("/bobs", b"for bob", acl=[(31, "sasl", "bob@" + kdc.realm)])
            here = "localhost:%d" % server.port
            for title, login in logins.items():
                flags = ["-D%s=%s" % (LOGIN_CONFIG, login_file(directory, login)), "-D%s=%s" % (KRB5_CONF, kdc.config)]
                words = ["-timeout", "120000", "-server", here, "whoami"]
                apaches, ours = (run(shell, kdc, flags) for shell in (apache_shell(*words), [binary, "cli", *words]))
                expected = ["sasl: bob@" + kdc.realm]
                for name, (_, output) in (("Apache's shell", apaches), ("zkd cli", ours)):
                    assert identity(output) == expected, "%s with %s: %s" % (name, title, output)
                code, output = run([binary, "export", here, "/bobs"], kdc, flags)
                assert code == 0 and "for bob" in output, output
            no_tickets = login_file(directory, section("Client", useTicketCache="true", ticketCache="/nowhere"))
            code, output = run([binary, "cli", "-server", here, "ls", "/"], kdc, ["-D%s=%s" % (LOGIN_CONFIG, no_tickets)])
            assert code == 1 and "cannot get a Kerberos ticket for the server: /nowhere cannot be used" in output, output


def main():
    binary = os.path.abspath(argument_parser(__doc__).parse_args().zkd)
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory, Kdc(os.path.join(directory, "kdc")) as kdc:
        check(binary, directory, kdc)
    print("the tools log in with Kerberos")


if __name__ == "__main__":
    sys.exit(main())
