"""What happens to the servers. A fault lasts for about the given time; when it returns, all servers run and can reach each other."""
import random
import time
from collections.abc import Callable
from dataclasses import dataclass

from guarantees.check_parts.cluster import Cluster
from support.ensemble import Member
from support.slow_ensemble import delay_file
from support.slow_flushes import set_delay

# From much less than the servers' failure detection timeout to more than an election takes.
SECONDS = (0.1, 1.5)
# Enough for the others to elect a leader, and to expire the session of a client that holds a lock.
ABSENCE_SECONDS = 1.8
SLOW_FLUSH_SECONDS = 0.1
# A server that wakes up without a network keeps its role for `peerTimeoutMs`.
WAKING_SECONDS = 0.4


def kill(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    for victim in victims:
        victim.kill()
    launch_after(victims, seconds / 2)


def stop(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    """A leader hands over."""
    for victim in victims:
        victim.stop()
    launch_after(victims, seconds / 2)


def launch_after(victims: list[Member], seconds: float) -> None:
    time.sleep(seconds)
    for victim in victims:
        victim.launch()


def pause(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    for victim in victims:
        victim.pause()
    time.sleep(seconds)
    for victim in victims:
        victim.resume()


def pause_and_isolate(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    """The victims wake up among their clients, and nobody tells them what has happened meanwhile."""
    for victim in victims:
        victim.pause()
        cluster.network.cut(victim, cluster.others(victims))
    time.sleep(ABSENCE_SECONDS)
    for victim in victims:
        victim.resume()
    heal_after(cluster, WAKING_SECONDS)


def isolate(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    for victim in victims:
        cluster.network.cut(victim, cluster.others(victims))
    heal_after(cluster, seconds)


def drop_incoming(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    for victim in victims:
        cluster.network.drop(cluster.others(victims), victim)
    heal_after(cluster, seconds)


def drop_outgoing(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    for other in cluster.others(victims):
        cluster.network.drop(victims, other)
    heal_after(cluster, seconds)


def cut_link(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    cluster.network.cut(victims[0], victims[1:])
    heal_after(cluster, seconds)


def heal_after(cluster: Cluster, seconds: float) -> None:
    time.sleep(seconds)
    cluster.network.heal()


def slow_flushes(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    delay_flushes(victims, SLOW_FLUSH_SECONDS)
    time.sleep(seconds)
    delay_flushes(victims, 0)


def stall_flushes(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    for victim in victims:
        set_delay(delay_file(victim), until=time.monotonic() + seconds)
    time.sleep(seconds)


def delay_flushes(victims: list[Member], seconds: float) -> None:
    for victim in victims:
        set_delay(delay_file(victim), each_seconds=seconds)


def cut_power(cluster: Cluster, victims: list[Member], seconds: float) -> None:
    """The disks are slow before, so that there is something to lose."""
    delay_flushes(victims, SLOW_FLUSH_SECONDS)
    time.sleep(seconds / 4)
    # At the same moment: otherwise the last victim would notice the end of the first, and flush its log.
    for victim in victims:
        victim.server.process.kill()
    for victim in victims:
        victim.kill()
        cluster.volume(victim).cut_power()
    delay_flushes(victims, 0)
    launch_after(victims, 0)


@dataclass(frozen=True)
class Fault:
    """`whom` is a key of the table in `choose_victims`."""

    kind: str
    action: Callable[[Cluster, list[Member], float], None]
    whom: str

    @property
    def name(self) -> str:
        return f"{self.action.__name__} {self.whom}"

    def choose_victims(self, cluster: Cluster, leader: Member, rng: random.Random) -> list[Member]:
        learners = cluster.others([leader])
        followers = [member for member in learners if not member.is_observer]
        return {"leader": [leader],
                "learner": [rng.choice(learners)],
                "leader and learner": [leader, rng.choice(learners)],
                "followers": followers,
                "quorum": [leader, *rng.sample(followers, cluster.quorum - 1)],
                "all": rng.sample(cluster.members, len(cluster.members))}[self.whom]


FAULTS = [Fault(kind, action, whom) for kind, action, victims in (
    ("kills", kill, ("leader", "learner", "all")),
    ("kills", stop, ("leader",)),
    ("pauses", pause, ("leader", "learner")),
    ("pauses", pause_and_isolate, ("leader", "learner")),
    ("partitions", isolate, ("leader", "learner")),
    ("partitions", drop_incoming, ("leader",)),
    ("partitions", drop_outgoing, ("leader",)),
    ("partitions", cut_link, ("leader and learner",)),
    ("slow disks", slow_flushes, ("leader", "followers")),
    ("slow disks", stall_flushes, ("quorum",)),
    ("power cuts", cut_power, ("leader", "followers", "quorum", "all")),
) for whom in victims]
