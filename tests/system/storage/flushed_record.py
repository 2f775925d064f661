"""Does flushedZxid survive a power cut? Without it, a block that the disk has lost passes for an interrupted write.

And does a server stop if its disk fails while it writes such a record or flushes a directory, but not for other errors? Needs root.
"""
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from support import program
from support.client import Client, Refused
from support.power_cuts import VolatileVolume
from support.servers import Zkd
from support.waiting import wait_until

VOLUME_MIB = 64
# The server flushes the file within about a second, or later on a busy machine. Linux alone would take half a minute.
PAUSES_SECONDS = (2, 5, 12)
# The call that fails, and its file. The log is elsewhere, so its own flushes succeed.
FAULTS = (("fsync", "data/version-2"), ("write", "data/version-2/committedZxid"), ("fsync", "logs/version-2/flushedZxid"),
          ("fsync", "data/version-2/lastLoggedZxid.tmp"))
# A server looks for a failed disk once a second.
SURVIVAL_SECONDS = 2.5


def is_recorded_after(pause: float, binary: str) -> bool:
    with VolatileVolume(VOLUME_MIB) as volume:
        with Zkd(binary, data_dir=str(volume.path / "data"), extra={"preAllocSize": "64"}) as server:
            with Client(server.port) as client:
                for number in range(20):
                    client.create(f"/{number}")
                last = client.zxid
            time.sleep(pause)
            server.kill()
        volume.cut_power()
        return (volume.path / "data" / "version-2" / "flushedZxid").read_text().startswith(f"0x{last:016x} ")


def status_after(binary: str, call: str, file: str, error: str) -> int:
    """The exit status of a server in which this call fails. It is told to stop if it survives that."""
    work = Path(tempfile.mkdtemp(prefix="zk-test-")).resolve()
    with Zkd(binary, work=str(work), extra={"dataLogDir": str(work / "logs"), "preAllocSize": "64", "snapCount": "10"}) as server:
        with Client(server.port) as client:
            client.create("/a")
        trace = work / "trace"
        trace.touch()
        tracer = subprocess.Popen(["strace", "-qq", "-f", "-o", trace, "-p", str(server.pid), "-P", work / file,
                                   "-e", f"trace={call}", "-e", f"inject={call}:error={error}"])

        def has_failed() -> bool:
            with contextlib.suppress(OSError, EOFError, Refused), Client(server.port) as client:
                client.create("/" + os.urandom(8).hex())
            return "(INJECTED)" in trace.read_text()

        try:
            wait_until(has_failed, f"the server never calls {call} for {file}")
            with contextlib.suppress(subprocess.TimeoutExpired):
                server.process.wait(60 if error == "EIO" else SURVIVAL_SECONDS)
            has_stopped = server.process.poll() is not None
            assert has_stopped == (error == "EIO") == ("dataLogDir has failed" in server.log_text()), f"{error} of {call} for {file}"
            return int(server.stop())
        finally:
            tracer.terminate()
            tracer.wait()


def main() -> int:
    binary = program.argument_parser(__doc__).parse_args().zkd
    assert any(is_recorded_after(pause, binary) for pause in PAUSES_SECONDS), "flushedZxid lacks the last write after a power cut"
    print("flushedZxid has the last write after a power cut")
    assert [status_after(binary, *fault, "EIO") for fault in FAULTS] == [1] * len(FAULTS)
    assert [status_after(binary, *FAULTS[0], "EINVAL"), *(status_after(binary, *fault, "ENOSPC") for fault in FAULTS[:2])] == [0] * 3
    print("an I/O error in a record or directory stops the server; a full disk or a flush that is not supported does not")
    return 0


if __name__ == "__main__":
    sys.exit(main())
