"""The wheel, which has no Python code: pip puts the binary into the bin directory of the environment."""
import base64
import hashlib
import stat
import time
import zipfile
from pathlib import Path

from .contents import Contents
from .project import MANIFEST, ROOT, VERSION, commit_time

# The static binary needs no C library, so it suits systems with glibc and with musl. Old versions of pip know only the first name.
# The format requires that they are sorted.
PLATFORMS = ("manylinux2014", "manylinux_2_17", "musllinux_1_1")
# 1980, the earliest time in a ZIP file.
ZIP_EPOCH = 315532800
METADATA = f"""Metadata-Version: 2.1
Name: zkd
Version: {VERSION}
Summary: {MANIFEST["description"]}
License: {MANIFEST["license"]}
Description-Content-Type: text/markdown

This package installs the command `zkd`. `zkd --temporary` starts a ZooKeeper-compatible server for tests, without Java, and
prints its connection string.
"""


def build(contents: Contents, directory: Path) -> None:
    platforms = [f"{platform}_{contents.machine.name}" for platform in PLATFORMS]
    tags = "".join(f"Tag: py3-none-{platform}\n" for platform in platforms)
    program, info = f"zkd-{VERSION}.data/scripts/zkd", f"zkd-{VERSION}.dist-info"
    files = {
        program: contents.binary.read_bytes(),
        f"{info}/licenses/LICENSE": (ROOT / "LICENSE").read_bytes(),
        f"{info}/licenses/THIRD-PARTY-LICENCES": contents.licences.encode(),
        f"{info}/METADATA": METADATA.encode(),
        f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: zkd\nRoot-Is-Purelib: false\n{tags}".encode(),
    }
    record = "".join(f"{name},sha256={digest(content)},{len(content)}\n" for name, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    modified = time.gmtime(max(commit_time(), ZIP_EPOCH))[:6]
    with zipfile.ZipFile(directory / f"zkd-{VERSION}-py3-none-{'.'.join(platforms)}.whl", "w") as wheel:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name, modified)
            entry.external_attr = (stat.S_IFREG | (0o755 if name == program else 0o644)) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)


def digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
