"""Reads the txn logs of ZooKeeper servers."""
import glob
import os
import struct
import zlib

FILE_HEADER = struct.Struct(">4siq")        # magic, version, database id
RECORD_HEADER = struct.Struct(">qi")        # Adler-32, length
TXN_HEADER = struct.Struct(">qiqqi")        # session, cxid, zxid, time, type
END_OF_RECORD = 0x42
MULTI, ERROR = 14, -1


def records(path):
    """(zxid, bytes) of each record of one file, up to the padding or a record that was not written whole."""
    with open(path, "rb") as f:
        data = f.read()
    if len(data) < FILE_HEADER.size:
        return
    assert FILE_HEADER.unpack_from(data)[0] == b"ZKLG", "%s is not a txn log: it begins with %r" % (path, data[:4])
    at = FILE_HEADER.size
    while at + RECORD_HEADER.size < len(data):
        checksum, length = RECORD_HEADER.unpack_from(data, at)
        at += RECORD_HEADER.size
        record = data[at:at + length]
        is_whole = 0 < length < len(data) - at and data[at + length] == END_OF_RECORD and zlib.adler32(record) == checksum
        if not is_whole:
            return
        at += length + 1
        yield TXN_HEADER.unpack_from(record)[2], record


def records_by_zxid(data_dir):
    """All records of a server: {zxid: set of bytes}. A set has several elements if the server logged one zxid differently."""
    found = {}
    for path in sorted(glob.glob(os.path.join(data_dir, "version-2", "log.*"))):
        for zxid, record in records(path):
            found.setdefault(zxid, set()).add(record)
    return found


def has_logged(member, part):
    """Whether the log of this server has a txn with these bytes in it."""
    return any(part in record for found in records_by_zxid(member.server.data_dir).values() for record in found)


def failed_multi(record):
    """What identifies a failed multi: its header, its parts from the first error on, and the digest. None for other txns.

    The parts before the first error are left out, because Apache logs them without their types once it has applied the txn.
    """
    if TXN_HEADER.unpack_from(record)[4] != MULTI:
        return None
    at = TXN_HEADER.size
    count, = struct.unpack_from(">i", record, at)
    at += 4
    parts = []
    for _ in range(count):
        kind, length = struct.unpack_from(">ii", record, at)
        parts.append((kind, record[at + 8:at + 8 + length]))
        at += 8 + length
    if not any(kind == ERROR for kind, _ in parts):
        return None
    first = next(index for index, (kind, body) in enumerate(parts) if kind == ERROR and body != bytes(4) and len(body) == 4)
    return record[:TXN_HEADER.size], count, first, parts[first:], record[at:]
