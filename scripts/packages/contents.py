"""The files that the tarball, the Debian package and the RPM share."""
import gzip
import re
import shutil
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from .documents import documents
from .machines import Machine
from .project import ROOT, SCRIPTS, output

UNITS = ("zkd.service", "zkd-backup.service")
# Where shells look for them, below share/.
COMPLETIONS = {"zkd.bash": "bash-completion/completions/zkd", "_zkd": "zsh/site-functions/_zkd",
               "zkd.fish": "fish/vendor_completions.d/zkd.fish"}


def install(source: Path | str | bytes, file: Path, mode: int = 0o644) -> None:
    """Copies a file, or writes a text or bytes."""
    file.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(source, Path):
        shutil.copyfile(source, file)
    else:
        file.write_bytes(source.encode() if isinstance(source, str) else source)
    file.chmod(mode)


def link(target: str, file: Path) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.symlink_to(target)


def compress(file: Path, target: Path) -> None:
    """Replaces a file by a compressed one."""
    install(gzip.compress(file.read_bytes(), mtime=0), target)
    file.unlink()


def unit_text(name: str, prefix: str) -> str:
    """A systemd unit for an installation below `prefix`, without the first comment, which says how to install the file."""
    unit = (ROOT / "conf" / name).read_text()
    unit = unit[unit.index("[Unit]"):]
    return unit.replace("/usr/local/bin/", f"{prefix}/bin/").replace("/usr/share/doc/", f"{prefix}/share/doc/")


@dataclass
class Contents:
    """What goes into the packages for one architecture. `work` is an empty directory."""

    binary: Path
    machine: Machine
    work: Path

    @cached_property
    def licences(self) -> str:
        return output(ROOT / "scripts/sbom", "--licences", "--machine", self.machine.name)

    @cached_property
    def manual(self) -> Path:
        output(*self.machine.emulator, self.binary, "manual", self.work / "manual")
        return self.work / "manual"

    def install_prefix(self, root: Path, prefix: str) -> None:
        """Writes into `root` what will be installed below `prefix`."""
        install(self.binary, root / "bin/zkd", 0o755)
        for name in UNITS:
            install(unit_text(name, prefix), root / "lib/systemd/system" / name)
        share = root / "share"
        for page in sorted((self.manual / "man").iterdir()):
            install(page, share / "man/man1" / page.name)
        for completion, name in COMPLETIONS.items():
            install(self.manual / "completions" / completion, share / name)
        for place, content in documents().items():
            install(content, share / "doc/zkd" / place)
        # The units of 0.5.0 and earlier name these paths, and operators keep copies of units.
        for name in ("backup.md", "migration.md"):
            install(f"This page has moved to [operator-guide/{name}](operator-guide/{name}).\n", share / "doc/zkd" / name)
        install(ROOT / "LICENSE", share / "doc/zkd/LICENSE")
        install(self.licences, share / "doc/zkd/THIRD-PARTY-LICENCES")
        # Not among the documents, which minimal systems do not install.
        sample = (ROOT / "conf/zoo_sample.cfg").read_text()
        install(re.sub(r"(?m)^dataDir=.*", "dataDir=/var/lib/zookeeper", sample), share / "zkd/zoo_default.cfg")
        install(ROOT / "deploy/setup/functions.sh", share / "zkd/functions.sh")
        install(ROOT / "deploy/setup/set-up-host", share / "zkd/set-up-host", 0o755)

    def install_system(self, root: Path) -> None:
        """Writes into `root` what a package manager will install below /."""
        self.install_prefix(root / "usr", "/usr")
        # Apache's own packages have these names in /usr/bin.
        for name in SCRIPTS:
            link("../../../bin/zkd", root / "usr/share/zkd/bin" / name)
        for page in sorted((root / "usr/share/man/man1").iterdir()):
            compress(page, page.with_name(f"{page.name}.gz"))
        install(ROOT / "conf/zkd-backup.env", root / "etc/default/zkd-backup", 0o600)


def fill(template: Path, **values: str) -> str:
    """The text of a file, with each @NAME@ replaced."""
    return re.sub(r"@([A-Z]+)@", lambda name: values[name[1]], template.read_text())
