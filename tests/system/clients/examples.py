"""Do the programs in examples/ do what they say, also when sessions expire?

    tests/system/run clients/examples.py --zkd target/release/zkd [--only python|java|go|node|c|rust|all_at_once]
    tests/system/run clients/examples.py --install [--only LANGUAGE]

Runs each program with the command in its first lines, against a server with examples/zoo.cfg and short sessions:

    lock     A copy that has the lock is paused until its session has expired. Another one gets the lock, and the first notices
             that it has lost it.
    leader   The leader is paused, and another one takes over. That one is killed, and the first leads again.
    watch    The znode changes before and after a restart of the server, and while the program's session expires.

    all_at_once    One program of each language waits for the same lock. (Only kazoo has locks of its own.)

--install copies the examples to a cache and downloads their libraries, which needs a network. Takes about a minute.
"""
import argparse
import fcntl
import filecmp
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from support.client import Client
from support.ports import reserve_port
from support.servers import Zkd, mntr
from support.waiting import PATIENCE_SECONDS, wait_until

EXAMPLES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "..", "examples")
# Libraries and compiled programs stay here. The tests have no network.
COPY = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "zkd-tests", "examples")
# Sessions of four seconds: longer than a busy machine lets a client wait, and short enough to wait until one has expired.
SHORT_SESSIONS = {"tickTime": "500", "maxSessionTimeout": "4000"}
# {language: (where its programs are, the command that installs its libraries, the file whose change makes that necessary)}
LANGUAGES = {
    "python": ("%s.py", "pip install kazoo", None),
    "java": ("%s.java", "mvn -q dependency:copy-dependencies -DoutputDirectory=lib", "pom.xml"),
    "go": ("%s/main.go", "go build ./...", "go.sum"),
    "node": ("%s.js", "node install.js", "package.json"),
    "c": ("%s.c", "apt install gcc libc6-dev libzookeeper-mt-dev", None),
    "rust": ("src/bin/%s.rs", "cargo build", "Cargo.lock"),
}
ENVIRONMENT = {
    **os.environ,
    # Less work for Java's compiler, which runs at each start.
    "JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    # The same for each call of Cargo, or it would compile all libraries again.
    "CARGO_PROFILE_DEV_DEBUG": "false",
}
# Their clients cannot do TLS, so they connect through examples/tls-tunnel.
PLAINTEXT = ("node", "c")


def copy_examples():
    """Brings the copy up to date. Files that have not changed keep their times, so that nothing is compiled again."""
    def copy(source, target):
        if not (os.path.exists(target) and filecmp.cmp(source, target, shallow=False)):
            shutil.copy(source, target)
    shutil.copytree(EXAMPLES, COPY, copy_function=copy, dirs_exist_ok=True,
                    ignore=shutil.ignore_patterns("certificates", "data", "lib", "node_modules", "target"))


def install(only):
    copy_examples()
    for language, (_, command, manifest) in LANGUAGES.items():
        if only not in (None, language):
            continue
        if manifest is None:
            continue        # scripts/install-test-deps has installed them by itself
        directory = os.path.join(COPY, language)
        manifest, installed = os.path.join(directory, manifest), os.path.join(directory, "installed")
        if os.path.exists(installed) and filecmp.cmp(manifest, installed, shallow=False):
            continue
        subprocess.run(command, shell=True, cwd=directory, env=ENVIRONMENT, stdin=subprocess.DEVNULL, check=True)
        shutil.copy(manifest, installed)


class Program:
    """A running example, and what it has printed."""

    def __init__(self, language, name, port):
        path = LANGUAGES[language][0] % (name.capitalize() if language == "java" else name)
        directory = os.path.join(COPY, language)
        with open(os.path.join(directory, path)) as source:
            command = re.search(r"^\W*(\w.*?)  +or: ", source.read(), re.M)[1]
        self.name = "%s/%s" % (language, path)
        self.output = ""
        self.has_ended = False
        self.is_read_until = 0
        self.changed = threading.Condition()
        self.process = subprocess.Popen("%s localhost:%d" % (command, port), shell=True, cwd=directory, env=ENVIRONMENT,
                                        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                        start_new_session=True)
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        for line in self.process.stdout:
            with self.changed:
                self.output += line
                self.changed.notify_all()
        with self.changed:
            self.has_ended = True
            self.changed.notify_all()

    def expect(self, text):
        """Waits until the program prints this, after all that it was expected to print before."""
        def is_printed():
            return text in self.output[self.is_read_until:] or self.has_ended
        with self.changed:
            self.changed.wait_for(is_printed, PATIENCE_SECONDS)
            at = self.output.find(text, self.is_read_until)
            assert at >= 0, "%s should print %r, it has printed:\n%s" % (self.name, text, self.output)
            self.is_read_until = at + len(text)

    def expect_end(self):
        self.reader.join(PATIENCE_SECONDS)
        assert not self.reader.is_alive(), "%s should end, it has printed:\n%s" % (self.name, self.output)
        code = self.process.wait(PATIENCE_SECONDS)
        assert code == 0, "%s has ended with exit code %d:\n%s" % (self.name, code, self.output)

    def signal(self, number):
        # Some commands start the program as a child.
        os.killpg(self.process.pid, number)

    def pause(self):
        self.signal(signal.SIGSTOP)

    def resume(self):
        self.signal(signal.SIGCONT)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        try:
            self.signal(signal.SIGKILL)
        except ProcessLookupError:
            pass
        self.process.wait()


def new_server(binary, extra):
    """A server with examples/zoo.cfg, the certificates that ./make-certificates has made, and these settings."""
    with open(os.path.join(COPY, "zoo.cfg")) as f:
        settings = dict(line.strip().split("=", 1) for line in f if "=" in line and not line.startswith("#"))
    for key in ("ssl.keyStore.location", "ssl.trustStore.location"):
        settings[key] = os.path.join(COPY, settings[key])
    for key in ("dataDir", "clientPort"):
        del settings[key]
    return Zkd(binary, extra={**settings, "secureClientPort": str(reserve_port()), **extra})


@contextmanager
def tunnel_to(server):
    """Gives {language: the port from which it reaches the server's secure port}."""
    own, secure = reserve_port(), int(server.extra["secureClientPort"])
    tunnel = subprocess.Popen([os.path.join(COPY, "tls-tunnel"), str(own), "localhost:%d" % secure], stdout=subprocess.DEVNULL,
                              stderr=subprocess.DEVNULL)
    try:
        yield {language: own if language in PLAINTEXT else secure for language in LANGUAGES}
    finally:
        tunnel.kill()
        tunnel.wait()


def counter(server):
    with Client(server.port) as client:
        return int(client.get("/example-counter")[0])


def check_lock(start, server):
    with start("lock") as first:
        first.expect("got the lock")
        first.pause()
        with start("lock") as second:
            second.expect("got the lock")
            assert "session expired" in server.log_text(), "%s has got a lock that another session has" % second.name
            second.expect("done")
            second.expect_end()
        first.resume()
        first.expect("lost the")
        first.expect("got the lock")
        first.expect_end()
    assert counter(server) == 2, "two copies have counted to %d" % counter(server)


def check_leader(start, _):
    with start("leader") as first:
        first.expect("leading")
        with start("leader") as second:
            second.expect("waiting to lead")
            first.pause()
            second.expect("leading")
            first.resume()
            first.expect("no longer leading")
            second.signal(signal.SIGKILL)
            first.expect("leading")


def check_watch(start, server):
    def change(data):
        with Client(server.port) as client:
            client.set("/example-config", data)

    with start("watch") as watch:
        watch.expect("there is no /example-config")
        with Client(server.port) as client:
            client.create("/example-config", b"one")
        watch.expect("is one")
        change(b"two")
        watch.expect("is two")
        server.kill()
        server.start()
        change(b"three")
        watch.expect("is three")
        watch.pause()
        wait_until(lambda: mntr(server.port)["global_sessions"] == "0", "the session of a paused program does not expire")
        change(b"four")
        watch.resume()
        watch.expect("is four")
        change(b"five")
        watch.expect("is five")


def check_language(language, binary):
    began = time.monotonic()
    with new_server(binary, SHORT_SESSIONS) as server, tunnel_to(server) as ports:
        def start(name):
            return Program(language, name, ports[language])
        for check in (check_lock, check_leader, check_watch):
            check(start, server)
    return "%s: all programs do what they say (%.0f s)" % (language, time.monotonic() - began)


def check_all_at_once(binary):
    languages = [language for language in LANGUAGES if language != "python"]
    # No session shall expire here.
    with new_server(binary, {}) as server, tunnel_to(server) as ports:
        programs = [Program(language, "lock", ports[language]) for language in languages]
        try:
            for program in programs:
                program.expect_end()
                assert "lost" not in program.output, "%s has lost a lock, or two had it:\n%s" % (program.name, program.output)
        finally:
            for program in programs:
                program.__exit__()
        assert counter(server) == len(languages), "%d programs have counted to %d" % (len(languages), counter(server))
    return "programs in %s wait for the same lock" % ", ".join(languages)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--zkd", metavar="PATH", help="the zkd binary to test")
    parser.add_argument("--only", choices=[*LANGUAGES, "all_at_once"], metavar="PART", help="run only this part of the test")
    parser.add_argument("--install", action="store_true", help="download the libraries and test nothing")
    args = parser.parse_args()
    if not args.install and not args.zkd:
        parser.error("--zkd is missing")

    os.makedirs(COPY, exist_ok=True)
    with open(os.path.join(COPY, "in-use"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if args.install:
            install(args.only)
            return 0
        copy_examples()
        subprocess.run([os.path.join(COPY, "make-certificates")], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)
        if args.only in (None, "rust", "all_at_once"):
            # With other settings or another compiler than at --install, Cargo builds all libraries again. That can take minutes.
            subprocess.run(["cargo", "build", "--quiet", "--offline"], cwd=os.path.join(COPY, "rust"), env=ENVIRONMENT, check=True)
        languages = [language for language in LANGUAGES if args.only in (None, language)]
        failures = 0
        with ThreadPoolExecutor(len(LANGUAGES)) as pool:
            for result in [pool.submit(check_language, language, args.zkd) for language in languages]:
                try:
                    print(result.result(), flush=True)
                except AssertionError as failure:
                    failures += 1
                    print(failure, flush=True)
        if args.only in (None, "all_at_once"):
            print(check_all_at_once(args.zkd), flush=True)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
