"""Writes a data directory that looks years old (docs/internals/protocol/storage.md 3, docs/reference/files.md)."""

import struct
import zlib
from dataclasses import dataclass
from pathlib import Path

from support.request_bodies import zkwire

INT_MAX = 2**31 - 1
# A leader steps down instead of proposing the counter after this one.
LAST_COUNTER = 0xFFFF_FFFE
# A server remembers this many epochs, and then drops the oldest.
REMEMBERED_EPOCHS = 500
OPEN_ACL_KEY = -1


@dataclass(frozen=True)
class Znode:
    """A znode with its stored counters. `creates` is the stored cversion: the number of children that were ever created."""

    path: str
    version: int = 0
    aversion: int = 0
    creates: int = 0
    owner: int = 0


def write_snapshot(data_dir: str, zxid: int, znodes: list[Znode], session_timeout_ms: int = 0) -> None:
    """Parents must come before their children. The owners of ephemeral znodes get sessions with this timeout."""
    owners = [znode.owner for znode in znodes if znode.owner]
    body = b"ZKSN" + struct.pack(">iqi", 2, -1, len(owners))
    body += b"".join(struct.pack(">qi", owner, session_timeout_ms) for owner in owners) + zkwire.i32(0)
    for znode in [*map(Znode, ("", "/zookeeper", "/zookeeper/quota")), *znodes]:
        changed = zxid if znode in znodes else 0
        body += zkwire.ustr(znode.path) + zkwire.buf(b"") + zkwire.i64(OPEN_ACL_KEY)
        body += struct.pack(">qqqqiiiqq", changed, changed, 0, 0, znode.version, znode.creates, znode.aversion, znode.owner, changed)
    body += zkwire.ustr("/")
    # The sections with the digest and the last zxid follow the tree. A digest at zxid 0 is not compared.
    for section in (b"", struct.pack(">qiq", 0, 2, 0), zkwire.i64(zxid)):
        body += section
        body += zkwire.i64(zlib.adler32(body)) + zkwire.ustr("/")
    directory = Path(data_dir, "version-2")
    directory.mkdir(parents=True)
    (directory / f"snapshot.{zxid:x}").write_bytes(body)


def write_epochs(data_dir: str, epoch: int) -> None:
    """Makes it the directory of a member that has seen as many epochs as it can remember, each with all its zxids used."""
    directory = Path(data_dir, "version-2")
    for name in ("acceptedEpoch", "currentEpoch"):
        (directory / name).write_text(str(epoch))
    earlier = range(epoch - REMEMBERED_EPOCHS + 1, epoch + 1)
    lines = (f"epoch {one} after {(one - 1) << 32 | LAST_COUNTER:x} mark {one:x}\n" for one in earlier)
    (directory / "ensembleRecord").write_text("".join(lines))
