"""Does `zkd cli` connect with TLS and log in with the settings of Apache's zkCli.sh?

    tests/system/run tools/zkcli_secure.py --zkd target/release/zkd

Both shells (Apache's is 3.9) get the same flags for a JVM and the same file for -client-configuration. They run the same commands
on a zkd server and on an Apache server, over TLS, with SASL, and with both. What they print is compared, and the exit codes.
Takes about a minute.
"""
import concurrent.futures
import difflib
import os
import subprocess
import sys
import tempfile

from support.certificates import PASSWORD, Authority, client_context, store_settings
from support.client import Client
from support.digest_md5 import LOGIN_CONFIG, login_file, option, section
from support.ensemble import apache39, zkd
from support.ports import reserve_port
from support.program import argument_parser
from support.waiting import wait_until
from tools.zkcli_shell import ENVIRONMENT, OUTPUT_SECONDS, apache_shell

# Apache speaks TLS only with Netty.
NETTY_SERVER = {"serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}
NETTY_CLIENT = "zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty"
# Apache's clients have no DIGEST-MD5 in FIPS mode.
NO_FIPS = "zookeeper.fips-mode=false"
SESSION_TIMEOUT_MS = "120000"


def tls_of_client(key_store, trust_store):
    """The settings of a client that connects with TLS."""
    stores = store_settings(key_store, trust_store)
    return ["zookeeper.client.secure=true", NETTY_CLIENT, *("zookeeper.%s=%s" % one for one in stores.items())]


def run(command, flags):
    """Runs a shell with these flags for a JVM; returns its exit code, its output and its errors."""
    flags = ["-D" + flag for flag in flags]
    environment = dict(ENVIRONMENT, CLIENT_JVMFLAGS=" ".join(flags))
    if command[0] == "java":
        command[1:1] = flags
    done = subprocess.run(command, capture_output=True, text=True, env=environment, stdin=subprocess.DEVNULL,
                          timeout=OUTPUT_SECONDS)
    return done.returncode, done.stdout, done.stderr


class Files:
    """Certificates, stores and login files."""

    def __init__(self, directory):
        self.directory = directory
        self.authority = authority = Authority(directory)
        self.server, self.client = authority.issue("server", "/CN=server"), authority.issue("client", "/CN=client/O=zkd")
        self.stores = {"PEM": (self.client, authority.pem),
                       "JKS": (authority.jks(self.client), authority.trust_store("JKS")),
                       "PKCS12": (authority.pkcs12(self.client), authority.trust_store("PKCS12"))}
        self.server_login = login_file(directory, section("Server", option("user_bob", "b o b")))
        self.client_login = login_file(directory, section("Client", option("username", "bob"), option("password", "b o b")))

    def write(self, name, *lines):
        path = os.path.join(self.directory, name)
        with open(path, "w") as f:
            f.write("".join(line + "\n" for line in lines))
        return path

    def server_settings(self, secure_port):
        return {"secureClientPort": str(secure_port), "secureClientPortAddress": "127.0.0.1", LOGIN_CONFIG: self.server_login,
                "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider", "fips-mode": "false",
                **store_settings(self.server, self.authority.pem), **NETTY_SERVER}


def cases(files, port, secure_port):
    """(title, flags for a JVM, lines of the file, words) of each call."""
    login = ["%s=%s" % (LOGIN_CONFIG, files.client_login), NO_FIPS]
    here, secure = "127.0.0.1:%d" % port, "127.0.0.1:%d" % secure_port
    tls = {kind: tls_of_client(*stores) for kind, stores in files.stores.items()}
    for kind, settings in tls.items():
        yield "TLS from a file, %s" % kind, [], settings, ["-server", secure, "whoami"]
    password_file = files.write("password", PASSWORD)
    with_password_file = [line.replace(".password=" + PASSWORD, ".passwordPath=" + password_file) for line in tls["JKS"]]
    yield "TLS from flags, with passwords in a file", with_password_file, [], ["-server", secure, "whoami"]
    yield "TLS at the port for plaintext", tls["PEM"], [], ["-timeout", "5000", "-server", here, "ls", "/"]
    yield "SASL", login, [], ["-server", here, "whoami"]
    yield "SASL and TLS", login, tls["PKCS12"], ["-server", secure, "whoami"]
    yield "SASL reads its znode", login, [], ["-server", here, "get", "/bob"]
    yield "SASL is switched off", login, ["zookeeper.sasl.client=false"], ["-server", here, "get", "/bob"]
    yield "events", login, [], ["-server", here, "sync", "/"]


def has_session(port, files):
    """Whether the secure port takes clients. It may open before the server does."""
    try:
        Client(port, tls=client_context(files.authority, files.client)).close()
        return True
    except (OSError, EOFError, AssertionError):
        return False


def transcript(command, title, flags):
    """What a shell has printed, and its errors. Events and the output of commands come from two threads, so the lines are sorted."""
    code, output, errors = run(command, flags)
    # Apache's shell exits while its other thread prints the last event, so any part of that event may be missing.
    lines = [line for line in output.split("\n") if line not in ("", "WATCHER::") and "state:Closed" not in line]
    return "\n".join(("$ " + title, "exit code %d" % code, *sorted(lines))), errors


def main():
    binary = os.path.abspath(argument_parser(__doc__).parse_args().zkd)
    differences = count = 0
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory, concurrent.futures.ThreadPoolExecutor() as pool:
        files = Files(directory)
        for kind in (zkd(binary), apache39):
            secure_port = reserve_port()
            with kind(extra=files.server_settings(secure_port)) as server:
                with Client(server.port) as client:
                    client.create("/bob", b"for bob", acl=[(31, "sasl", "bob")])
                wait_until(lambda port=secure_port: has_session(port, files), "the secure port %d takes no clients" % secure_port)
                for title, flags, lines, words in cases(files, server.port, secure_port):
                    # The last -timeout counts.
                    words = ["-timeout", SESSION_TIMEOUT_MS, "-waitforconnection", *words]
                    if lines:
                        words[:0] = ["-client-configuration", files.write("client.cfg", *lines)]
                    commands = (apache_shell(*words), [binary, "cli", *words])
                    (apache, _), (ours, errors) = pool.map(transcript, commands, (title, title), (flags, flags))
                    count += 1
                    if apache != ours:
                        differences += 1
                        print("\n".join(difflib.unified_diff(apache.split("\n"), ours.split("\n"), "apache", "zkd", lineterm="")))
                        print("zkd's errors: %s" % errors)
    print("%d calls of both shells, %d differences" % (count, differences))
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
