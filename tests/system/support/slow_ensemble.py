"""An ensemble of three whose disks, name server, network and processes can be made slow. It runs inside a router
(network_namespaces.py)."""
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from support import slow_flushes
from support.distance import Lines
from support.ensemble import Member
from support.name_server import NameServer
from support.named_hosts import host_name
from support.network_namespaces import PartitionedEnsemble

SIZE = 3
NAME_SERVER = "10.77.1.1"
# How long a fault lasts whose strength is not its length.
LASTING_SECONDS = 15
# A CPU limit stops a process for a part of each period, as in a cgroup.
CPU_PERIOD_SECONDS = 0.1


def delay_file(member: Member) -> Path:
    return Path(member.server.work, "flush-delay")


class SlowEnsemble(PartitionedEnsemble):
    """Each fault is a method that takes the servers and a strength, and returns when the fault has ended."""

    def __init__(self, kind: Callable, settings: dict[str, str], lines: Lines) -> None:
        super().__init__(kind, SIZE, settings)
        self.lines = lines
        self.name_server = NameServer(NAME_SERVER)
        resolver = Path(self[1].server.work, "resolv.conf")
        resolver.write_text("nameserver %s\n" % NAME_SERVER)
        # `ip netns exec` has given this program a mount namespace of its own.
        subprocess.run(["mount", "--bind", resolver, "/etc/resolv.conf"], check=True)
        for member in self:
            name = host_name(member.number)
            self.name_server.publish(name, member.host)
            for other in self:
                other.server.extra["server.%d" % member.number] = "%s:%d:%d" % (name, *member.ports)
            self.intercept_flushes(member)

    @staticmethod
    def intercept_flushes(member: Member) -> None:
        command = member.server.command
        slow_flushes.set_delay(delay_file(member))
        member.server.command = lambda config: [sys.executable, slow_flushes.__file__, delay_file(member), *command(config)]

    def slow_flushes(self, members: list[Member], seconds: float) -> None:
        for member in members:
            slow_flushes.set_delay(delay_file(member), each_seconds=seconds)
        time.sleep(LASTING_SECONDS)
        for member in members:
            slow_flushes.set_delay(delay_file(member))

    def disk_stall(self, members: list[Member], seconds: float) -> None:
        for member in members:
            slow_flushes.set_delay(delay_file(member), until=time.monotonic() + seconds)
        time.sleep(seconds)

    def slow_dns(self, members: list[Member], seconds: float) -> None:
        self.name_server.delays = {member.host: seconds for member in members}
        time.sleep(LASTING_SECONDS)
        self.name_server.delays = {}

    def latency(self, members: list[Member], seconds: float) -> None:
        self.lines.add_delay([member.number for member in members], seconds)
        time.sleep(LASTING_SECONDS)
        self.lines.add_delay([], 0)

    def partition(self, members: list[Member], seconds: float) -> None:
        for member in members:
            self.network.cut(member, [other for other in self if other is not member])
        time.sleep(seconds)
        self.network.heal()

    def pause(self, members: list[Member], seconds: float) -> None:
        for member in members:
            member.server.process.send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        for member in members:
            member.server.process.send_signal(signal.SIGCONT)

    def cpu_share(self, members: list[Member], share: float) -> None:
        for _ in range(round(LASTING_SECONDS / CPU_PERIOD_SECONDS)):
            self.pause(members, (1 - share) * CPU_PERIOD_SECONDS)
            time.sleep(share * CPU_PERIOD_SECONDS)

    def crash(self, members: list[Member], _strength: float) -> None:
        for member in members:
            member.kill()
