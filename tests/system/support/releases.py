"""Packs binaries with scripts/release."""
import os
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
# e_machine in the header of an ELF file, and the architecture's names for Linux and for Debian.
MACHINES = {62: ("x86_64", "amd64"), 183: ("aarch64", "arm64")}


def elf_machine(program):
    with open(program, "rb") as f:
        return int.from_bytes(f.read(20)[18:], "little")


def is_foreign(program):
    """Whether the program is for another architecture than this machine's."""
    return MACHINES[elf_machine(program)][0] != os.uname().machine


def emulation(program):
    """The words to put before a command that will execute this program."""
    return [str(ROOT / "scripts" / "with-qemu")] if is_foreign(program) else []


class Release:
    """The files that scripts/release writes for these binaries, after a check of their sums."""

    def __init__(self, binaries, directory, *options):
        self.directory = Path(directory)
        subprocess.run([ROOT / "scripts" / "release", *("--binary=%s" % binary for binary in binaries), "--output", directory,
                        *options], check=True, stdout=subprocess.DEVNULL)
        checked = subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=directory, check=True, stdout=subprocess.PIPE)
        assert len(checked.stdout.splitlines()) == len(os.listdir(directory)) - 1, "SHA256SUMS lacks a file: %s" % checked

    def file(self, pattern):
        found = list(self.directory.glob(pattern))
        assert len(found) == 1, "expected one file %s among %s" % (pattern, sorted(os.listdir(self.directory)))
        return found[0]
