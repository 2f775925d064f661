"""The leader changes of one cycle. Each happens while clients write, and only one restarts a process."""

from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

from support.ensemble import Member
from support.waiting import wait_until

from old_age.counters import Counters
from old_age.load import Load
from old_age.servers import OperatedMember, Servers

# The load has begun when a server has received this many more requests.
LOADED_REQUESTS = 1000


class Elections:
    def __init__(self, servers: Servers, load: Load, counters: Counters, amounts: Counter[str]) -> None:
        self.servers = servers
        self.load = load
        self.counters = counters
        self.amounts = amounts
        self.steps = 0

    def run_cycle(self, cycle: int) -> None:
        """Begins and ends with `steady` as the leader."""
        servers, load = self.servers, self.load
        steady, paused, restarted = servers.steady, servers.paused, servers.restarted

        self.elect(lambda: move_leader(servers, paused), load.write_small, servers)
        # It misses so much that it needs a snapshot.
        self.elect(paused.pause, load.write_small, [steady, restarted])
        paused.resume()
        self.elect(lambda: move_leader(servers, paused), load.write_medium, servers)
        for _ in range(3):
            load.write_medium(servers)
        self.elect(lambda: move_leader(servers, restarted), load.write_small, servers)
        load.write_large(servers)
        self.elect(restarted.kill if cycle % 2 else restarted.stop, load.restore_sizes, [steady, paused], restarts=True)
        restarted.launch()
        if servers.wait_for_roles() is not steady:
            self.elect(lambda: move_leader(servers, steady), lambda _: None, servers)

    def elect(self, cause: Callable[[], None], write: Callable[[Iterable[Member]], None], members: Iterable[Member],
              restarts: bool = False) -> None:
        """Causes an election while `write` runs on `members`. Then advances the counters, each time through another member.

        `write` must open all its sessions before its first write, because a server without a leader refuses new ones.
        """
        servers, steady = self.servers, self.servers.steady
        servers.wait_for_roles()
        epoch, received = steady.epoch(), received_requests(steady)
        with ThreadPoolExecutor(1) as thread:
            writing = thread.submit(write, members)
            wait_until(lambda: writing.done() or received_requests(steady) > received + LOADED_REQUESTS, "the load does not begin")
            cause()
            writing.result()
        wait_until(lambda: steady.epoch() > epoch, f"no epoch after {epoch} has begun")
        leader = servers.wait_for_roles()
        self.amounts["elections"] += 1
        self.amounts["elections without a restart"] += not restarts

        self.steps += 1
        member = leader if self.steps % 3 == 0 else servers.followers()[0]
        client = servers.client(member)
        self.counters.step(member, client)
        client.close_session()


def move_leader(servers: Servers, successor: OperatedMember) -> None:
    """A leader gives up a move if the successor does not catch up within a second, as may happen under this load."""
    result = {}

    def has_moved() -> bool:
        result.update(successor.try_command("leader_move", post=True, to=successor.number))
        return result["error"] is None

    wait_until(has_moved, lambda: f"server {successor.number} does not become the leader: {result['error']}")
    servers.wait_for_roles()


def received_requests(member: OperatedMember) -> float:
    return member.metric("packets_received") or 0
