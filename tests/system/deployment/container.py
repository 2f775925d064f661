"""Does `zkd container` do in a container what the official image of Apache ZooKeeper does?

    tests/system/run deployment/container.py --zkd target/release/zkd

Runs the image's command with the image's environment variables, in a temporary directory instead of a
container. It must write the same zoo.cfg and myid as the official image, and serve; an Apache 3.9 server must
serve with the same files. The variables of Confluent's and Bitnami's images must work as well. If the test
runs as root and there is a user zookeeper, servers must run as that user. Takes about 20 seconds.
"""
import os
import pwd
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack

from support.client import Client, error_code
from support.codes import NO_AUTH, SESSION_CLOSED_REQUIRE_SASL_AUTH
from support.comparisons import assert_equal
from support.digest_md5 import login
from support.ports import reserve_port
from support.program import argument_parser
from support.servers import Apache39, four_letter_word
from support.waiting import wait_until

COMMAND_SECONDS = 120
# zoo.cfg as the official image writes it without variables. DIR is the temporary directory.
DEFAULT_CONFIG = """dataDir=DIR/data
dataLogDir=DIR/datalog
tickTime=2000
initLimit=5
syncLimit=2
autopurge.snapRetainCount=3
autopurge.purgeInterval=0
maxClientCnxns=60
standaloneEnabled=true
admin.enableServer=true
server.1=localhost:2888:3888;2181
"""
ALL_VARIABLES = {
    "ZOO_SERVERS": "server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181  server.3=zoo3:2888:3888;2181",
    "ZOO_MY_ID": "3", "ZOO_TICK_TIME": "1000", "ZOO_INIT_LIMIT": "10", "ZOO_SYNC_LIMIT": "7",
    "ZOO_AUTOPURGE_PURGEINTERVAL": "24", "ZOO_AUTOPURGE_SNAPRETAINCOUNT": "4", "ZOO_MAX_CLIENT_CNXNS": "0",
    "ZOO_STANDALONE_ENABLED": "false", "ZOO_ADMINSERVER_ENABLED": "false", "ZOO_4LW_COMMANDS_WHITELIST": "srvr, mntr",
    "ZOO_CFG_EXTRA": "preAllocSize=65536 snapCount=100\nmetricsProvider.httpPort=7001"}
CONFIG_OF_ALL_VARIABLES = """dataDir=DIR/data
dataLogDir=DIR/datalog
tickTime=1000
initLimit=10
syncLimit=7
autopurge.snapRetainCount=4
autopurge.purgeInterval=24
maxClientCnxns=0
standaloneEnabled=false
admin.enableServer=false
server.1=zoo1:2888:3888;2181
server.2=zoo2:2888:3888;2181
server.3=zoo3:2888:3888;2181
4lw.commands.whitelist=srvr, mntr
preAllocSize=65536
snapCount=100
metricsProvider.httpPort=7001
"""


def expected_user():
    """The id of the user that servers must run as."""
    if os.getuid() != 0:
        return os.getuid()
    try:
        return pwd.getpwnam("zookeeper").pw_uid
    except KeyError:
        return 0


class Container:
    """The directories of the image, its environment, and one process at a time."""

    def __init__(self, zkd, **variables):
        self.work = tempfile.mkdtemp(prefix="zk-test-")
        os.chmod(self.work, 0o755)
        self.zkd = shutil.copy(zkd, self.path("zkd"))
        for name in ("conf", "data", "datalog", "logs"):
            os.mkdir(self.path(name))
        os.chown(self.path("conf"), expected_user(), -1)
        self.env = {"PATH": os.environ["PATH"], "ZOO_CONF_DIR": self.path("conf"), "ZOO_DATA_DIR": self.path("data"),
                    "ZOO_DATA_LOG_DIR": self.path("datalog"), "ZOO_LOG_DIR": self.path("logs"), **variables}
        self.process = None

    def path(self, name):
        return os.path.join(self.work, name)

    def run(self, *command, **variables):
        """Runs a command by the image's entry point, as `docker run IMAGE COMMAND` does."""
        return subprocess.run([self.zkd, "container", *command], env={**self.env, **variables}, cwd="/", text=True,
                              stdin=subprocess.DEVNULL, capture_output=True, timeout=COMMAND_SECONDS)

    def run_script(self, name, *words):
        """Runs one of Apache's scripts, as `docker exec` does; returns (output, errors, exit code)."""
        done = subprocess.run([name, *words], executable=self.zkd, env={**self.env, "ZOOCFGDIR": self.path("conf")}, cwd="/",
                              text=True, stdin=subprocess.DEVNULL, capture_output=True, timeout=COMMAND_SECONDS)
        return done.stdout.replace(self.work, "DIR"), done.stderr, done.returncode

    def start(self, *command, entry_point=("zkd", "container")):
        """Starts a command by the entry point without waiting for it."""
        with open(self.path("log"), "ab") as log:
            self.process = subprocess.Popen([self.path(entry_point[0]), *entry_point[1:], *command], env=self.env, cwd="/",
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def log_text(self):
        with open(self.path("log"), errors="replace") as f:
            return f.read()

    def wait_for_mode(self, port, modes):
        """Waits until the server is in one of these modes; returns it."""
        def mode():
            assert self.process.poll() is None, "the server should run, it has ended with exit code %s" % self.process.returncode
            try:
                answer = four_letter_word(port, "srvr")
            except OSError:
                return None
            return next((mode for mode in modes if "Mode: %s\n" % mode in answer), None)

        return wait_until(mode, "the server at port %d should be %s" % (port, " or ".join(modes)))

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        exit_code = self.process.wait(COMMAND_SECONDS)
        assert exit_code == 0, "expected exit code 0 after SIGTERM, got %s" % exit_code

    def read(self, name):
        """The text of a file; DIR stands for the container's directory."""
        with open(self.path(name)) as f:
            return f.read().replace(self.work, "DIR")

    def write(self, name, text):
        with open(self.path(name), "w") as f:
            f.write(text.replace("DIR", self.work))

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if self.process and self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        if kind is not None and os.path.exists(self.path("log")):
            print("---- the container's log; its files are in %s ----\n%s" % (self.work, self.log_text()[-6000:]))
        else:
            shutil.rmtree(self.work, ignore_errors=True)


def check_files(zkd):
    """zoo.cfg and myid are written once, and stay when other variables are set later."""
    for variables, config, myid in (
            ({}, DEFAULT_CONFIG, "1\n"), (ALL_VARIABLES, CONFIG_OF_ALL_VARIABLES, "3\n"),
            ({"ZOO_TICK_TIME": "", "ZOO_MY_ID": ""}, DEFAULT_CONFIG.replace("tickTime=2000", "tickTime="), "1\n")):
        with Container(zkd, **variables) as container:
            done = container.run("sh", "-c", "echo run in $ZOOCFGDIR; exit 5")
            assert_equal("exit code and errors of a command", (done.returncode, done.stderr), (5, ""))
            assert_equal("output of a command", done.stdout, "run in %s\n" % container.path("conf"))
            for _ in range(2):
                assert_equal("zoo.cfg", container.read("conf/zoo.cfg"), config)
                assert_equal("myid", container.read("data/myid"), myid)
                done = container.run("true", ZOO_MY_ID="9", ZOO_TICK_TIME="9")
                assert_equal("exit code with other variables", done.returncode, 0)
    with Container(zkd, ZOO_CONF_DIR="/nowhere/conf") as container:
        done = container.run("true")
        assert done.returncode == 1 and "/nowhere/conf/zoo.cfg" in done.stderr, (
            "expected exit code 1 and the name of zoo.cfg, which cannot be written, got %s" % done)
    with Container(zkd) as container:
        assert_equal("exit code of an unknown program", container.run("no-such-program").returncode, 1)


def check_early_signals(zkd):
    """A signal must end zkd also before it serves, and as process 1, which ignores signals that it does not handle."""
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        with Container(zkd) as container:
            os.mkfifo(container.path("zoo.cfg"))
            command = ["unshare", "--pid", "--fork", container.zkd, "--config", container.path("zoo.cfg")]
            unshare = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            # This returns when zkd opens the pipe, and zkd goes on reading until it is closed.
            with open(container.path("zoo.cfg"), "w"):
                with open("/proc/%d/task/%d/children" % (unshare.pid, unshare.pid)) as f:
                    zkd_pid = int(f.read())
                try:
                    # SIGQUIT is only logged.
                    os.kill(zkd_pid, signal.SIGQUIT)
                    os.kill(zkd_pid, number)
                    assert_equal("exit code after signal %d" % number, unshare.wait(COMMAND_SECONDS), 0)
                except subprocess.TimeoutExpired:
                    os.kill(zkd_pid, signal.SIGKILL)
                    unshare.wait()
                    raise


def check_standalone(zkd):
    """One server, started in every way that the image allows."""
    port, quorum, election, metrics = (reserve_port() for _ in range(4))
    variables = {
        "ZOO_SERVERS": "server.1=127.0.0.1:%d:%d;127.0.0.1:%d" % (quorum, election, port),
        "ZOO_ADMINSERVER_ENABLED": "false", "ZOO_4LW_COMMANDS_WHITELIST": "srvr, ruok",
        "JVMFLAGS": "-Xmx256m -Dzookeeper.maxCnxns=17",
        "ZOO_CFG_EXTRA": "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider "
                         "metricsProvider.httpHost=127.0.0.1 metricsProvider.httpPort=%d" % metrics}
    with Container(zkd, **variables) as container:
        container.start()
        container.wait_for_mode(port, ["standalone"])
        assert_equal("ruok", four_letter_word(port, "ruok"), "imok")
        conf = four_letter_word(port, "conf")
        assert "ucceed" not in conf, "conf is not on the whitelist, and is answered:\n%s" % conf
        with Client(port) as client:
            client.create("/n")
            client.close_session()
        assert_equal("the server's user", os.stat("/proc/%d" % container.process.pid).st_uid, expected_user())
        os.symlink(container.zkd, container.path("zkServer.sh"))
        status = subprocess.run([container.path("zkServer.sh"), "status"], env={"ZOOCFGDIR": container.path("conf")},
                                text=True, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, timeout=COMMAND_SECONDS)
        assert_equal("zkServer.sh status", (status.stdout, status.returncode),
                     ("Client port found: %d. Client address: 127.0.0.1. Client SSL: false.\nMode: standalone\n" % port, 0))
        container.stop()
        assert os.listdir(container.path("datalog/version-2")), "expected a txn log in ZOO_DATA_LOG_DIR"

        container.start("zkd", "--config", container.path("conf/zoo.cfg"))
        container.wait_for_mode(port, ["standalone"])
        container.stop()
        os.symlink(container.zkd, container.path("docker-entrypoint.sh"))
        container.start("zkServer.sh", "start-foreground", entry_point=["docker-entrypoint.sh"])
        container.wait_for_mode(port, ["standalone"])
        assert_equal("the server's user", os.stat("/proc/%d" % container.process.pid).st_uid, expected_user())
        container.stop()
        check_apache_serves(container.path("conf/zoo.cfg"), port)


def check_apache_serves(config_file, port):
    """An Apache server must serve with the same zoo.cfg and the same data."""
    with open(config_file) as f:
        config = f.read()
    with open(config_file, "w") as f:
        f.write(config.split("metricsProvider")[0])         # the jar with Apache's metrics provider is not installed
    server = Apache39(port=port)
    server.command = lambda _: Apache39.command(server, config_file)
    with server, Client(port) as client:
        client.get("/n")
        client.close_session()


def check_three_containers(zkd, variables_of, *command):
    """Three containers must find each other. `variables_of(number, ports)` returns the variables of one.

    `ports` are (client, quorum, election) for each server. Returns the containers' command lines.
    """
    ports = [[reserve_port() for _ in range(3)] for _ in range(3)]
    containers = [Container(zkd, **variables_of(number, ports)) for number in (1, 2, 3)]
    kind = None
    try:
        for container in containers:
            container.start(*command)
        modes = [container.wait_for_mode(client_port, ["leader", "follower"])
                 for container, (client_port, _, _) in zip(containers, ports)]
        assert_equal("modes", sorted(modes), ["follower", "follower", "leader"])
        command_lines = []
        for container in containers:
            with open("/proc/%d/cmdline" % container.process.pid) as f:
                command_lines.append(f.read())
        return command_lines
    except BaseException as failure:
        kind = type(failure)
        raise
    finally:
        for container in containers:
            container.__exit__(kind)


def check_official_ensemble(zkd):
    def variables(number, ports):
        servers = " ".join("server.%d=127.0.0.1:%d:%d;127.0.0.1:%d" % (other, quorum, election, client)
                           for other, (client, quorum, election) in enumerate(ports, 1))
        return {"ZOO_SERVERS": servers, "ZOO_MY_ID": str(number), "ZOO_ADMINSERVER_ENABLED": "false"}

    check_three_containers(zkd, variables, "zkServer.sh", "start-foreground")


def check_confluent_ensemble(zkd):
    def variables(number, ports):
        return {"ZOOKEEPER_SERVERS": ";".join("127.0.0.1:%d:%d" % (quorum, election) for _, quorum, election in ports),
                "ZOOKEEPER_SERVER_ID": str(number), "ZOOKEEPER_CLIENT_PORT": str(ports[number - 1][0]),
                "ZOOKEEPER_CLIENT_PORT_ADDRESS": "127.0.0.1", "ZOOKEEPER_ADMIN_ENABLE_SERVER": "false",
                "KAFKA_OPTS": "-Dzookeeper.maxCnxns=17",
                # Kubernetes sets this one for a service named zookeeper. It is no setting.
                "ZOOKEEPER_SERVICE_HOST": "10.0.0.1"}

    for command_line in check_three_containers(zkd, variables, "/etc/confluent/docker/run"):
        assert "zookeeper.maxCnxns=17" in command_line, "expected the option of KAFKA_OPTS in the command line %r" % command_line


def check_bitnami(zkd):
    """This image asks for passwords, unless ALLOW_ANONYMOUS_LOGIN says otherwise. Without either it does not start."""
    port = reserve_port()
    variables = {"ZOO_PORT_NUMBER": str(port), "ZOO_CFG_clientPortAddress": "127.0.0.1"}
    with_password = {"ZOO_ENABLE_AUTH": "yes", "ZOO_SERVER_USERS": "app", "ZOO_SERVER_PASSWORDS": "s3cret"}
    for more, expected in (({"ALLOW_ANONYMOUS_LOGIN": "yes"}, 0), (with_password, SESSION_CLOSED_REQUIRE_SASL_AUTH)):
        with Container(zkd, **variables, **more) as container:
            # It replaces the variable, and must not take the passwords with it. It may have side effects, so it runs once.
            container.write("conf/java.env", "SERVER_JVMFLAGS=-Xmx1g\necho ran >> DIR/data/runs\n")
            container.start()
            container.wait_for_mode(port, ["standalone"])
            assert_equal("the runs of java.env", container.read("data/runs"), "ran\n")
            with Client(port) as client:
                assert_equal("a create without a password", error_code(client.create, "/n"), expected)
            if more is with_password:
                client, (answer, identities) = login(port, "app", "s3cret")
                assert_equal("login with the password", (answer, ("sasl", "app") in identities), ("accepted", True))
                client.close_session()
            container.stop()
    with Container(zkd, **variables) as container:
        done = container.run()
        assert done.returncode == 1 and "ALLOW_ANONYMOUS_LOGIN=yes" in done.stderr, (
            "expected exit code 1 and the name of the variable, got %s" % done)


def check_bitnami_acls(zkd):
    """A new database is closed to anonymous clients, on every member. Existing data keep their ACLs, also on a member that joins."""
    paths = ("/", "/zookeeper", "/zookeeper/quota")
    with_login = {"ZOO_ENABLE_AUTH": "yes", "ZOO_SERVER_USERS": "app,other", "ZOO_SERVER_PASSWORDS": "s3cret,x",
                  "ZOO_CFG_sessionRequireClientSASLAuth": "false"}
    for count, is_new in ((1, True), (1, False), (3, True), (3, False)):
        ports = [[reserve_port() for _ in range(3)] for _ in range(count)]
        servers = " ".join("server.%d=127.0.0.1:%d:%d" % (number, *own[1:]) for number, own in enumerate(ports, 1))
        with ExitStack() as stack:
            members = [(stack.enter_context(Container(zkd, ZOO_PORT_NUMBER=str(own[0]), ZOO_CFG_clientPortAddress="127.0.0.1",
                                                      ZOO_SERVERS=servers if count > 1 else "", ZOO_SERVER_ID=str(number),
                                                      ALLOW_ANONYMOUS_LOGIN="yes")), own[0])
                       for number, own in enumerate(ports, 1)]

            def run(some):
                for container, _ in some:
                    container.start()
                for container, port in some:
                    container.wait_for_mode(port, ["standalone", "leader", "follower"])

            if not is_new:
                run(members[:2])
                with Client(members[0][1]) as client:
                    client.close_session()
                for container, _ in members[:2]:
                    container.stop()
            for container, _ in members:
                shutil.rmtree(container.path("conf"))
                os.mkdir(container.path("conf"))
                os.chown(container.path("conf"), expected_user(), -1)
                container.env |= with_login
            for _ in range(2):
                run(members)
                for container, port in members:
                    with Client(port) as client:
                        codes = [error_code(client.children, path) for path in paths]
                        assert_equal("what an anonymous client gets", codes, [NO_AUTH if is_new else 0] * len(paths))
                        client.close_session()
                    client, _ = login(port, "other", "x")
                    assert_equal("what a user gets", [error_code(client.children, path) for path in paths], [0] * len(paths))
                    client.close_session()
                    assert "ERROR" not in container.log_text(), container.log_text()
                for container, _ in members:
                    container.stop()


def check_mounted_config(zkd):
    """A zoo.cfg that is already there stays as it is, and is used."""
    for data_dir, directory in (("", "data"), ("dataDir=DIR/data\n", "data"), ("dataDir=DIR/datalog\n", "datalog")):
        port = reserve_port()
        config = "%sclientPort=%d\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n" % (data_dir, port)
        with Container(zkd) as container:
            container.write("conf/zoo.cfg", config)
            container.write("conf/java.env", "SERVER_JVMFLAGS=-Xmx1g\n")
            container.start()
            container.wait_for_mode(port, ["standalone"])
            assert_equal("zkCleanup.sh", container.run_script("zkCleanup.sh", "-n", "3"), ("", "", 0))
            container.stop()
            if not data_dir:
                output = container.run_script("zkServer.sh", "stop")[0]
                assert "(could not find file DIR/data/zookeeper_server.pid)" in output, (
                    "expected that zkServer.sh stop looks for the pid file in DIR/data, it says %s" % output)
            assert_equal("zoo.cfg", container.read("conf/zoo.cfg"), config)
            assert_equal("is there a log in datalog", os.path.exists(container.path("datalog/version-2")),
                         not data_dir or directory == "datalog")
            assert os.path.exists(container.path(directory + "/version-2")), "expected the database in " + directory
            # The image's volumes are data and datalog. A database elsewhere would be lost with the container.
            assert_equal("a warning that the data are not in the volume", "not in" in container.log_text(),
                         directory == "datalog")


def main():
    zkd = os.path.abspath(argument_parser(__doc__).parse_args().zkd)
    for check in (check_files, check_early_signals, check_standalone, check_official_ensemble, check_confluent_ensemble,
                  check_bitnami, check_bitnami_acls, check_mounted_config):
        check(zkd)
    print("containers get the same files as from Apache's image, and the variables of two other images work; the servers' user "
          "was %d" % expected_user())
    return 0


if __name__ == "__main__":
    sys.exit(main())
