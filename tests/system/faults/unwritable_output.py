"""Does zkd go on serving when its log lines cannot be written?

    tests/system/run faults/unwritable_output.py --zkd target/release/zkd

Standard output and standard error are first a full disk (/dev/full), then a pipe whose reader is gone. Takes
two seconds.
"""
import os
import subprocess
import sys

from support.client import Client
from support.program import argument_parser
from support.servers import Zkd

CONFIGURATION_ERROR = 2


class ZkdWithOutput(Zkd):
    """Writes its log to the file `output`."""

    def __init__(self, binary, output):
        super().__init__(binary)
        self.output = output

    def open_output(self):
        return os.fdopen(os.dup(self.output.fileno()), "wb")


def check(zkd, title, output):
    with ZkdWithOutput(zkd, output) as server:
        with Client(server.port) as client:
            client.create("/n")
            client.close_session()
        exit_code = server.stop()
        assert exit_code == 0, "%s: expected exit code 0 after SIGTERM, got %s" % (title, exit_code)
    # An error message that cannot be written must not change the exit code.
    done = subprocess.run([zkd, "--config", "/no/such/file"], stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    assert done.returncode == CONFIGURATION_ERROR, "%s: expected exit code %d without a configuration, got %s" % (
        title, CONFIGURATION_ERROR, done.returncode)


def main():
    zkd = os.path.abspath(argument_parser(__doc__).parse_args().zkd)
    with open("/dev/full", "wb") as full:
        check(zkd, "the disk is full", full)
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as broken_pipe:
        check(zkd, "the pipe has no reader", broken_pipe)
    print("zkd serves and stops as usual when its output is a full disk or a pipe without a reader")
    return 0


if __name__ == "__main__":
    sys.exit(main())
