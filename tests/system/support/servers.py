"""Starts and stops single ZooKeeper servers for tests: zkd, and Apache ZooKeeper 3.8 and 3.9.

    with Zkd("target/release/zkd") as server: ... server.port ...
    with Apache38(extra={"extendedTypesEnabled": "true"}) as server: ...

`extra` holds settings of zoo.cfg. Unless told otherwise, a server gets a port of its own and a new data
directory.
"""
import os
import shutil
import signal
import socket
import subprocess
import tempfile

from support.client import SESSION_TIMEOUT_MS
from support.ports import reserve_port
from support.waiting import wait_until

# Only tests that fail wait for so long. On a busy machine Java may take a minute to start.
START_SECONDS = 180
STOP_SECONDS = 60
# How much of a server's log is printed when a test fails.
LOG_TAIL_CHARACTERS = 6000
NOT_SERVING = b"This ZooKeeper instance is not currently serving requests\n"

# For a comparison of zxids or session passwords with Apache: a generated secret would take the first zxid.
APACHES_PASSWORDS = {"sessionSecret": "none"}

# With these options a JVM needs less CPU time to start, and is slower in the long run. So Apache servers get them only if
# scripts/test-peers sets this variable, and never in a measurement.
QUICK_START_VARIABLE = "ZKD_TEST_QUICK_JVM"
QUICK_START = ("-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-XX:+UnlockDiagnosticVMOptions",
               "-XX:-BytecodeVerificationRemote")
# The number of threads for clients, or "auto" for the server's own choice.
THREADS_VARIABLE = "ZKD_TEST_CLIENT_THREADS"

# Apache turns each unknown key of zoo.cfg into the system property zookeeper.<key>. These it reads without that prefix, so
# they have to be on the command line.
SYSTEM_PROPERTIES = ("jute.maxbuffer", "znode.container.checkIntervalMs", "znode.container.maxPerMinute",
                     "znode.container.maxNeverUsedIntervalMs", "readonlymode.enabled",
                     "zookeeper.multiAddress.enabled", "java.security.auth.login.config",
                     "java.security.krb5.conf")


def four_letter_word(port, word, timeout=30, host="127.0.0.1"):
    """The server's answer to a four-letter word, as text."""
    with socket.create_connection((host, port), timeout) as s:
        s.sendall(word.encode())
        answer = bytearray()
        # While Apache starts, it may send this answer and never close the connection (a NullPointerException in removeCnxn).
        while answer != NOT_SERVING and (piece := s.recv(65536)):
            answer += piece
        return answer.decode()


def mntr(port, host="127.0.0.1"):
    """The metrics that `mntr` shows: {name without zk_: value as text}. Empty if the server does not serve."""
    lines = [line for line in four_letter_word(port, "mntr", host=host).splitlines() if "\t" in line]
    return {name.removeprefix("zk_"): value for name, value in (line.split("\t", 1) for line in lines)}


class Server:
    """One server process and its directory `work`, with zoo.cfg and server.log. `name` says which kind of server it is."""
    name = "?"
    # With reconfiguration the server itself writes to zoo.cfg. Then the file must survive a restart.
    keeps_config = False

    def __init__(self, data_dir=None, extra=None, port=None, threads=None, work=None):
        self.work = work or tempfile.mkdtemp(prefix="zk-test-")
        self.data_dir = data_dir or os.path.join(self.work, "data")
        self.port = port or reserve_port()
        self.extra = dict(extra or {})
        # Nearly every host has several threads for clients, so the tests have them too, however few cores they run on.
        self.threads = threads or os.environ.get(THREADS_VARIABLE, "3")
        # Put before the command, for example to run it in a network namespace. It must exec, so that signals reach the server.
        self.command_prefix: list[str] = []
        # Variables for the process, in addition to those of this program.
        self.environment: dict[str, str] = {}
        # The process's working directory; None for that of this program.
        self.cwd: str | None = self.work
        self.process = None
        self.has_printed_log = False

    def config(self):
        """The settings of zoo.cfg."""
        threads = {} if self.threads == "auto" else {"nio.numSelectorThreads": self.threads}
        # Test clients do not ping. Without such a long maxSessionTimeout, their sessions would expire on a busy machine.
        return {"tickTime": "2000", "maxSessionTimeout": str(SESSION_TIMEOUT_MS), "dataDir": self.data_dir,
                "clientPort": str(self.port), "maxClientCnxns": "0", "admin.enableServer": "false",
                "4lw.commands.whitelist": "*", **threads, **self.extra}

    def command(self, config_file):
        raise NotImplementedError

    def start(self):
        """Starts the process and waits until it serves."""
        self.launch()
        self.wait_until_serving()
        return self

    def launch(self):
        """Starts the process without waiting for it."""
        os.makedirs(self.data_dir, exist_ok=True)
        config_file = os.path.join(self.work, "zoo.cfg")
        if not (self.keeps_config and os.path.exists(config_file)):
            with open(config_file, "w") as f:
                f.writelines("%s=%s\n" % pair for pair in self.config().items())
        command = [*self.command_prefix, *self.command(config_file)]
        with self.open_output() as output:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd=self.cwd,
                                            env=os.environ | self.environment)

    def open_output(self):
        """Where the server writes its log."""
        return open(self.log_file, "ab")

    def wait_until_serving(self):
        def serves() -> bool:
            if self.process.poll() is not None:
                raise RuntimeError("%s should serve, and has ended with exit code %s" % (self.name, self.process.returncode))
            try:
                return "Mode:" in four_letter_word(self.port, "srvr")
            except OSError:
                return False

        wait_until(serves, "%s does not serve on port %d" % (self.name, self.port), START_SECONDS)

    @property
    def log_file(self):
        return os.path.join(self.work, "server.log")

    def log_text(self):
        """Everything that the server has logged since it was first started."""
        if not os.path.exists(self.log_file):
            return ""
        with open(self.log_file, errors="replace") as f:
            return f.read()

    @property
    def pid(self):
        return self.process.pid

    def signal(self, number):
        self.process.send_signal(number)

    def kill(self):
        """SIGKILL, to see what a crash leaves behind."""
        self.signal(signal.SIGKILL)
        self.process.wait()

    def stop(self):
        """SIGTERM, and SIGKILL if the server does not end in time. Returns the exit code."""
        if self.process.poll() is None:
            self.signal(signal.SIGTERM)
            try:
                self.process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self.kill()
        return self.process.returncode

    def print_log(self, title=None):
        """For a test that fails: prints the end of the log and where all of it is. `clean` then leaves the log there."""
        self.has_printed_log = True
        print("---- %s: the end of its log, %s ----\n%s" % (
            title or self.name, self.log_file, self.log_text()[-LOG_TAIL_CHARACTERS:]))

    def clean(self):
        """Deletes the server's files, but not the log and zoo.cfg of a test that has failed."""
        shutil.rmtree(os.path.join(self.work, "data") if self.has_printed_log else self.work, ignore_errors=True)

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            if self.process is not None:
                self.stop()
            self.print_log()
            self.clean()
            raise

    def __exit__(self, kind, *_):
        self.stop()
        if kind is not None:
            self.print_log()
        self.clean()


class Zkd(Server):
    name = "zkd"

    def __init__(self, binary, **kwargs):
        super().__init__(**kwargs)
        self.binary = os.path.abspath(binary)

    def command(self, config_file):
        return [self.binary, "--config", config_file]


class Apache(Server):
    """A server of the Apache release that `jars` names, a profile of tests/pom.xml."""
    jars = None
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    # These classes log how learners are synchronised, and which epochs the server has led.
    log_levels = (("LearnerHandler", "debug"), ("Learner", "info"), ("Leader", "info"))

    @classmethod
    def class_path(cls):
        cache = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
        directory = os.path.join(cache, "zkd-tests", "servers", cls.jars)
        if not os.path.exists(os.path.join(directory, "pom.xml")):
            raise RuntimeError("there is no Apache ZooKeeper in %s: run scripts/install-test-deps" % directory)
        return os.path.join(directory, "*")

    def jvm_options(self) -> list[str]:
        properties = ["-D%s=%s" % (key, self.extra[key]) for key in SYSTEM_PROPERTIES if key in self.extra]
        levels = ["-Dorg.slf4j.simpleLogger.log.org.apache.zookeeper.server.quorum.%s=%s" % pair for pair in self.log_levels]
        options = QUICK_START if QUICK_START_VARIABLE in os.environ else ()
        return ["-Xmx1g", "-XX:+UseSerialGC", *options, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
                "-Dorg.slf4j.simpleLogger.showDateTime=true",
                "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS", *levels,
                "-Dzookeeper.admin.enableServer=false", *properties]

    def command(self, config_file):
        return ["java", *self.jvm_options(), "-cp", self.class_path(), self.main, config_file]


class Apache38(Apache):
    name = jars = "apache-3.8"


class Apache39(Apache):
    name = jars = "apache-3.9"


class Apache310(Apache):
    name = jars = "apache-3.10"
