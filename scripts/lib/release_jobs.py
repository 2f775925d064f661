"""The jobs of scripts/check-release and of the nightly workflow.

Commands are for bash, in the root of the repository. In them, {zkd} is the static binary with all optimisations, and {night}
is a number that changes each day.
"""

from dataclasses import dataclass
from enum import Enum


class Load(Enum):
    """What a job can run beside."""

    # It has no time limits, so it takes the CPU time that the others leave.
    COMPUTES = "computes"
    # It keeps all cores busy by itself, and has time limits.
    BUSY = "busy"
    # It mostly waits for servers or uses one core, so it can run beside others.
    LIGHT = "light"
    # It measures, so it runs alone.
    MEASURES = "measures"


@dataclass(frozen=True)
class Job:
    """`inputs` are Git's pathspecs for all files that the result depends on. Without `long`, both doses are the same.

    `installs` are commands that change the machine. They run before all jobs, because apt can only do one thing at a time.
    """

    name: str
    about: str
    load: Load
    inputs: tuple[str, ...]
    short: tuple[str, ...]
    long: tuple[str, ...] = ()
    installs: tuple[str, ...] = ()
    # Its result can change although no file has.
    expires_daily: bool = False


def system(program: str) -> str:
    """Runs a program of tests/system in a network namespace of its own, in which only the loopback interface works."""
    return f"""unshare --net sh -c 'ip link set lo up && exec "$@"' sh tests/system/run {program} --zkd {{zkd}}"""


def guarantees(minutes: float, ensemble: str) -> str:
    return f"scripts/check-guarantees --zkd {{zkd}} --seed {{night}} --minutes {minutes} --ensemble {ensemble}"


def apt(package: str) -> str:
    return f"command -v {package} || (apt-get update -qq && apt-get install -y -qq --no-install-recommends {package})"


CARGO = ("Cargo.toml", "Cargo.lock", ".cargo")
CORE = (*CARGO, "src/core")
# The commands of a job are a part of its hash, so it does not depend on the rest of this table.
SCRIPTS = ("scripts", ":!scripts/lib/release_jobs.py", ":!scripts/check-release", ":!scripts/README.md")
BINARY = (*CARGO, "build.rs", "conf", "src", *SCRIPTS)
WITH_TESTS = (*BINARY, "tests", "deploy", "examples", "Dockerfile", ":!tests/README.md", ":!tests/system/README.md")
# Only Cargo runs these.
SYSTEM = (*WITH_TESTS, ":!tests/process", ":!tests/repo", ":!src/core/tests")
PROMISES = (*SYSTEM, "docs/application-guide/guarantees.md")
# Packages contain the manual, and some tests run its examples.
EVERYTHING = (".",)

PEERS = "scripts/install-test-deps"
FIRST_SEED = "--from $(({night} * 100000000))"
REGIONS = "--distance 10/70/100,jitter=2,loss=0.1,mbit=100"
README_ROWS = "get,set,three-set,tls-get,large-start,leader-killed,leader-frozen"
# The README's other row slows the disk down with a preloaded library. That needs a second build, which is not static.
SLOW_DISK_ROW = "volume-2-1k"

JOBS = (
    Job(name="ci", about="what every change must pass", load=Load.BUSY, inputs=EVERYTHING,
        short=(".ci/run",)),
    Job(name="process", about="the process tests that are too slow for every change", load=Load.BUSY, inputs=WITH_TESTS,
        short=("cargo test --locked --test process -- --ignored",)),
    Job(name="peers", about="all groups of real clients and Apache servers, with the binary of the packages", load=Load.BUSY,
        inputs=EVERYTHING, installs=(PEERS,),
        short=("scripts/test-peers --zkd {zkd}",)),
    Job(name="macos", about="the build for macOS, as far as Linux can check it", load=Load.BUSY, inputs=WITH_TESTS,
        short=("scripts/check-macos",
               "scripts/check-macos fallbacks")),
    Job(name="steady", about="no election under full load", load=Load.BUSY, inputs=SYSTEM, installs=(PEERS,),
        short=(system("faults/steady_leader.py --minutes 2"),),
        long=(system("faults/steady_leader.py --minutes 30"),)),

    # The longest come first. Otherwise one might run alone at the end.
    Job(name="promise-bugs", about="whether the checks of guarantees.md catch each planted bug", load=Load.LIGHT, inputs=PROMISES,
        installs=(PEERS,),
        short=("scripts/check-guarantees --planted-bugs",)),
    Job(name="fuzz", about="random bytes for each decoder", load=Load.LIGHT, inputs=(*BINARY, "fuzz", "tests/data"),
        installs=(PEERS, "command -v cargo-fuzz || cargo install --quiet --locked --debug cargo-fuzz"),
        short=("scripts/fuzz 0.5",),
        long=("scripts/fuzz 5",)),
    Job(name="arm64", about="the build for arm64, under QEMU", load=Load.LIGHT, inputs=EVERYTHING,
        installs=(PEERS, "scripts/install-release-tools --arm64"),
        short=("ZKD_PROFILE=release scripts/test-arm64 pages packages",),
        long=("scripts/test-arm64",)),
    Job(name="guarantees", about="the promises of guarantees.md on zkd, on Apache and on both", load=Load.LIGHT, inputs=PROMISES,
        installs=(PEERS,),
        short=(guarantees(2, "zkd,zkd,zkd"),
               guarantees(1, "zkd,apache39,zkd")),
        long=(guarantees(10, "zkd,zkd,zkd"),
              guarantees(3, "zkd,apache39,zkd"),
              guarantees(3, "zkd,apache310,zkd"),
              guarantees(3, "apache39,apache39,apache39"))),
    Job(name="upgrades", about="rolling upgrades and rollbacks, from 0.6.0 and from Apache", load=Load.LIGHT, inputs=SYSTEM, installs=(PEERS,),
        short=("scripts/test-upgrades {zkd}",
               system("mixed/mixed_ensemble.py --ensemble zkd,zkd,apache310 --rounds 4"))),
    Job(name="distance", about="the guarantees, slow schedules, upgrades and mixed ensembles in three regions", load=Load.LIGHT,
        inputs=PROMISES, installs=(PEERS,),
        short=(f"{guarantees(1, 'zkd,zkd,zkd')} {REGIONS}",
               system(f"faults/slow_schedules.py --first $(({{night}} % 50 * 2)) --schedules 2 {REGIONS}"),
               system(f'mixed/migration.py --earlier "$(scripts/build-earlier f91965e)" --tls {REGIONS}'),
               system(f"mixed/migration.py --apache apache39 {REGIONS}"),
               system(f"mixed/mixed_ensemble.py --ensemble zkd,apache39,zkd --rounds 2 --seed {{night}} {REGIONS}")),
        long=(f"{guarantees(10, 'zkd,zkd,zkd')} {REGIONS}",
              system(f"faults/slow_schedules.py --first $(({{night}} % 5 * 20)) --schedules 20 {REGIONS}"),
              f"scripts/test-upgrades {{zkd}} {REGIONS}",
              system(f"mixed/mixed_ensemble.py --ensemble zkd,apache39,zkd --rounds 10 --seed {{night}} {REGIONS}"))),
    Job(name="clients", about="the client matrix, and kazoo's tests over TLS", load=Load.LIGHT, inputs=SYSTEM,
        installs=(f"{PEERS} --all-clients",),
        short=(system("clients/matrix.py"),
               system("clients/kazoo_suite.py --tls")),
        long=(system("clients/matrix.py"),
              system("clients/matrix.py --apache"),
              system("clients/kazoo_suite.py --tls"))),
    Job(name="applications", about="systems that are built on ZooKeeper", load=Load.LIGHT, inputs=SYSTEM, installs=(PEERS,),
        short=("scripts/test-applications --zkd {zkd} --servers zkd kafka solr hbase",),
        long=("scripts/test-applications --zkd {zkd} --servers zkd",)),
    Job(name="containers", about="the images in Podman: Apache's data, ensembles, refusals, and an upgrade from the image of 0.6.0",
        load=Load.LIGHT, inputs=SYSTEM, installs=(PEERS,),
        short=(system('deployment/compose.py --previous "$(scripts/build-earlier f91965e)"'),
               system("deployment/public_files.py --compose tests/system/deployment/projects"))),
    Job(name="ansible", about="ansible-lint, and the playbooks over SSH, from set-up with 0.6.0 to recovery", load=Load.LIGHT, inputs=SYSTEM,
        installs=(PEERS, "scripts/install-release-tools"),
        short=("scripts/lint --ansible",
               'tests/system/run deployment/playbooks.py --zkd {zkd} --previous "$(scripts/build-earlier f91965e)"')),
    Job(name="slow", about="slow disks, DNS and networks, beside Apache", load=Load.LIGHT, inputs=SYSTEM, installs=(PEERS,),
        short=(system("faults/slow_schedules.py --first $(({night} % 25 * 4)) --schedules 4"),),
        long=(system("faults/slow_schedules.py --first $(({night} % 5 * 20)) --schedules 20"),)),
    Job(name="buckets", about="backups in SeaweedFS and Azurite, and new seeds of failing requests", load=Load.LIGHT, inputs=SYSTEM,
        installs=(f"{PEERS} --all-stores",),
        short=(system("storage/backup_stores.py --store seaweedfs"),
               system("storage/backup_stores.py --store azurite"),
               system("storage/backup_faults.py --seed {night}"))),
    Job(name="volumes", about="small and full volumes", load=Load.LIGHT, inputs=SYSTEM, installs=(PEERS,),
        short=(system("faults/small_volumes.py"),
               system("faults/disk_full.py"))),
    Job(name="advisories", about="the dependencies' known vulnerabilities", load=Load.LIGHT,
        inputs=("Cargo.lock", "deny.toml", "scripts/lint"), expires_daily=True,
        short=("scripts/lint --advisories",)),

    Job(name="seeds", about="new seeds in the simulator, and those that once showed a bug", load=Load.COMPUTES,
        inputs=(*CORE, "scripts/simulate"),
        short=("scripts/simulate --regressions",
               f"scripts/simulate --seeds 5000 {FIRST_SEED}"),
        long=("scripts/simulate --regressions",
              f"scripts/simulate --minutes 120 {FIRST_SEED}")),
    Job(name="planted", about="whether the simulator finds each planted bug", load=Load.COMPUTES,
        inputs=(*CORE, "scripts/planted-bugs", "tests/system/support/planting.py"),
        short=("scripts/planted-bugs",)),
    Job(name="models", about="the Spin models", load=Load.COMPUTES, inputs=("tests/models", "scripts/check-models"),
        installs=(apt("spin"),),
        short=("scripts/check-models",)),
    Job(name="instructions", about="the CPU instructions of each code path", load=Load.COMPUTES,
        inputs=(*CORE, "scripts/instructions"), installs=(apt("valgrind"),),
        short=("scripts/instructions",)),

    Job(name="overload", about="bursts, floods and failover times", load=Load.MEASURES, inputs=SYSTEM, installs=(PEERS,),
        short=(system("faults/latency_under_bursts.py"),
               system("faults/flood.py --apache --rounds 1"),
               system("faults/failover_time.py --rounds 1")),
        long=(system("faults/latency_under_bursts.py"),
              system("faults/flood.py --apache"),
              system("faults/failover_time.py"))),
    Job(name="memory", about="15,000 clients and a full tree in 256 MiB, in a cgroup and under ulimit -d", load=Load.MEASURES,
        inputs=SYSTEM, installs=(PEERS,),
        short=(system("faults/many_clients.py"),
               system("faults/many_clients.py --rlimit"))),
    Job(name="age", about="nothing grows or overflows in years of use", load=Load.MEASURES, inputs=SYSTEM, installs=(PEERS,),
        short=("scripts/test-old-age --zkd {zkd} --minutes 15",),
        long=("scripts/test-old-age --zkd {zkd}",)),
    Job(name="bench", about="the README's rows and the tools, beside Apache", load=Load.MEASURES, inputs=SYSTEM, installs=(PEERS,),
        short=(f"scripts/bench --zkd {{zkd}} --only {README_ROWS} --rounds 1 --seconds 2 --failovers 1 --znodes 1000000",
               "scripts/bench --zkd {zkd} --only interfaces --rounds 1 --warmup 1 --znodes 20000"),
        long=("cargo build --locked --profile release-lto",
              f"scripts/bench --only {README_ROWS},{SLOW_DISK_ROW}",
              "scripts/bench --publish --quick")),
)
