"""Finds out the circumstances of a run: the command, the commit, the machine and Java."""

import argparse
import datetime
import os
import platform
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
SOURCES = ("src", "Cargo.toml", "Cargo.lock")
# Cargo puts a binary into a directory with the name of its profile.
PROFILES = ("release", "release-lto")
# Options that name files, directories or ports. They do not change the results, so tables do not show them.
PLACES = ("--zkd", "--baseline", "--bench", "--dir", "--raw", "--results", "--out", "--short", "--ports")


def of_run(options: argparse.Namespace) -> dict[str, Any]:
    java = ""
    if options.apache:
        java = subprocess.run(["java", "-version"], capture_output=True, text=True, check=False, timeout=60).stderr
    return {
        "command": command(sys.argv[1:]),
        "commit": commit(),
        "profile": next((name for name in PROFILES if name == Path(options.zkd).parent.name), None),
        "day": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "rounds": options.rounds,
        "seconds": options.seconds,
        "machine": machine(),
        "java": java.splitlines()[0] if java else "no Java",
        "java_options": shlex.join(options.java_options),
        "apache": options.apache,
        "descriptors": options.descriptors,
    }


def command(arguments: list[str]) -> str:
    """The command line without the options in PLACES."""
    shown, words = ["scripts/bench"], iter(arguments)
    for word in words:
        name, separate, _value = word.partition("=")
        if name not in PLACES:
            shown.append(word)
        elif not separate:
            next(words, None)
    return shlex.join(shown)


def git(*words: str) -> str:
    """Empty outside a git checkout."""
    try:
        return subprocess.run(["git", "-C", ROOT, *words], capture_output=True, text=True, check=True, timeout=60).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return ""


def commit() -> str:
    """Of the checkout. A binary does not know its commit; see `source_newer_than`."""
    is_changed = git("status", "--porcelain", "--", *SOURCES, "scripts/lib/benchmark")
    return (git("rev-parse", "--short=7", "HEAD") or "unknown") + (" with uncommitted changes" if is_changed else "")


def source_newer_than(binary: str) -> str | None:
    """A source file that has changed since the binary was built."""
    built = Path(binary).stat().st_mtime
    names = git("ls-files", "--", *SOURCES).splitlines()
    return next((name for name in names if (ROOT / name).exists() and (ROOT / name).stat().st_mtime > built), None)


def machine() -> str:
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    cpu = next((line.split(":")[1].strip() for line in lines if line.startswith("model name")), platform.machine())
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / (1 << 30)
    return f"{cpu}, {len(os.sched_getaffinity(0))} cores, {memory:.0f} GiB, Linux {platform.release().split('-')[0]}"
