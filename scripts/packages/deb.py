"""The package for Debian and Ubuntu."""
import hashlib
from pathlib import Path

from .contents import Contents, compress, fill, install
from .project import ROOT, VERSION, output

SOURCES = ROOT / "deploy/debian"
COPYRIGHT = """zkd is licensed under the Apache License, Version 2.0: /usr/share/common-licenses/Apache-2.0
THIRD-PARTY-LICENCES has the licences of the libraries that are part of it.
"""


def build(contents: Contents, directory: Path) -> None:
    root, machine = contents.work / "debian", contents.machine.debian
    contents.install_system(root)
    follow_debian_layout(root)

    files = [file for file in sorted(root.rglob("*")) if file.is_file() and not file.is_symlink()]
    size = sum(file.stat().st_size for file in files) // 1024
    install(fill(SOURCES / "control", VERSION=VERSION, ARCHITECTURE=machine, SIZE=str(size)), root / "DEBIAN/control")
    for name in ("conffiles", "triggers"):
        install(SOURCES / name, root / "DEBIAN" / name)
    for name in ("postinst", "prerm", "postrm"):
        install(SOURCES / name, root / "DEBIAN" / name, 0o755)
    sums = [f"{hashlib.md5(file.read_bytes()).hexdigest()}  {file.relative_to(root)}\n" for file in files
            if not file.is_relative_to(root / "etc")]
    install("".join(sums), root / "DEBIAN/md5sums")
    for path in (root, *(path for path in root.rglob("*") if path.is_dir() and not path.is_symlink())):
        path.chmod(0o755)
    output("dpkg-deb", "--root-owner-group", "-Zxz", "--build", root, directory / f"zkd_{VERSION}_{machine}.deb")


def follow_debian_layout(root: Path) -> None:
    # Earlier releases have the units in /lib, and dpkg can lose a file that moves from there to /usr/lib.
    (root / "usr/lib").rename(root / "lib")
    (root / "usr/share/zsh/site-functions").rename(root / "usr/share/zsh/vendor-completions")
    documents = root / "usr/share/doc/zkd"
    # The manual links to CHANGELOG.md, so that stays.
    install(documents / "CHANGELOG.md", documents / "changelog")
    compress(documents / "changelog", documents / "changelog.gz")
    (documents / "LICENSE").unlink()
    install(COPYRIGHT, documents / "copyright")
    # postinst does this, and also cares for Debian's package zookeeper.
    (root / "usr/share/zkd/set-up-host").unlink()
