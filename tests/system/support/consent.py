"""The step with which an operator accepts a loss of data."""
import re
import subprocess

from support.servers import Server
from support.waiting import wait_until


def run_printed_step(said: str) -> None:
    """Runs the last command in a log or a status that accepts a loss."""
    steps = re.findall(r"`(echo loss-[^`]+)`", said)
    assert steps, f"expected a step that accepts a loss in:\n{said}"
    subprocess.run(steps[-1], shell=True, check=True)


def accept_refused_start(server: Server, reason: str) -> None:
    """Starts a server that must refuse for this reason, and runs the step that it prints. Its next start can then go on."""
    earlier = len(server.log_text())
    server.launch()
    wait_until(lambda: server.process.poll() is not None, f"expected that the server refuses to start, and says {reason!r}")
    said = server.log_text()[earlier:]
    assert server.process.returncode != 0 and reason in said, f"expected a refusal that says {reason!r}:\n{said}"
    run_printed_step(said)
