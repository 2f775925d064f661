"""Does zkd, called by the names of Apache's offline tools, print what they print?

    tests/system/run tools/offline_tools.py --zkd target/release/zkd [--verbose]

zkTxnLogToolkit.sh, zkSnapShotToolkit.sh, zkSnapshotComparer.sh and zkSnapshotRecursiveSummaryToolkit.sh of zkd and of
Apache 3.9 run with the same arguments on copies of the same files: logs and snapshots of zkd and of Apache, plain and
compressed, whole and damaged. Standard output, exit codes and the files that they write must be the same, byte for byte;
so must standard error, unless Apache prints a stack trace. Takes about 60 seconds.
"""
import concurrent.futures
import glob
import os
import re
import shutil
import subprocess
import sys
import tempfile

from storage.storage_roundtrip import SETTINGS, write_everything
from support import servers
from support.client import Client
from support.program import argument_parser
from support.txn_log import FILE_HEADER, RECORD_HEADER

CLASSES = {"zkTxnLogToolkit.sh": "org.apache.zookeeper.server.persistence.TxnLogToolkit",
           "zkSnapShotToolkit.sh": "org.apache.zookeeper.server.SnapshotFormatter",
           "zkSnapshotComparer.sh": "org.apache.zookeeper.server.SnapshotComparer",
           "zkSnapshotRecursiveSummaryToolkit.sh": "org.apache.zookeeper.server.SnapshotRecursiveSummary"}
LOG, SNAPSHOT, COMPARER, SUMMARY = CLASSES
# These differ between two runs of the same tool, or between releases of Java.
CHANGING = ((re.compile(rb" in \d+\.\d+ seconds"), b" in N seconds"), (re.compile(rb'"timestamp":\d+'), b'"timestamp":N'),
            # Since Java 20, a narrow no-break space precedes AM and PM. zkd prints the space of the earlier releases.
            (re.compile(rb"\xe2\x80\xaf(?=[AP]M )"), b" "))
STACK_TRACE = re.compile(rb"^\s+at [\w.$]+\(", re.MULTILINE)
TOOL_SECONDS_MAX = 60


def write_database(kind, directory, name, settings):
    """Copies the files of a server of this kind to `directory`/`name`, after it has logged all kinds of txns."""
    with kind(extra={**SETTINGS, **settings}) as server:
        with Client(server.port) as first, Client(server.port) as second:
            write_everything(first, "/a")
            write_everything(second, "/b")
            second.close_session()
            server.stop()
        shutil.copytree(os.path.join(server.data_dir, "version-2"), os.path.join(directory, name))


def change(path, copy, edit):
    """Writes a changed copy of a file."""
    with open(path, "rb") as f:
        data = bytearray(f.read())
    edited = edit(data)
    with open(copy, "wb") as f:
        f.write(data if edited is None else edited)


def record_offsets(data):
    """Where the records of a log begin, and where the last one ends."""
    at, found = FILE_HEADER.size, []
    while at + RECORD_HEADER.size < len(data):
        length = RECORD_HEADER.unpack_from(data, at)[1]
        found.append(at)
        if length <= 0:
            break
        at += RECORD_HEADER.size + length + 1
    return found


def damage(directory):
    """Adds damaged copies of a log and a snapshot."""
    log = max(glob.glob(os.path.join(directory, "zkd", "log.*")), key=os.path.getsize)
    snapshot = max(glob.glob(os.path.join(directory, "zkd", "snapshot.*")), key=os.path.getsize)

    def path(name):
        return os.path.join(directory, name)

    def wrong_checksums(data):
        offsets = record_offsets(data)
        for number in (3, 7, len(offsets) - 3):
            data[offsets[number]] ^= 1

    def no_end_byte(data):
        data[record_offsets(data)[5] - 1] = 0

    def gap(data):
        offsets = record_offsets(data)
        del data[offsets[4]:offsets[6]]

    change(log, path("log.checksums"), wrong_checksums)
    change(log, path("log.no-end"), no_end_byte)
    change(log, path("log.gap"), gap)
    change(log, path("log.cut"), lambda data: data[:record_offsets(data)[9] + 20])
    change(log, path("log.header"), lambda data: data[:FILE_HEADER.size])
    change(log, path("log.short"), lambda data: data[:9])
    change(log, path("log.magic"), lambda data: b"ZKXX" + data[4:])
    change(snapshot, path("snapshot.cut"), lambda data: data[:len(data) // 2])
    change(snapshot, path("snapshot.magic"), lambda data: b"ZKXX" + data[4:])
    change(snapshot, path("snapshot.5.copy"), lambda data: data[:-30])
    change(snapshot, path("renamed"), lambda data: data)
    for name in ("empty", "log.0", "snapshot.0.gz", "snapshot.0.snappy"):
        change(snapshot, path(name), lambda data: b"")
    return os.path.relpath(log, directory), os.path.relpath(snapshot, directory)


def commands(directory):
    """(tool, arguments, standard input) for all that is compared."""
    log, snapshot = damage(directory)
    snapshots = sorted(os.path.relpath(path, directory) for path in glob.glob(os.path.join(directory, "*", "snapshot.*")))
    logs = sorted(os.path.relpath(path, directory) for path in glob.glob(os.path.join(directory, "*", "log.*")))
    assert len(snapshots) > 5 and len(logs) > 3, "expected more files, found %s and %s" % (snapshots, logs)
    with open(os.path.join(directory, log), "rb") as f:
        data = f.read()
    zxids = [int.from_bytes(data[at + 24:at + 32], "big") for at in record_offsets(data)[:-1]]
    for path in logs:
        yield LOG, ["-d", path], ""
    for path in ("log.checksums", "log.no-end", "log.gap", "log.cut", "log.header", "log.short", "log.magic", "empty", "none",
                 snapshot):
        yield LOG, [path], ""
    for options in (["-r", "-y"], ["--recover", "-v", "--yes"], ["-ryv"]):
        yield LOG, [*options, "log.checksums"], ""
    yield LOG, ["-r", "log.checksums"], "y\nwhat\nNo\nYES\n"
    yield LOG, ["-r", "log.checksums"], "no\nabort\n"
    yield LOG, ["-r", log], ""
    yield LOG, ["-r", "-y", "log.cut"], ""
    yield LOG, ["-r", "log.magic"], ""
    for zxid in (zxids[10], zxids[0], zxids[-1], zxids[-1] + 5, 0):
        yield LOG, ["-c", "-z", str(zxid), log], ""
    yield LOG, ["--chop", "--zxid", hex(zxids[12]), "log.gap"], ""
    yield LOG, ["-c", "-z", str(zxids[12]), "log.checksums"], ""
    yield LOG, ["-c", "-z", str(zxids[12]), "log.magic"], ""
    yield LOG, ["-c", log], ""
    yield LOG, ["-z", "5", log], ""
    yield LOG, ["-c", "-z", "x", log], ""
    for arguments in ([], ["-h"], ["--help", log], ["-x", log], ["--rec", "-y", "log.checksums"], ["-z"], ["-d", "-h"],
                      [log, "-v"], ["--", log], ["--zxid=7", "-c", log], ["-z7", "-c", log], ["--ver", "--nothing"]):
        yield LOG, arguments, ""

    for path in [*snapshots, "renamed", "snapshot.5.copy"]:
        yield SNAPSHOT, [path], ""
    for path in (snapshots[0], snapshots[-1], snapshot):
        yield SNAPSHOT, ["-d", path], ""
        yield SNAPSHOT, ["-json", path], ""
    for arguments in ([], ["-d"], ["-d", "-json", snapshot], [snapshot, "-d"], ["-x", snapshot], ["none"], ["zkd"],
                      ["snapshot.cut"], ["snapshot.magic"], ["empty"], ["snapshot.0.gz"], ["snapshot.0.snappy"], [log]):
        yield SNAPSHOT, arguments, ""

    for left, right in ((snapshots[0], snapshots[-1]), (snapshots[-1], snapshots[0]), (snapshot, snapshot)):
        yield COMPARER, ["-l", left, "-r", right, "-b", "2", "-n", "1"], ""
        yield COMPARER, ["--left", left, "--right", right, "--bytes", "10", "--nodes", "0", "--debug"], ""
    interactive = ["-l", snapshots[0], "-r", snapshots[-1], "-b", "0", "-n", "0", "-i"]
    yield COMPARER, interactive, "\n2\n9\n-1\n/a\n/none\nx\n1\n\n\n\n\n\n\n\n\n\n"
    yield COMPARER, interactive, "\n"
    for arguments in ([], ["-h"], ["-l", snapshot], ["-l", snapshot, "-r", "none", "-b", "1", "-n", "1"],
                      ["-l", snapshot, "-r", snapshot, "-b", "x", "-n", "1"], ["-l", snapshot, "-r"],
                      ["-l", "snapshot.cut", "-r", snapshot, "-b", "1", "-n", "1"]):
        yield COMPARER, arguments, ""

    for path in (snapshots[0], snapshots[-1]):
        for top, depth in (("/", "0"), ("/", "1"), ("/a", "0"), ("/a", "2"), ("/a/empty", "0"), ("/", "-1")):
            yield SUMMARY, [path, top, depth], ""
    for arguments in ([], [snapshot], [snapshot, "/", "x"], [snapshot, "/none", "1"], ["none", "/", "1"],
                      ["snapshot.cut", "/", "1"], [snapshot, "/", "1", "2"]):
        yield SUMMARY, arguments, ""


def run(command, executable, directory, environment, typed):
    """Runs a tool in a copy of the directory. Returns what it has printed, its exit code, and the files that are new."""
    with tempfile.TemporaryDirectory(prefix="zk-offline-") as copy:
        work = os.path.join(copy, "files")
        shutil.copytree(directory, work)
        ended = subprocess.run(command, executable=executable, cwd=work, env=environment, input=typed.encode(),
                               capture_output=True, timeout=TOOL_SECONDS_MAX, check=False)
        written = {}
        for path in glob.glob(os.path.join(work, "**"), recursive=True):
            name = os.path.relpath(path, work)
            if os.path.isfile(path) and not os.path.exists(os.path.join(directory, name)):
                with open(path, "rb") as f:
                    written[name] = f.read()
        output, errors = (text.replace(copy.encode(), b"DIR") for text in (ended.stdout, ended.stderr))
    for pattern, word in CHANGING:
        output = pattern.sub(word, output)
    return output, errors, ended.returncode, written


def first_difference(ours, expected):
    """The first line that differs."""
    ours, expected = ours.split(b"\n"), expected.split(b"\n")
    for number in range(max(len(ours), len(expected))):
        pair = [lines[number][:300] if number < len(lines) else None for lines in (ours, expected)]
        if pair[0] != pair[1]:
            return "line %d is %r, expected %r" % (number + 1, *pair)
    return "nothing"


def compare(zkd, directory, zone, tool, arguments, typed):
    """What differs, in words; empty if nothing does."""
    environment = {"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8", "TZ": zone, "HOME": "/nonexistent"}
    java = ["java", "-XX:+UseSerialGC", *servers.QUICK_START, "-Dorg.slf4j.simpleLogger.defaultLogLevel=off",
            "--enable-native-access=ALL-UNNAMED", "-cp", servers.Apache39.class_path(), CLASSES[tool]]
    ours = run([tool, *arguments], zkd, directory, environment, typed)
    apaches = run([*java, *arguments], "java", directory, environment, typed)
    differences = []
    if ours[0] != apaches[0]:
        differences.append("standard output: " + first_difference(ours[0], apaches[0]))
    if STACK_TRACE.search(apaches[1]):
        if not ours[1].startswith(b"zkd: ") or ours[1].count(b"\n") != 1:
            differences.append("expected one clear line on standard error, got %r; Apache: %r" % (ours[1], apaches[1][:200]))
    elif ours[1] != apaches[1]:
        differences.append("standard error: " + first_difference(ours[1], apaches[1]))
    if ours[2] != apaches[2]:
        differences.append("exit code %d, expected %d" % (ours[2], apaches[2]))
    if ours[3] != apaches[3]:
        differences.append("files written: %s, expected %s" % (
            *({name: (len(data), hash(data)) for name, data in side[3].items()} for side in (ours, apaches)),))
    return differences


def main():
    args = argument_parser(__doc__, with_verbose=True).parse_args()
    zkd = os.path.abspath(args.zkd)
    with tempfile.TemporaryDirectory(prefix="zk-offline-") as directory:
        for name, kind, settings in (
                ("zkd", lambda **kwargs: servers.Zkd(zkd, **kwargs), {"snapCount": "150"}),
                ("zkd-gz", lambda **kwargs: servers.Zkd(zkd, **kwargs), {"snapshot.compression.method": "gz", "snapCount": "40"}),
                ("apache", servers.Apache39, {"snapCount": "40"}),
                ("apache-snappy", servers.Apache39, {"snapshot.compression.method": "snappy", "snapCount": "90"})):
            write_database(kind, directory, name, settings)
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            zones = ("UTC", "Europe/Berlin", "America/New_York")
            tasks = [(tool, arguments, pool.submit(compare, zkd, directory, zones[number % len(zones)], tool, arguments, typed))
                     for number, (tool, arguments, typed) in enumerate(list(commands(directory)))]
            failed = 0
            for tool, arguments, task in tasks:
                differences = task.result()
                failed += bool(differences)
                if differences or args.verbose:
                    print("%s %s: %s" % (tool, " ".join(arguments), "; ".join(differences) or "the same"), flush=True)
    print("%d commands of Apache's offline tools: %d differ" % (len(tasks), failed))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
