"""Does the check of each promise catch a bug that is planted in a real binary?

    scripts/check-guarantees --planted-bugs              all bugs in planted_bugs.toml
    scripts/check-guarantees --planted-bugs watch        those with one of these words in their names or promises
    scripts/check-guarantees --planted-bugs --check      only checks that the edits apply and the lists agree; needs no Rust

All bugs are planted in one copy of the source, each behind a switch, and the copy is built without optimisation. The environment
variable ZKD_PLANTED_BUG turns one bug on. That binary must pass without a bug, and with each bug it must violate the promise that
the file names.
"""
import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from guarantees.check_parts import checker
from support.planting import VARIABLE, Bug, Edits

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
SOURCES = ["Cargo.toml", "Cargo.lock", "build.rs", "src", "conf"]
LAYERS = ("core", "io", "client", "server", "tools")
# A bug must break a promise, and not only an assertion that a release lacks.
PROFILE = """
[profile.dev.package.%s]
debug-assertions = false
incremental = false
"""
# Whether a fault exposes a bug depends on timing. So a bug with faults of its own gets several short runs.
RUN_MINUTES, RUNS_MAX = 0.3, 8
# Many bugs stop the ensemble for good. A timeout never counts as a catch, so a short one can only cost another run.
WAIT_SECONDS = 30
# A bug without faults of its own gets full runs. One of them can end in a timeout before the bug shows.
FULL_RUNS_MAX = 2
# A run mostly waits for elections and timeouts.
BUGS_AT_ONCE = 2


def workspace_with(bugs: list[Bug]) -> Edits:
    edits = Edits()
    edits.plant(bugs, crates=["core", "io", "server"])
    # With their own names, the copies would overwrite the artifacts of the real packages in the shared target directory.
    edits.replace("Cargo.toml", 'name = "zkd"', 'name = "zkd-switched"')
    edits.replace("Cargo.toml", 'default-run = "zkd"\n', "")
    edits.files["Cargo.toml"] = re.sub(r"(?m)^(default-)?members = .*\n", "", edits.text("Cargo.toml")) + PROFILE % "zkd-switched"
    for layer in LAYERS:
        manifest = f"src/{layer}/Cargo.toml"
        edits.replace(manifest, f'name = "zkd-{layer}"', f'name = "zkd-{layer}-switched"')
        edits.replace(manifest, "[lib]", f'[lib]\nname = "zkd_{layer}"')
        edits.replace("Cargo.toml", f"zkd-{layer} = {{ path", f'zkd-{layer} = {{ package = "zkd-{layer}-switched", path')
        edits.files["Cargo.toml"] += PROFILE % f"zkd-{layer}-switched"
    return edits


def build(edits: Edits) -> Path:
    """Builds a copy of the source with these edits. The dependencies are shared with `cargo build`."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
    copy = target / "planted-guarantees"
    edits.write_copy(copy, SOURCES)
    subprocess.run(["cargo", "build", "--quiet", "--bin", "zkd-switched", "--target-dir", target], cwd=copy, check=True)
    return Path(shutil.move(target / "debug" / "zkd-switched", copy / "zkd"))


# The replay for persistent watches has limits that a client cannot see. The checked runs stay within them.
NOT_PROMISED = {"watch-catch-up"}


def check_lists(bugs: list[Bug]) -> None:
    """The page, the checker and the bugs must have the same promises, and the checker must not pass an empty history."""
    checked = set(checker.promises())
    documented = set(re.findall(r"(?m)^\| `([a-z-]+)` \|", (ROOT / "docs/application-guide/guarantees.md").read_text()))
    for place, names in ("docs/application-guide/guarantees.md", documented ^ NOT_PROMISED), ("planted_bugs.toml", {bug["breaks"] for bug in bugs}):
        if names != checked:
            sys.exit(f"only one of {place} and the checker has the promises {', '.join(sorted(names ^ checked))}")
    done = subprocess.run([sys.executable, HERE / "check.py", "--history", os.devnull], capture_output=True, text=True, check=False)
    if done.returncode != 1 or done.stdout.count("NOT CHECKED") != len(checked):
        sys.exit(f"expected that an empty history checks no promise and fails, got:\n{done.stdout}{done.stderr}")


def run_check(binary: Path, bug_name: str, *options: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, VARIABLE: bug_name}
    if bug_name:
        environment["ZKD_TEST_WAIT_SECONDS"] = str(WAIT_SECONDS)
    return subprocess.run([sys.executable, HERE / "check.py", "--zkd", binary, *options], env=environment,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def hunt(binary: Path, bug: Bug, is_over: threading.Event) -> bool:
    """Prints the bug's row of the table, and returns whether it has violated its promise."""
    began, runs, violated, output = time.monotonic(), 0, [], ""
    options, runs_max = [], FULL_RUNS_MAX
    if "faults" in bug:
        options = [f"--minutes={RUN_MINUTES}", "--timing=short", *(f"--only={text}" for text in bug["faults"])]
        runs_max = RUNS_MAX
    while bug["breaks"] not in violated and runs < runs_max:
        runs += 1
        with tempfile.TemporaryDirectory() as kept:
            output = run_check(binary, bug["name"], f"--keep={kept}", *options).stdout
        violated = re.findall(r"(?m)^VIOLATED +(\S+)", output)
        if is_over.is_set():
            return False
    is_caught = bug["breaks"] in violated
    others = ", ".join(name for name in violated if name != bug["breaks"]) or "-"
    print(f"| {bug['name']} | {bug['breaks'] if is_caught else 'NOT CAUGHT'} | {others} | {runs} | {time.monotonic() - began:.0f} |", flush=True)
    if not is_caught:
        print(output, file=sys.stderr, flush=True)
    return is_caught


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="only check that the edits apply, and that each promise has a bug")
    parser.add_argument("--built", type=Path, metavar="PATH", help="use this binary of an earlier run: target/planted-guarantees/zkd")
    parser.add_argument("--zkd", metavar="PATH", help="ignored; scripts/test-peers passes it to every program")
    parser.add_argument("words", nargs="*", metavar="WORD", help="only bugs with one of these words in their names or promises")
    args = parser.parse_args()
    bugs = tomllib.loads((HERE / "planted_bugs.toml").read_text())["bug"]
    chosen = [bug for bug in bugs if not args.words or any(word in f"{bug['name']} {bug['breaks']}" for word in args.words)]
    if not chosen:
        parser.error(f"no bug has such a name; the bugs are: {'; '.join(bug['name'] for bug in bugs)}")
    edits = workspace_with(bugs)
    check_lists(bugs)
    if args.check:
        print(f"the edits of {len(bugs)} planted bugs apply, and each promise has one")
        return 0
    binary = args.built or build(edits)
    if not args.words and (clean := run_check(binary, "", "--minutes=1")).returncode != 0:
        sys.exit(f"the binary fails without a bug:\n{clean.stdout}")
    print("| bug | caught by | also violates | runs | seconds |\n" + "| --- " * 5 + "|", flush=True)
    is_over = threading.Event()
    with ThreadPoolExecutor(BUGS_AT_ONCE) as pool:
        try:
            caught = sum(pool.map(lambda bug: hunt(binary, bug, is_over), chosen))
        finally:
            # Ctrl-C ends the present runs, but the threads would begin new ones.
            is_over.set()
    print(f"the checks have caught {caught} of {len(chosen)} planted bugs")
    return 0 if caught == len(chosen) else 1


if __name__ == "__main__":
    sys.exit(main())
