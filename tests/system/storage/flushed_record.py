"""Does flushedZxid survive a power cut? Without it, a block that the disk has lost passes for an interrupted write. Needs root."""
import sys
import time

from support import program
from support.client import Client
from support.power_cuts import VolatileVolume
from support.servers import Zkd

VOLUME_MIB = 64
# The server flushes the file within about a second, or later on a busy machine. Linux alone would take half a minute.
PAUSES_SECONDS = (2, 5, 12)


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


def main() -> int:
    binary = program.argument_parser(__doc__).parse_args().zkd
    assert any(is_recorded_after(pause, binary) for pause in PAUSES_SECONDS), "flushedZxid lacks the last write after a power cut"
    print("flushedZxid has the last write after a power cut")
    return 0


if __name__ == "__main__":
    sys.exit(main())
