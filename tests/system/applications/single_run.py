"""Runs one system on one kind of servers.

`main` calls it in a process and a network namespace of its own. It writes what was measured to measured.json in the run's
directory, and leaves the logs there.
"""

import json
import time
import traceback
from pathlib import Path

from applications.run import Application, Run
from applications.servers import Servers
from support.named_hosts import enter_network


def waited_for_cpu() -> float:
    """For how many seconds since the start of the machine some process has waited for a processor."""
    try:
        some = Path("/proc/pressure/cpu").read_text().split("\n")[0]
        return int(some.rpartition("total=")[2]) / 1e6
    except OSError:
        return 0.0


def single_run(application: Application, kind: str, zkd: Path, directory: Path) -> int:
    if application.hosts:
        enter_network(application.hosts)
    servers = Servers(kind, dict(application.settings), zkd if kind == "zkd" else None)
    run = Run(servers, directory)
    began, waited = time.monotonic(), waited_for_cpu()
    try:
        application.play(run)
    except BaseException:
        traceback.print_exc()
        return 1
    finally:
        run.stop()
        servers.stop()
        servers.keep_logs(directory)
        servers.clean()
    seconds = time.monotonic() - began
    run.measure("the whole run (s)", seconds)
    run.measure("part of the time in which some process waited for a processor (%)", 100 * (waited_for_cpu() - waited) / seconds)
    (directory / "measured.json").write_text(json.dumps(run.measured))
    return 0
