"""Runs the same client program, in C or Java, against zkd and against Apache ZooKeeper 3.8, and compares what it
prints."""
import difflib
import os
import subprocess
import tempfile
import time

from support import servers
from support.program import argument_parser

HERE = os.path.dirname(os.path.abspath(__file__))
RUN_SECONDS = 300
# Apache's TTL znodes are switched off by default. A container must not be deleted while the client looks at it.
SETTINGS = {"extendedTypesEnabled": "true", "znode.container.checkIntervalMs": "86400000"}
# What client.c prints when an expected event does not come.
MISSING_EVENT = "MISSING"
JARS = ":".join("/usr/share/java/%s.jar" % jar for jar in (
    "curator-client", "curator-framework", "curator-recipes", "zookeeper", "zookeeper-jute", "guava", "failureaccess",
    "slf4j-api", "slf4j-simple", "netty-all", "metrics-core", "snappy-java"))


def compile_java(directory, program):
    """Compiles clients/curator/<program>.java into this directory; returns the command that runs it, without arguments."""
    subprocess.run(["javac", "-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-Xlint:all,-path,-classfile",
                    "-cp", JARS, "-d", directory, os.path.join(HERE, "..", "clients", "curator", program + ".java")], check=True)
    return ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
            "-cp", directory + ":" + JARS, program]


def compile_c(directory, program):
    """Compiles clients/c_client/<program>.c into this directory; returns the command that runs it, without arguments."""
    binary = os.path.join(directory, program)
    subprocess.run(["gcc", "-std=gnu23", "-O1", "-Wall", "-Wextra", "-DTHREADED", "-o", binary,
                    os.path.join(HERE, "..", "clients", "c_client", program + ".c"), "-lzookeeper_mt", "-lpthread"], check=True)
    return [binary]


def output_lines(server, command):
    """Runs `command HOST:PORT` against this new server. Returns the lines that it prints, or None if it fails."""
    with server:
        began = time.monotonic()
        try:
            done = subprocess.run(command + ["127.0.0.1:%d" % server.port], stdin=subprocess.DEVNULL, timeout=RUN_SECONDS,
                                  capture_output=True, text=True)
            result, out, errors = "exit code %d" % done.returncode, done.stdout, done.stderr
            has_failed = done.returncode != 0
        except subprocess.TimeoutExpired as timeout:
            result, has_failed = "not finished after %d s" % RUN_SECONDS, True
            out, errors = (timeout.stdout or b"").decode(), (timeout.stderr or b"").decode()
        print("on %s: %s, %d lines, %.1f s" % (server.name, result, out.count("\n"), time.monotonic() - began))
        if has_failed or MISSING_EVENT in out or not out:
            print("expected exit code 0 and every event; the end of what the client printed:\n%s%s" % (
                out[-4000:], errors[-4000:]))
            server.print_log()
            return None
        return out.splitlines()


def compare_outputs(compile_client, doc):
    """The main function of a test. `compile_client(directory)` returns the client's command; returns the exit code."""
    args = argument_parser(doc, with_verbose=True).parse_args()
    with tempfile.TemporaryDirectory(prefix="zk-client-") as directory:
        command = compile_client(directory)
        apache = output_lines(servers.Apache38(extra=SETTINGS), command)
        zkd = output_lines(servers.Zkd(args.zkd, extra=SETTINGS), command)
    if args.verbose and apache:
        print("\n".join(apache))
    if apache is None or zkd is None:
        return 1
    difference = list(difflib.unified_diff(apache, zkd, "apache-3.8", "zkd", lineterm="", n=2))
    print("\n".join(difference) if difference else "the client prints the same %d lines on zkd and on Apache" % len(apache))
    return 1 if difference else 0
