"""Does zkd, called as zkServer.sh, zkCleanup.sh or zkServer-initialize.sh, do what Apache's scripts do?

    tests/system/run tools/zkserver_script.py --zkd target/release/zkd [--scripts DIR] [--verbose]

Both run the same commands. Standard output, standard error, exit codes, pid files and what is left on disk
are compared, apart from pids, ports, directories and line numbers of the scripts. Apache's side runs Debian's
scripts with a 3.9 server and a zkEnv.sh that finds the configuration as in a release. --scripts names the bin
directory of a release instead; only that has zkServer-initialize.sh. Needs root. Takes about 40 seconds.
"""
import concurrent.futures
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile

from support.certificates import PASSWORD, Authority
from support.ports import reserve_port
from support.program import argument_parser
from support.servers import Apache39, four_letter_word
from support.waiting import PATIENCE_SECONDS, wait_until

DEBIAN_SCRIPTS = "/usr/share/zookeeper/bin"
JAVA_HOME = os.path.dirname(os.path.dirname(os.path.realpath(shutil.which("java") or "/usr/bin/java")))
PID_FILE = "conf-zoo.cfg.data/zookeeper_server.pid"
STEPS_MIN = 40

ZK_ENV = """
if [ $# -gt 1 ] && [ "$1" = --config ]; then ZOOCFGDIR=$2; shift 2; fi
ZOOCFGDIR=${ZOOCFGDIR:-$ZOOBINDIR/../conf}
[ -f "$ZOOCFGDIR/zookeeper-env.sh" ] && . "$ZOOCFGDIR/zookeeper-env.sh"
ZOOCFG=$ZOOCFGDIR/${ZOOCFG:-zoo.cfg}
[ -f "$ZOOCFGDIR/java.env" ] && . "$ZOOCFGDIR/java.env"
ZOO_LOG_DIR=${ZOO_LOG_DIR:-$ZOOBINDIR/../logs}
JAVA=$JAVA_HOME/bin/java
CLASSPATH=$ZOOCFGDIR:$(echo "$ZOOBINDIR"/../lib/*.jar | tr ' ' :)
cygwin=false
KILL=kill
"""


class Installation:
    """A directory with bin, conf and logs like a release, and the results of the commands that ran there.

    In arguments, environment and files, DIR/ stands for the directory, and PORT, OTHER and UNUSED for ports.
    """

    def __init__(self, kind):
        self.kind = kind
        self.work = tempfile.mkdtemp(prefix="zk-test-")
        self.ports = {"PORT": reserve_port(), "OTHER": reserve_port(), "UNUSED": reserve_port()}
        # (step, result)
        self.results = []
        self.pids = set()
        for name in ("bin", "conf", "other", "empty"):
            os.mkdir(self.path(name))
        self.write_config("conf/zoo.cfg", "clientPort=PORT", "4lw.commands.whitelist=srvr,mntr")
        self.write_config("other/zoo.cfg", "clientPort=OTHER")

    def path(self, name):
        return os.path.join(self.work, name)

    def write_config(self, name, *lines):
        """A configuration with a data directory of its own."""
        self.write(name, "dataDir=%s.data" % self.path(name.replace("/", "-")), "clientPortAddress=127.0.0.1",
                   "admin.enableServer=false", *lines)

    def write(self, name, *lines):
        text = "\n".join(lines).replace("DIR/", self.work + "/") + "\n"
        for word, port in self.ports.items():
            text = text.replace(word, str(port))
        with open(self.path(name), "w") as f:
            f.write(text)

    def read(self, name):
        with open(self.path(name)) as f:
            return f.read()

    def files(self, directory, ending=""):
        return sorted(name for name in os.listdir(self.path(directory)) if name.endswith(ending))

    def run(self, words, script="zkServer.sh", **environment):
        """Runs a script; returns (output, errors, exit code) without what is different in each installation."""
        env = {"PATH": os.environ["PATH"], "JAVA_HOME": JAVA_HOME, "USER": "operator", "HOSTNAME": "host"}
        env.update({name: value.replace("DIR/", self.work + "/") for name, value in environment.items()})
        command = [self.path("bin/" + script)] + words.replace("DIR/", self.work + "/").split()
        done = subprocess.run(command, env=env, cwd=self.path("empty"), stdin=subprocess.DEVNULL, text=True,
                              capture_output=True, timeout=PATIENCE_SECONDS)
        return self.comparable(done.stdout), self.comparable(done.stderr), done.returncode

    def comparable(self, text):
        text = text.replace(self.work, "DIR").replace("DIR/empty/../bin", "DIR/bin")
        for word, port in self.ports.items():
            text = re.sub(r"\b%d\b" % port, word, text)
        text = re.sub(r"(already running as process )\d+|(kill: )\(\d+\)", r"\1\2PID", text)
        return re.sub(r"line \d+: ", "", text)

    def step(self, title, words, select=lambda result: result, **environment):
        """Runs zkServer.sh, and notes what `select` takes of the result."""
        self.note(title, select(self.run(words, **environment)))

    def note(self, title, result):
        self.results.append((title, result))

    def running_pid(self, pid_file=PID_FILE):
        """The pid in this file, which must be that of a running process."""
        text = self.read(pid_file)
        assert text.isdigit(), "%s: expected a pid in %s, found %r" % (self.kind, pid_file, text)
        os.kill(int(text), 0)
        self.pids.add(int(text))
        return int(text)

    def wait_for_answer(self, port_name="PORT", word="srvr"):
        """Waits until the server answers a four-letter word; returns the answer."""
        def answer():
            try:
                return four_letter_word(self.ports[port_name], word)
            except OSError:
                return None
        return wait_until(answer, "%s: no server answers at %s" % (self.kind, port_name))

    def clean(self):
        for name in (PID_FILE, "run/pid"):
            if os.path.exists(self.path(name)):
                self.running_pid(name)
        for pid in filter(is_running, self.pids):
            os.kill(pid, signal.SIGKILL)
        shutil.rmtree(self.work, ignore_errors=True)


class ZkdInstallation(Installation):
    def __init__(self, zkd, _):
        super().__init__("zkd")
        for name in ("zkServer.sh", "zkCleanup.sh", "zkServer-initialize.sh"):
            os.symlink(zkd, self.path("bin/" + name))


class ApacheInstallation(Installation):
    def __init__(self, _, scripts):
        super().__init__("Apache")
        os.mkdir(self.path("lib"))
        jars = os.path.dirname(Apache39.class_path())
        for name in os.listdir(jars):
            if name.endswith(".jar"):
                os.symlink(os.path.join(jars, name), self.path("lib/" + name))
        for name in ("zkServer.sh", "zkCleanup.sh", "zkServer-initialize.sh", "zkEnv.sh"):
            if os.path.exists(os.path.join(scripts, name)) and not (scripts == DEBIAN_SCRIPTS and name == "zkEnv.sh"):
                shutil.copy(os.path.join(scripts, name), self.path("bin"))
        if scripts == DEBIAN_SCRIPTS:
            with open(self.path("bin/zkEnv.sh"), "w") as f:
                f.write(ZK_ENV)


def is_running(pid):
    """False also for a zombie, whose parent has not asked for its exit code yet."""
    try:
        with open("/proc/%d/stat" % pid) as f:
            return f.read().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def selected_lines(*beginnings):
    """Takes of a result the lines of the output that begin with one of these, and the exit code."""
    return lambda result: ([line for line in result[0].splitlines() if line.startswith(beginnings)], result[2])


# ---- what both do: each function notes results that are compared ----

def run_server(installation):
    """start, status, restart and stop, in every state of the server."""
    def without_version(result):
        output = re.sub(r"version \d+\.\d+\.\d+\S* \d{4}-\d\d-\d\d \d\d:\d\d UTC", "version V", result[0])
        return (output,) + result[1:]
    installation.step("version", "version", without_version)
    installation.step("unknown action", "dance")
    installation.step("no action", "")
    installation.step("stop without a server", "stop")
    installation.step("status without a server", "status")
    flags = {"SERVER_JVMFLAGS": "-Dzookeeper.4lw.commands.whitelist=ruok -Xss1m"}
    installation.step("start", "start", **flags)
    first = installation.running_pid()
    # The file allows srvr and mntr, the system property ruok.
    installation.note("ruok, if zoo.cfg overrides the system property", installation.wait_for_answer(word="ruok"))
    installation.step("start a running server", "start", **flags)
    assert installation.running_pid() == first, "%s: the pid file of a running server has changed" % installation.kind
    installation.step("status", "status")
    installation.step("restart", "restart", **flags)
    installation.wait_for_answer()
    second = installation.running_pid()
    assert not is_running(first) and second != first, "%s: after a restart, the old process still runs" % installation.kind
    os.kill(second, signal.SIGKILL)
    wait_until(lambda: not is_running(second), "a killed server still runs")
    installation.step("stop a killed server", "stop", lambda result: (result[0], result[2]))
    installation.note("is there still a pid file", os.path.exists(installation.path(PID_FILE)))
    ended = subprocess.Popen(["true"])
    ended.wait()
    installation.write(PID_FILE, str(ended.pid))
    installation.step("stop with the pid of no process", "stop")
    installation.note(".out files", installation.files("logs", ".out"))


def run_other_server(installation):
    """A configuration in another directory, with another pid file and scripts that set variables."""
    installation.write("other/zookeeper-env.sh",
                       "# where: C:\\", "export ZOO_LOG_DIR=\"DIR/other-logs\"", "ZOOPIDFILE='DIR/run'/pid")
    installation.write("other/java.env", "[ \"$1\" = start ] && WORDS=srvr,ruok", "export CLASSPATH=$CLASSPATH:/nowhere/*",
                       "SERVER_JVMFLAGS+=\"", "-Dzookeeper.4lw.commands.whitelist=${WORDS:-none}\"; export SERVER_JVMFLAGS")
    installation.step("--config DIR start", "--config DIR/other start")
    pid = installation.running_pid("run/pid")
    installation.note("ruok, by the system property in java.env", installation.wait_for_answer("OTHER", "ruok"))
    installation.note("is there a second pid file",
                      os.path.exists(installation.path("other-zoo.cfg.data/zookeeper_server.pid")))
    installation.note(".out files in ZOO_LOG_DIR", installation.files("other-logs", ".out"))
    installation.step("--config DIR status", "--config DIR/other status")
    installation.step("status with ZOOCFGDIR", "status", ZOOCFGDIR="DIR/other")
    installation.step("status FILE", "status DIR/other/zoo.cfg")
    installation.step("--config DIR stop", "--config DIR/other stop")
    assert not os.path.exists(installation.path("run/pid")), "%s: stop has left the pid file" % installation.kind
    # Apache's script does not wait for the process.
    assert installation.kind != "zkd" or not is_running(pid), "zkServer.sh stop says STOPPED, and the server still runs"


def find_ports(installation):
    """Where status finds the client port, and what start checks before it does anything."""
    port_lines = selected_lines("Client", "myid", "Unable", "Error")
    for name, *lines in (
            ("own", "server.2=127.0.0.1:1:2;127.0.0.1:UNUSED"), ("own6", "server.2=a:1:2:observer;[::1]:UNUSED"),
            ("port", "server.1=h:1:2;7", "server.2=h:1:2;UNUSED"), ("dynamic", "dynamicConfigFile=DIR/conf/members"),
            ("secure", "server.1=h:1:2", "secureClientPort=UNUSED"), ("none", "server.1=h:1:2"),
            ("six", "clientPort=UNUSED", "clientPortAddress=::1"),
            ("six-in-brackets", "clientPort=UNUSED", "clientPortAddress=[::1]")):
        installation.write("conf/members", "server.2=h:1:2;127.0.0.1:UNUSED")
        installation.write("conf/%s.cfg" % name, "dataDir=DIR/%s" % name, *lines)
        os.mkdir(installation.path(name))
        installation.write(name + "/myid", "2")
        installation.step("status finds the port: " + name, "status %s.cfg" % name, port_lines)
    installation.write("conf/nameless.cfg", "dataDir=DIR/nameless", "server.1=h:1:2;UNUSED")
    installation.step("status without myid", "status", port_lines, ZOOCFG="nameless.cfg")
    installation.step("JMXDISABLE", "dance", JMXDISABLE="true")
    installation.write("conf/missing.cfg", "dataDir=DIR/missing", "clientPort=UNUSED")
    installation.step("start without a data directory", "start missing.cfg", ZOO_DATADIR_AUTOCREATE_DISABLE="true")
    os.makedirs(installation.path("missing/version-2"))
    installation.write("conf/missing.cfg", "dataDir=DIR/missing", "dataLogDir=DIR/nothing", "clientPort=UNUSED")
    installation.step("start without a log directory", "start missing.cfg", ZOO_DATADIR_AUTOCREATE_DISABLE="true")
    # The commands themselves differ: one starts Java.
    installation.step("print-cmd", "print-cmd",
                      lambda result: (result[0].replace(" >> ", " > ").split(" > ")[-1], "zoo.cfg\"" in result[0], result[1], result[2]))


def clean_up(installation):
    """zkCleanup.sh, with snapshots and logs in one directory and in two. The snapshot before the last one is incomplete."""
    for name, log_directory in (("one", "one"), ("two", "two-logs")):
        lines = ["dataDir=DIR/%s" % name] + (["dataLogDir=DIR/%s" % log_directory] if log_directory != name else [])
        os.makedirs(installation.path("clean-" + name))
        installation.write("clean-%s/zoo.cfg" % name, *lines)
        for prefix, directory in (("snapshot", name), ("log", log_directory)):
            os.makedirs(installation.path(directory + "/version-2"), exist_ok=True)
            for number in range(1, 8):
                file = installation.path("%s/version-2/%s.%x" % (directory, prefix, number * 16 + (prefix == "log")))
                is_complete = number != 6
                with open(file, "wb") as f:
                    f.write(b"ZKSN\0\0\0\2" + b"\xff" * 8 + b"\0" * 100 + (b"\0\0\0\1/" if is_complete else b""))
                os.utime(file, (1700000000 + number * 50000, 1700000000 + number * 50000))
        for words in ("-n 2", "-n x", "", "-n 3"):
            output, errors, code = installation.run(words, "zkCleanup.sh", ZOOCFGDIR="DIR/clean-%s" % name, TZ="UTC")
            # Since Java 20, a narrow space comes before AM and PM. An ASCII locale makes a question mark of it.
            output = re.sub(r"[?\u202f](?=[AP]M\t)", " ", output)
            removed = sorted(line for line in output.splitlines() if line.startswith("Removing"))
            errors = [line for line in errors.splitlines() if not line.startswith(("[main]", "SLF4J"))]
            installation.note("zkCleanup.sh %s in %s" % (words, name), (removed, errors, code))
        for directory in (name, log_directory):
            installation.note("what zkCleanup.sh leaves in " + directory, installation.files(directory + "/version-2"))


def initialize(installation):
    """zkServer-initialize.sh, and what it leaves."""
    script = "zkServer-initialize.sh"
    if not os.path.exists(installation.path("bin/" + script)):
        return
    os.makedirs(installation.path("fresh"))
    installation.write("fresh/zoo.cfg", "dataDir=DIR/new", "dataLogDir=DIR/new-logs", "clientPort=UNUSED")

    def files():
        return sorted(os.path.relpath(os.path.join(root, name), installation.work) for directory in ("new", "new-logs")
                      for root, directories, names in os.walk(installation.path(directory)) for name in directories + names)

    for number, words in enumerate(("", "", "--force --myid=7", "--configfile DIR/none.cfg",
                                    "--configfile=DIR/conf/zoo.cfg --myid 3")):
        result = installation.run(words, script, ZOOCFGDIR="DIR/fresh")
        installation.note("initialize, call %d: %s" % (number, words), (result, files()))
    installation.note("initialize writes myid", installation.read("new/myid"))

    # A directory on which a disk is mounted cannot be removed. So what is in it has to be.
    for name in ("new", "new-logs"):
        subprocess.run(["mount", "-t", "tmpfs", "none", installation.path(name + "/version-2")], check=True)
    try:
        for name in ("new", "new-logs"):
            os.mkdir(installation.path(name + "/version-2/lost"))
            installation.write(name + "/version-2/log.1", "")
        installation.note("initialize mounted disks", installation.run("--force --myid=7", script, ZOOCFGDIR="DIR/fresh"))
        expected = ["new-logs/version-2", "new/initialize", "new/myid", "new/version-2"]
        assert files() == expected, "%s: expected the files %s after initialize, found %s" % (
            installation.kind, expected, files())
    finally:
        for name in ("new", "new-logs"):
            subprocess.run(["umount", installation.path(name + "/version-2")], check=True)
    for words in ("--dance", "--help", "--force=false --myid=9", "--force=", "--help=x", "--myid="):
        output, errors, code = installation.run(words, script, ZOOCFGDIR="DIR/fresh")
        output = [line for line in output.splitlines() if "Unknown" in line]
        installation.note("initialize " + words, (output, errors, code, files()))
        assert installation.read("new/myid") == "7\n", "%s: initialize %s has deleted the data of a server" % (
            installation.kind, words)


# ---- what only zkd is tested for ----

def send_harmless_signals(installation, pid, *signals):
    """Sends signals after which a server must go on, and then SIGQUIT, which it logs."""
    with open("/proc/%d/fd/2" % pid) as log:
        log.seek(0, os.SEEK_END)
        for number in signals + (signal.SIGQUIT,):
            os.kill(pid, number)

        def has_logged() -> bool:
            assert is_running(pid), "the server has ended after the signals %s" % (signals,)
            return "SIGQUIT" in log.read()

        wait_until(has_logged, "expected SIGQUIT in the server's log")
    installation.wait_for_answer("UNUSED")


def check_terminal_closes(installation):
    """A server goes on when the terminal is closed in which it was started."""
    master, slave = os.openpty()
    installation.write_config("conf/tty.cfg", "clientPort=UNUSED")
    command = ["setsid", "--ctty", "--wait", installation.path("bin/zkServer.sh"), "start", "tty.cfg"]
    done = subprocess.run(command, stdin=slave, stdout=slave, stderr=slave, timeout=PATIENCE_SECONDS)
    os.close(slave)
    os.close(master)
    pid = installation.running_pid("conf-tty.cfg.data/zookeeper_server.pid")
    assert done.returncode == 0, "zkServer.sh start in a terminal ends with exit code %d" % done.returncode
    assert os.getsid(pid) == pid, "the server belongs to the session of the terminal"
    installation.wait_for_answer("UNUSED")
    send_harmless_signals(installation, pid, signal.SIGHUP)
    output = installation.run("stop tty.cfg")[0]
    assert output == "Stopping zookeeper ... STOPPED\n" and not is_running(pid), (
        "expected that zkServer.sh stop ends the server, it says %r" % output)


def check_failing_start(installation):
    """zkServer.sh must say that a server has ended at once, and why. Apache's script does not notice it."""
    failed = "Starting zookeeper ... FAILED TO START\n"
    output, errors, code = installation.run("start none.cfg")
    assert (output, code) == (failed, 1) and "none.cfg" in errors, (
        "start without a configuration: expected exit code 1 and the file's name, got %s" % ((output, errors, code),))
    installation.write_config("conf/bad.cfg", "clientPort=UNUSED", "tickTime=soon")
    output, _, code = installation.run("start bad.cfg")
    assert (output, code) == (failed, 1), "start with a wrong setting: expected exit code 1, got %s" % ((output, code),)
    log = installation.read("logs/zookeeper-operator-server-host.out")
    assert "tickTime" in log and "soon" in log, "expected the wrong setting in the .out file, found %r" % log


def check_foreground(installation):
    installation.write_config("conf/sound.cfg", "clientPort=UNUSED")
    with open(installation.path("logs/foreground"), "w") as log:
        server = subprocess.Popen([installation.path("bin/zkServer.sh"), "start-foreground", "sound.cfg"],
                                  stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        answer = installation.wait_for_answer("UNUSED")
        assert "Mode: standalone" in answer, "expected a standalone server, srvr answers %s" % answer
        _, errors, code = installation.run("--force --configfile DIR/conf/sound.cfg", "zkServer-initialize.sh")
        assert code == 1 and "in use" in errors, (
            "expected that zkServer-initialize.sh refuses a running server's data, got exit code %s and %r" % (code, errors))
        send_harmless_signals(installation, server.pid)
        # In the foreground, SIGHUP ends the server.
        server.send_signal(signal.SIGHUP)
        exit_code = server.wait(PATIENCE_SECONDS)
        assert exit_code == 0, "expected exit code 0 after SIGHUP, got %s" % exit_code
    finally:
        server.kill()


def wait_for_status(installation, words, **environment):
    wait_until(lambda: installation.run(words, **environment)[2] == 0,
               lambda: "zkServer.sh %s does not find the server: %s" % (words, installation.run(words, **environment)))


def check_ipv6(installation):
    """status finds a server at an IPv6 address, with and without brackets."""
    for number, address in enumerate(("::1", "[::1]")):
        name = "six%d.cfg" % number
        installation.write("conf/" + name, "dataDir=DIR/six%d" % number, "clientPort=UNUSED", "clientPortAddress=" + address,
                           "admin.enableServer=false")
        output = installation.run("start " + name)[0]
        assert output.endswith("STARTED\n"), "a server with the address %s does not start: %s" % (address, output)
        installation.running_pid("six%d/zookeeper_server.pid" % number)
        wait_for_status(installation, "status " + name)
        installation.run("stop " + name)


def check_secure_port(installation):
    """status finds a server that has only a port with TLS.

    It takes certificates from the server's settings, wherever they are, or from CLIENT_JVMFLAGS.
    """
    authority = Authority(installation.work)
    client = authority.issue("client", "/CN=client")
    key_store = authority.pkcs12(authority.issue("server", "/CN=server"))

    def flags(**settings):
        return " ".join("-Dzookeeper.ssl.%s=%s" % (key.replace("_", "."), value) for key, value in settings.items())

    trust = flags(trustStore_location=authority.pem)
    server_flags = "%s %s" % (trust, flags(keyStore_location=key_store, keyStore_password=PASSWORD, keyStore_type="PKCS12",
                                           trustStore_type="PEM"))
    client_flags = "%s %s" % (trust, flags(keyStore_location=client))
    port_line = "Client port found: UNUSED. Client address: localhost. Client SSL: true.\n"
    for client_auth, without_key in (("need", "certificate"), ("none", None)):
        installation.write("conf/secure.cfg", "dataDir=DIR/secure-%s" % client_auth, "secureClientPort=UNUSED",
                           "ssl.clientAuth=" + client_auth, "admin.enableServer=false")
        installation.run("start secure.cfg", SERVER_JVMFLAGS=server_flags)
        installation.running_pid("secure-%s/zookeeper_server.pid" % client_auth)
        wait_for_status(installation, "status secure.cfg", SERVER_JVMFLAGS=server_flags)
        for title, reason, environment in (
                ("flags of server and client", None, {"SERVER_JVMFLAGS": server_flags, "CLIENT_JVMFLAGS": client_flags}),
                ("no flags", "keyStore.location", {}),
                ("flags of the client", None, {"CLIENT_JVMFLAGS": client_flags + " -Dzookeeper.client.secure=true"}),
                ("a trust store alone", without_key, {"CLIENT_JVMFLAGS": trust}),
                ("a missing key store", "/no", {"SERVER_JVMFLAGS": server_flags,
                                                "CLIENT_JVMFLAGS": flags(keyStore_location="/no.pem")})):
            output, errors, code = installation.run("status secure.cfg", **environment)
            output = output[output.find("Client port found: "):]
            mode = "Error contacting service. It is probably not running.\n" if reason else "Mode: standalone\n"
            title = "status with ssl.clientAuth=%s and %s" % (client_auth, title)
            assert (output, code) == (port_line + mode, 1 if reason else 0), "%s: expected %r, got %r with exit code %s" % (
                title, port_line + mode, output, code)
            assert (reason or "") in errors.lower() or reason in errors, "%s: expected %r in the errors, got %r" % (
                title, reason, errors)
            assert bool(reason) == ("zkd:" in errors), "%s: expected an error only if there is a reason, got %r" % (title, errors)
        installation.run("stop secure.cfg")


def run_all(installation):
    """Runs every part in one installation; returns {step: result}."""
    try:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            background = [pool.submit(part, installation) for part in (clean_up, run_other_server)]
            run_server(installation)
            find_ports(installation)
            initialize(installation)
            for part in background:
                part.result()
        if installation.kind == "zkd":
            for check in (check_terminal_closes, check_failing_start, check_foreground, check_ipv6, check_secure_port):
                check(installation)
        return dict(installation.results)
    finally:
        installation.clean()


def main():
    parser = argument_parser(__doc__, with_verbose=True)
    parser.add_argument("--scripts", default=DEBIAN_SCRIPTS, metavar="DIR", help="Apache's scripts (default: %(default)s)")
    args = parser.parse_args()
    zkd = os.path.abspath(args.zkd)
    # The scripts are copied before any thread starts a process. That would inherit a script that is open for writing, and
    # Linux refuses to run such a file.
    installations = [kind(zkd, args.scripts) for kind in (ZkdInstallation, ApacheInstallation)]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        runs = [pool.submit(run_all, installation) for installation in installations]
        ours, apaches = (run.result() for run in runs)
    # Debian has no zkServer-initialize.sh to compare with.
    steps = [step for step in ours if step in apaches or not step.startswith("initialize")]
    differences = 0
    for step in steps:
        if args.verbose:
            print("%s: %s" % (step, apaches.get(step)))
        if ours[step] != apaches.get(step):
            differences += 1
            print("%s:\n  Apache %s\n  zkd    %s" % (step, apaches.get(step), ours[step]))
    print("%d steps compared with Apache's scripts, %d differ" % (len(steps), differences))
    is_complete = len(steps) >= max(len(apaches), STEPS_MIN)
    if not is_complete:
        print("the test is wrong: Apache's scripts did %d steps" % len(apaches))
    return 1 if differences or not is_complete else 0


if __name__ == "__main__":
    sys.exit(main())
