"""Does pip install the wheel, and do the examples for pytest and JUnit pass with the zkd that it contains?

    tests/system/run deployment/wheel.py --zkd target/static/zkd

Installs the wheel into a new virtual environment, and runs copies of examples/pytest and examples/junit. Their servers must
leave nothing behind, and a server that does not start must fail the tests. Takes about 20 seconds.
"""
import base64
import csv
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from support.comparisons import assert_equal
from support.program import argument_parser
from support.releases import MACHINES, ROOT, Release, elf_machine

COMMAND_SECONDS = 300
QUICK_JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData"


def run(*command, cwd, status=0, **variables):
    done = subprocess.run(command, cwd=cwd, env={**os.environ, **variables}, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=COMMAND_SECONDS, check=False)
    assert done.returncode == status, "%s: expected exit status %d, got %d:\n%s" % (command, status, done.returncode, done.stdout)
    return done.stdout


def check_record(wheel):
    """pip does not check the hashes, but other installers do."""
    with zipfile.ZipFile(wheel) as files:
        record = next(name for name in files.namelist() if name.endswith(".dist-info/RECORD"))
        expected = [[record, "", ""]]
        for name in set(files.namelist()) - {record}:
            content = files.read(name)
            digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
            expected.append([name, "sha256=" + digest, str(len(content))])
        assert_equal("RECORD", sorted(csv.reader(files.read(record).decode().splitlines())), sorted(expected))


def install(zkd, work):
    """Returns the bin directory of the environment, in which pip, pytest and kazoo are this machine's."""
    wheel = Release([zkd], work / "dist", "--only=wheel").file("*.whl")
    check_record(wheel)
    run(sys.executable, "-m", "venv", "--system-site-packages", "--without-pip", "venv", cwd=work)
    programs = work / "venv" / "bin"
    for machine, (name, _) in MACHINES.items():
        # The variable makes Python take itself for one on that architecture.
        said = run(programs / "python", "-m", "pip", "install", "--no-index", "--disable-pip-version-check", wheel, cwd=work,
                   status=0 if machine == elf_machine(zkd) else 1, _PYTHON_HOST_PLATFORM="linux-" + name)
        assert "Successfully installed zkd-" in said or "not a supported wheel on this platform" in said, said
    version = run(programs / "zkd", "--version", cwd=work)
    assert_equal("the version of the binary in %s" % wheel.name, version.split()[1], wheel.name.split("-")[1])
    return programs


def expect_no_leftovers(title, scratch):
    assert_equal("directories that the servers of %s have left" % title, list(scratch.glob("zkd-*")), [])


def check_pytest(programs, work, scratch):
    """The environment is not activated, so the fixture must find zkd by itself."""
    example = shutil.copytree(ROOT / "examples" / "pytest", work / "pytest")
    pytest = (programs / "python", "-m", "pytest", "--quiet")
    said = run(*pytest, cwd=example, TMPDIR=str(scratch))
    assert "3 passed" in said, said
    expect_no_leftovers("pytest", scratch)
    said = run(*pytest, "--exitfirst", cwd=example, status=1, ZKD_SETTINGS="syncLimit=soon")
    assert "zkd exited with status 2" in said and "syncLimit" in said, "expected the server's complaint in:\n%s" % said


def check_junit(programs, work, scratch):
    example = shutil.copytree(ROOT / "examples" / "junit", work / "junit", ignore=shutil.ignore_patterns("target"))
    said = run("mvn", "--offline", "--batch-mode", "test", cwd=example, TMPDIR=str(scratch), JAVA_TOOL_OPTIONS=QUICK_JVM,
               PATH="%s:%s" % (programs, os.environ["PATH"]))
    assert "Tests run: 3, Failures: 0, Errors: 0, Skipped: 0" in said, said
    expect_no_leftovers("JUnit", scratch)


def main():
    zkd = os.path.abspath(argument_parser(__doc__).parse_args().zkd)
    with tempfile.TemporaryDirectory(prefix="zk-test-") as directory:
        work = Path(directory)
        scratch = work / "scratch"
        scratch.mkdir()
        programs = install(zkd, work)
        check_pytest(programs, work, scratch)
        check_junit(programs, work, scratch)
    print("pip installs the wheel, and the examples for pytest and JUnit pass with it")


if __name__ == "__main__":
    main()
