"""Facts about the sources."""
import os
import subprocess
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CARGO_TOML = tomllib.loads((ROOT / "Cargo.toml").read_text())
# The package of the binary, with the fields that it takes from the workspace.
MANIFEST: dict[str, str] = CARGO_TOML["package"] | CARGO_TOML["workspace"]["package"]
VERSION = MANIFEST["version"]
# zkd does what these scripts of Apache ZooKeeper do, if it is called by their names.
SCRIPTS = ("zkServer.sh", "zkServer-initialize.sh", "zkCleanup.sh", "zkCli.sh", "zkTxnLogToolkit.sh", "zkSnapShotToolkit.sh",
           "zkSnapshotComparer.sh", "zkSnapshotRecursiveSummaryToolkit.sh")


def output(*command: str | Path) -> str:
    """Runs a command in the root of the sources, and returns what it prints."""
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True, text=True).stdout


def commit_time() -> int:
    """The time of all files in a package: SOURCE_DATE_EPOCH, or that of the last commit."""
    if "SOURCE_DATE_EPOCH" in os.environ:
        return int(os.environ["SOURCE_DATE_EPOCH"])
    done = subprocess.run(["git", "log", "-1", "--format=%ct"], cwd=ROOT, capture_output=True, text=True, check=False)
    return int(done.stdout or 0)
