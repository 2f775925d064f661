"""Types the manual's examples into a shell, and checks their exit statuses and their output."""
import os
import shlex
import signal
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field

from support.timing import expect_in_time
from support.waiting import wait_until
from tools.manual.hosts import COMMAND_SECONDS, Host
from tools.manual.pages import Example

# One line, which goes before an example. It records each command that fails, and at the end the variables for the next example.
PROLOGUE = ("set -aE -o pipefail; trap : INT; trap 'echo $((LINENO - 1)) $? >>/run/failures' ERR; "
            "trap 'env -0 >/run/variables' EXIT\n")


@dataclass
class Record:
    """What has been run, by all readers, and what was wrong."""

    examples: dict[str, Example]
    is_verbose: bool
    ran: set[str] = field(default_factory=set)
    complaints: list[str] = field(default_factory=list)


class Reader:
    """Somebody at a shell on one host. Variables stay from one example to the next."""

    def __init__(self, record: Record, host: Host) -> None:
        self.record, self.host = record, host
        self.variables: list[str] = []

    def sh(self, commands: str) -> str:
        """Does what the manual asks for in words, or what prepares an example."""
        return self.host.sh("exec env %s bash -ec %s" % (shlex.join(self.variables), shlex.quote(commands)))

    def run(self, name: str, typed: str = "", until: Callable[[str], object] | None = None) -> str:
        """Runs an example, and returns its output. With `typed`, it has a terminal on which that answers its questions.

        If its last command runs until Ctrl-C, that is pressed when `until`, which gets the output so far, returns something true.
        """
        assert name in self.record.examples, "the manual has no example %r" % name
        example = self.record.examples[name]
        self.record.ran.add(name)
        script, output_file, failures_file = (self.host.file("/run/" + file) for file in ("example", "output", "failures"))
        script.write_text(PROLOGUE + example.commands)
        failures_file.write_text("")
        shell = ["script", "--quiet", "--return", "--command", "bash /run/example", "/dev/null"] if typed else ["bash", "/run/example"]
        # Not a pipe, because a server in the background would keep that open.
        output_file.unlink(missing_ok=True)
        with output_file.open("a") as file:
            process = self.host.start("env", *self.variables, *shell, stdin=subprocess.PIPE, stdout=file)
        if until:
            wait_until(lambda: process.poll() is not None or until(output_file.read_text()),
                       lambda: "%s does not get far enough:\n%s" % (example.place, output_file.read_text()))
            assert process.poll() is None, "%s should run until Ctrl-C:\n%s" % (example.place, output_file.read_text())
            os.killpg(process.pid, signal.SIGINT)
        process.communicate(typed, timeout=COMMAND_SECONDS)

        output = output_file.read_text()
        report = "%s, on %s:\n%s---- prints ----\n%s" % (example.place, self.host.name, example.commands, output)
        if self.record.is_verbose:
            print(report, flush=True)
        failures = {int(line): int(status) for line, status in map(str.split, failures_file.read_text().splitlines())}
        last_line, stated = len(example.commands.splitlines()), example.stated_statuses()
        if process.returncode != 0 and not failures:
            failures[last_line] = process.returncode
        if until and failures.get(last_line) == 128 + signal.SIGINT:
            del failures[last_line]
        missing = example.lines_missing_from(output)
        if (missing or failures != stated) and "has a slow disk" in output:
            expect_in_time(False, "a flush to memory should be fast, but see " + report)
        else:
            assert failures == stated, "expected the {line: exit status} %s, got %s from %s" % (stated, failures, report)
            if missing:
                self.record.complaints.append("the manual shows the lines %s, which are not in the output of %s" % (missing, report))
        self.variables = [entry for entry in self.host.file("/run/variables").read_text().split("\0") if entry]
        return output
