"""Do kazoo 2.11.0's own tests end on zkd as they end on Apache ZooKeeper?

    tests/system/run clients/kazoo_suite.py --zkd target/release/zkd [--tls] [--only TEST]... [--verbose]
    tests/system/run clients/kazoo_suite.py --zkd target/release/zkd --apache [--servers 3] [--serial]
    tests/system/run clients/kazoo_suite.py --download

Runs the tests against one server, without SASL. Some do not pass on Apache either (ENDS_ON_APACHE); they must
end on zkd in the same way. Three must get an error where Apache closes the connection (ENDS_ON_ZKD).
With --apache they run on Apache 3.8 as well, and the outcomes are compared one by
one; with --servers 3, on ensembles.

kazoo's tests are only in its source package. If they and what they need are not in the cache directory yet,
they are downloaded; --download does nothing else. Takes about two minutes.
"""
import argparse
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time

from support.timing import expect_in_time, run_with_time_limits

HERE = os.path.dirname(os.path.abspath(__file__))
KAZOO = "kazoo==2.11.0"
KAZOO_SHA256 = "57e7e6f69295c8f922511488eeb79680729e14bb8eb382d5cad83aa11345c36c"
TEST_PACKAGES = ("pytest==9.2.0", "pytest-timeout==2.4.0", "objgraph==3.7.0", "gevent==26.9.0", "eventlet==0.41.3")
TEST_SECONDS = 180

# Tests that are not run, with the reason. Each name is the beginning of pytest's.
LEFT_OUT = {
    "kazoo/tests/test_sasl.py": "needs SASL",
}
# Tests that need an ensemble. TestReconfig needs one, too, but it is run: a server alone must refuse it with the same error as
# Apache's.
LEFT_OUT_WITH_ONE_SERVER = {
    "kazoo/tests/test_connection.py::TestReadOnlyMode":
        "stops two of three servers, so that the third becomes read-only",
    "kazoo/tests/test_client.py::TestClient::test_update_host_list":
        "stops one of three servers, and expects the client on another",
    "kazoo/tests/test_eventlet_handler.py::TestEventletClient::test_update_host_list": "likewise",
    "kazoo/tests/test_gevent_handler.py::TestGeventClient::test_update_host_list": "likewise",
}
LEFT_OUT_WITH_TLS = {
    "kazoo/tests/test_utils.py::TestCreateTCPConnection::test_ssl_server":
        "uses no server, and its mock of the TLS library also records clients that earlier tests have left running",
}

# How tests end on one Apache 3.8.6 server that do not pass there: (outcome, error).
ENDS_ON_APACHE = {
    "kazoo/tests/test_build.py::TestBuildEnvironment::test_zookeeper_version":
        ("skipped", "Skipped: Only run build config tests on CI."),
    "kazoo/tests/test_client.py::TestReconfig::test_add_remove_observer": ("failed", "kazoo.exceptions.UnimplementedError"),
    "kazoo/tests/test_client.py::TestReconfig::test_bad_input": ("failed", "kazoo.exceptions.UnimplementedError"),
    "kazoo/tests/test_client.py::TestReconfig::test_no_super_auth": ("failed", "kazoo.exceptions.UnimplementedError"),
}

# How tests must end on zkd where it differs on purpose. These expect a lost connection for a request above jute.maxbuffer.
ENDS_ON_ZKD = {
    "kazoo/tests/%s::test_create_large_value" % suite: ("failed", "kazoo.exceptions.BadArgumentsError")
    for suite in ("test_client.py::TestClient", "test_eventlet_handler.py::TestEventletClient",
                  "test_gevent_handler.py::TestGeventClient")
}

FAILURES = ("failed", "error")


def download(cache):
    """Downloads kazoo's source and the packages that its tests need, unless they are there. Returns both directories."""
    source = os.path.join(cache, KAZOO.replace("==", "-"))
    packages = os.path.join(cache, "packages")
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "-q"]
    if not os.path.isdir(source):
        os.makedirs(cache, exist_ok=True)
        subprocess.run(pip + ["download", "--no-deps", "--no-binary", ":all:", "-d", cache, KAZOO], check=True)
        archive = source + ".tar.gz"
        with open(archive, "rb") as f:
            found = hashlib.sha256(f.read()).hexdigest()
        if found != KAZOO_SHA256:
            raise SystemExit("expected that %s has the SHA-256 %s, it has %s" % (archive, KAZOO_SHA256, found))
        subprocess.run(["tar", "--extract", "--no-same-owner", "--file", archive, "--directory", cache], check=True)
    done = os.path.join(packages, "complete")
    if not os.path.exists(done):
        subprocess.run(pip + ["install", "--root-user-action=ignore", "--upgrade", "--target", packages, *TEST_PACKAGES], check=True)
        with open(done, "w"):
            pass
    return source, packages


def left_out_tests(size, has_tls):
    return LEFT_OUT | (LEFT_OUT_WITH_ONE_SERVER if size == 1 else {}) | (LEFT_OUT_WITH_TLS if has_tls else {})


class Run:
    """kazoo's tests against servers of one kind: a pytest process and its results."""

    def __init__(self, name, zkd, source, packages, only, size, has_tls):
        self.name = name
        self.results_file = tempfile.NamedTemporaryFile(prefix="kazoo-results-", suffix=".jsonl")
        self.output = tempfile.TemporaryFile()
        environment = dict(os.environ)
        # With CI, kazoo does not ask the server for its version.
        environment.pop("CI", None)
        environment.update(
            KAZOO_SUITE_SERVER=name, KAZOO_SUITE_ZKD=zkd, KAZOO_SUITE_RESULTS=self.results_file.name,
            KAZOO_SUITE_TLS="1" if has_tls else "",
            ZOOKEEPER_VERSION="3.8.6", ZOOKEEPER_CLUSTER_SIZE=str(size), PYTHONDONTWRITEBYTECODE="1",
            # Apache hashes digest passwords in the JVM's charset, and kazoo in UTF-8.
            JAVA_TOOL_OPTIONS="-Dfile.encoding=UTF-8",
            PYTHONPATH=os.pathsep.join((source, packages, os.path.dirname(HERE), os.path.join(HERE, "kazoo_harness"))))
        left_out = [arg for test in left_out_tests(size, has_tls) for arg in ("--deselect", test)]
        self.started = time.monotonic()
        self.process = subprocess.Popen(
            [sys.executable, "-m", "pytest", "-p", "own_servers", "-p", "no:cacheprovider", "-o", "addopts=",
             "-o", "log_cli=false", "-o", "timeout=%d" % TEST_SECONDS, "--rootdir", source, *left_out,
             *(only or ["kazoo/tests"])],
            cwd=source, env=environment, stdin=subprocess.DEVNULL, stdout=self.output, stderr=subprocess.STDOUT)

    def wait(self):
        self.process.wait()
        self.seconds = time.monotonic() - self.started
        self.results, self.left_out = {}, []
        with open(self.results_file.name) as f:
            for result in map(json.loads, f):
                if result["outcome"] == "left out":
                    self.left_out.append(result["test"])
                # If a test passes and its tear-down fails, the failure counts.
                elif self.results.get(result["test"], {}).get("outcome") not in FAILURES:
                    self.results[result["test"]] = result
        if self.process.returncode not in (0, 1) or not self.results:
            self.output.seek(0)
            raise SystemExit("%s: expected exit code 0 or 1 from pytest, and results; got %s and %d results:\n%s" % (
                self.name, self.process.returncode, len(self.results), self.output.read().decode(errors="replace")))
        return self

    def outcome(self, test):
        """(outcome, error or reason) of a test."""
        result = self.results.get(test, {"outcome": "not run", "error": ""})
        # Addresses of objects are different each time.
        return result["outcome"], re.sub("0x[0-9a-f]+", "0x…", result["error"])

    def summary(self):
        counts = {}
        for result in self.results.values():
            counts[result["outcome"]] = counts.get(result["outcome"], 0) + 1
        words = ["%d %s" % (counts[word], word) for word in ("passed", "skipped", *FAILURES) if word in counts]
        return "%s: %s, %d left out, in %.0f s" % (self.name, ", ".join(words), len(self.left_out), self.seconds)


def is_worse(test, zkd, apache):
    """Whether a test does not pass on zkd and does not end as on Apache either, or lacks an intended difference."""
    if test in ENDS_ON_ZKD:
        return zkd != ENDS_ON_ZKD[test]
    return zkd[0] != "passed" and zkd != apache


def compare_runs(zkd, apache, verbose):
    """Prints the tests that end differently or do not pass; returns how many end worse on zkd."""
    worse = 0
    for test in sorted(set(zkd.results) | set(apache.results)):
        ours, theirs = zkd.outcome(test), apache.outcome(test)
        if ours == theirs:
            if ours[0] != "passed":
                print("both     %s: %s %s" % (test, *ours))
            continue
        worse += is_worse(test, ours, theirs)
        print("%s  %s" % ("WORSE  " if is_worse(test, ours, theirs) else "differs", test))
        for run in (zkd, apache):
            print("             %s: %s" % (run.name, " ".join(filter(None, run.outcome(test)))))
            if verbose and run.results.get(test, {}).get("why"):
                print("        " + run.results[test]["why"].replace("\n", "\n        "))
    print("%s; %s" % (zkd.summary(), apache.summary()))
    return worse


def ends_worse_than_known(zkd, test):
    return is_worse(test, zkd.outcome(test), ENDS_ON_APACHE.get(test, ("passed", "")))


def has_timed_out(zkd: Run, test: str) -> bool:
    return bool(zkd.results[test].get("timed_out"))


def repeat_timeouts(zkd, repeat):
    """Many of kazoo's tests wait for five seconds at most, too short for a busy machine. So those that time out run once more.

    `repeat(tests)` runs them. Their second results apply. Every other failure is final.
    """
    tests = [test for test in zkd.results if ends_worse_than_known(zkd, test) and has_timed_out(zkd, test)]
    if tests:
        print("once more: %s" % ", ".join(tests), flush=True)
        zkd.results.update(repeat(tests).wait().results)


def compare_with_known_outcomes(zkd, verbose):
    """Prints the tests that end worse than on Apache; returns how many of them have failed by more than a timeout."""
    worse = 0
    for test in sorted(zkd.results):
        expected, found = ENDS_ON_APACHE.get(test, ("passed", "")), zkd.outcome(test)
        if ends_worse_than_known(zkd, test):
            expect_in_time(not has_timed_out(zkd, test), "%s has timed out twice" % test)
            worse += not has_timed_out(zkd, test)
            print("WORSE    %s: %s; expected as on Apache: %s" % (test, " ".join(found), " ".join(expected)))
            if verbose:
                print("        " + zkd.results[test].get("why", "").replace("\n", "\n        "))
    print(zkd.summary())
    return worse


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--zkd", metavar="PATH", help="the zkd binary to test")
    parser.add_argument("--apache", action="store_true", help="run the tests on Apache ZooKeeper 3.8, too, and compare")
    parser.add_argument("--tls", action="store_true", help="connect all clients with TLS")
    parser.add_argument("--servers", type=int, default=1, metavar="N",
                        help="how many servers of each kind (default 1); more than one needs --apache")
    parser.add_argument("--only", action="append", default=[], metavar="TEST",
                        help="a test as pytest names it, kazoo/tests/test_lock.py::...; may be given several times")
    parser.add_argument("--serial", action="store_true", help="with --apache: test one kind after the other")
    parser.add_argument("--verbose", action="store_true",
                        help="print tracebacks, and the end of the servers' logs, of tests that end differently")
    parser.add_argument("--cache", default=os.path.join(tempfile.gettempdir(), "zkd-kazoo-suite"), metavar="DIR",
                        help="where kazoo and what its tests need are kept (default %(default)s)")
    parser.add_argument("--download", action="store_true", help="only download kazoo and what its tests need")
    args = parser.parse_args()
    if args.servers > 1 and not args.apache:
        parser.error("--servers needs --apache: how the tests end on an ensemble is not written down")
    source, packages = download(os.path.abspath(args.cache))
    if args.download:
        return 0
    if not args.zkd:
        parser.error("--zkd is missing")

    runs = []
    for name in ("zkd", "apache-3.8") if args.apache else ("zkd",):
        runs.append(Run(name, os.path.abspath(args.zkd), source, packages, args.only, args.servers, args.tls))
        if args.serial:
            runs[-1].wait()
    if not args.serial:
        for run in runs:
            run.wait()
    if not args.apache:
        repeat_timeouts(runs[0], lambda tests: Run("zkd", os.path.abspath(args.zkd), source, packages, tests, args.servers, args.tls))
    unknown = [test for test in left_out_tests(args.servers, args.tls)
               if not args.only and not any(name.startswith(test) for name in runs[0].left_out)]
    for test in unknown:
        print("the test is wrong: it leaves out %s, which does not exist" % test)
    worse = (compare_runs if args.apache else compare_with_known_outcomes)(*runs, args.verbose)
    return 1 if worse or unknown else 0


if __name__ == "__main__":
    sys.exit(run_with_time_limits(main))
