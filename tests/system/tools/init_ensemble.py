"""Do Apache's Java clients and OpenSSL connect with the files that `zkd init` and `zkd cert` write?

    tests/system/run tools/init_ensemble.py --zkd target/release/zkd

The shells of Apache 3.8 and 3.9 pass client.cfg to ZKClientConfig, one as an application and one as the superuser. The path has
characters that need escapes. Needs root. Takes about five seconds.
"""
import concurrent.futures
import os
import ssl
import subprocess
import sys
import tempfile
from pathlib import Path

from support import ensemble
from support.client import Client
from support.named_hosts import enter_network
from support.program import argument_parser
from support.servers import QUICK_START, START_SECONDS, Apache38, Apache39
from support.tls_ensemble import InitEnsemble


def run(*command: str) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=START_SECONDS,
                          env=dict(os.environ, LC_ALL="C.UTF-8"))
    assert done.returncode == 0, "%s exits with status %d:\n%s%s" % (command, done.returncode, done.stdout, done.stderr)
    return done.stdout


def java_shell(class_path: str, servers: str, client: str, *words: str) -> str:
    return run("java", "-Xmx128m", "-XX:+UseSerialGC", *QUICK_START, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
               "-cp", class_path, "org.apache.zookeeper.ZooKeeperMain", "-timeout", "40000", "-server", servers,
               "-client-configuration", os.path.join(client, "client.cfg"), *words)


def main() -> int:
    zkd = os.path.abspath(argument_parser(__doc__).parse_args().zkd)
    enter_network(1)
    with tempfile.TemporaryDirectory(prefix="zk-test é ") as root, concurrent.futures.ThreadPoolExecutor() as pool:
        servers = InitEnsemble(zkd, ensemble.zkd(zkd), Path(root), size=1)
        run(zkd, "cert", "client", "app", "--dir", root)
        app, admin = (os.path.join(root, "clients", name) for name in ("app", "admin"))
        with servers:
            run(zkd, "cert", "check", "--dir", root, "--wait", "120")
            run(zkd, "cli", "-client-configuration", os.path.join(admin, "client.cfg"), "-waitforconnection",
                "create", "/secret", "hidden-text", "x509:CN=nobody:r")
            as_app = pool.submit(java_shell, Apache38.class_path(), servers.connection_string, app, "whoami")
            as_admin = pool.submit(java_shell, Apache39.class_path(), servers.connection_string, admin, "get", "/secret")
            assert "x509: CN=app\n" in as_app.result(), as_app.result()
            assert "hidden-text" in as_admin.result(), as_admin.result()

            # As kazoo and the C client use the files, with the strict checks that are the default from Python 3.13 on.
            context = ssl.create_default_context(cafile=os.path.join(app, "ca.pem"))
            context.verify_flags |= ssl.VERIFY_X509_STRICT
            context.check_hostname = False      # this client passes no host name
            context.load_cert_chain(os.path.join(app, "client.pem"))
            with Client(servers.CLIENT_PORT, host=servers.hosts[1], tls=context) as client:
                assert "secret" in client.children("/")
    print("Apache 3.8, Apache 3.9 and OpenSSL connect with the written files")
    return 0


if __name__ == "__main__":
    sys.exit(main())
