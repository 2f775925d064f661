"""What happens to the servers. A fault lasts for about the given span; when it returns, all servers run and can reach each other."""
import random
import time
from collections.abc import Callable
from dataclasses import dataclass

from guarantees.check_parts.cluster import Cluster, Timing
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
# Enough for the clients of a faulty server to give up, and to be served by another.
MOVING_SECONDS = 0.8
OVERLAPS = "overlapping faults"


@dataclass
class Span:
    """How long a fault lasts. `meanwhile` is another fault, which begins before this one has ended."""

    seconds: float
    absence_seconds: float
    meanwhile: Callable[[], None] | None = None

    def wait(self, seconds: float) -> None:
        if self.meanwhile:
            time.sleep(max(seconds / 2, MOVING_SECONDS))
            self.meanwhile()
        else:
            time.sleep(seconds)


def kill(cluster: Cluster, victims: list[Member], span: Span) -> None:
    for victim in victims:
        victim.kill()
    span.wait(span.seconds / 2)
    launch(victims)


def stop(cluster: Cluster, victims: list[Member], span: Span) -> None:
    """A leader hands over."""
    for victim in victims:
        victim.stop()
    span.wait(span.seconds / 2)
    launch(victims)


def launch(victims: list[Member]) -> None:
    for victim in victims:
        victim.launch()


def pause(cluster: Cluster, victims: list[Member], span: Span) -> None:
    for victim in victims:
        victim.pause()
    span.wait(span.seconds)
    for victim in victims:
        victim.resume()


def pause_and_isolate(cluster: Cluster, victims: list[Member], span: Span) -> None:
    """The victims wake up among their clients, and nobody tells them what has happened meanwhile."""
    for victim in victims:
        victim.pause()
        cluster.network.cut(victim, cluster.others(victims))
    span.wait(span.absence_seconds)
    for victim in victims:
        victim.resume()
    time.sleep(WAKING_SECONDS)
    cluster.network.heal()


def isolate(cluster: Cluster, victims: list[Member], span: Span) -> None:
    for victim in victims:
        cluster.network.cut(victim, cluster.others(victims))
    heal_after(cluster, span)


def drop_incoming(cluster: Cluster, victims: list[Member], span: Span) -> None:
    for victim in victims:
        cluster.network.drop(cluster.others(victims), victim)
    heal_after(cluster, span)


def drop_outgoing(cluster: Cluster, victims: list[Member], span: Span) -> None:
    for other in cluster.others(victims):
        cluster.network.drop(victims, other)
    heal_after(cluster, span)


def cut_link(cluster: Cluster, victims: list[Member], span: Span) -> None:
    cluster.network.cut(victims[0], victims[1:])
    heal_after(cluster, span)


def heal_after(cluster: Cluster, span: Span) -> None:
    span.wait(span.seconds)
    cluster.network.heal()


def slow_flushes(cluster: Cluster, victims: list[Member], span: Span) -> None:
    delay_flushes(victims, SLOW_FLUSH_SECONDS)
    span.wait(span.seconds)
    delay_flushes(victims, 0)


def stall_flushes(cluster: Cluster, victims: list[Member], span: Span) -> None:
    for victim in victims:
        set_delay(delay_file(victim), until=time.monotonic() + span.seconds)
    time.sleep(span.seconds)


def delay_flushes(victims: list[Member], seconds: float) -> None:
    for victim in victims:
        set_delay(delay_file(victim), each_seconds=seconds)


def cut_power(cluster: Cluster, victims: list[Member], span: Span) -> None:
    """The disks are slow before, so that there is something to lose."""
    delay_flushes(victims, SLOW_FLUSH_SECONDS)
    time.sleep(span.seconds / 4)
    # At the same moment: otherwise the last victim would notice the end of the first, and flush its log.
    for victim in victims:
        victim.server.process.kill()
    for victim in victims:
        victim.kill()
        cluster.volume(victim).cut_power()
    delay_flushes(victims, 0)
    launch(victims)


def drain(cluster: Cluster, victims: list[Member], span: Span) -> None:
    assert cluster.operator
    for victim in victims:
        # Its time runs out, because some clients know no other server.
        cluster.operator.attempt("member", "drain", str(victim.number), "--within=1s")
        span.wait(span.seconds / 4)
        cluster.operator.run("member", "resume", str(victim.number))


def move_leader(cluster: Cluster, victims: list[Member], span: Span) -> None:
    assert cluster.operator
    cluster.operator.run("leader", "move")


def swap_with_observer(cluster: Cluster, victims: list[Member], span: Span) -> None:
    """The victims are observers for a while, and the observers vote."""
    assert cluster.operator
    cluster.operator.reconfigure(cluster.server_lines(observers=victims))
    span.wait(span.seconds / 2)
    cluster.operator.reconfigure(cluster.server_lines(observers=[member for member in cluster if member.is_observer]))


Action = Callable[[Cluster, list[Member], Span], None]
# What can happen to the leader during a fault of another server.
OVERLAPPING_ACTIONS: list[Action] = [kill, stop, pause, isolate, cut_power]
# These need zkd's commands.
OPERATOR_ACTIONS: list[Action] = [drain, move_leader, swap_with_observer]


@dataclass(frozen=True)
class Fault:
    """`whom` is a key of the table in `choose_victims`."""

    kind: str
    action: Action
    whom: str

    @property
    def name(self) -> str:
        return f"{self.action.__name__} {self.whom}" + (", overlapping" if self.kind == OVERLAPS else "")

    def inject(self, cluster: Cluster, timing: Timing, rng: random.Random, note: Callable[[str], object]) -> None:
        def new_span() -> Span:
            return Span(timing.fault_factor * rng.uniform(*SECONDS), timing.fault_factor * ABSENCE_SECONDS)

        def second_fault() -> None:
            action = rng.choice(OVERLAPPING_ACTIONS)
            note(f"meanwhile {action.__name__}: server {leader.number}")
            action(cluster, [leader], new_span())

        leader = cluster.wait_for_roles()
        victims = self.choose_victims(cluster, leader, rng)
        span = new_span()
        if self.kind == OVERLAPS:
            span.meanwhile = second_fault
        note(f"{self.name}: servers {[victim.number for victim in victims]}")
        self.action(cluster, victims, span)
        note("the fault has ended")

    def choose_victims(self, cluster: Cluster, leader: Member, rng: random.Random) -> list[Member]:
        learners = cluster.others([leader])
        followers = [member for member in learners if not member.is_observer]
        return {"leader": [leader],
                "learner": [rng.choice(learners)],
                "follower": [rng.choice(followers)],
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
    ("drains and moves", drain, ("leader", "learner")),
    ("drains and moves", move_leader, ("leader",)),
    ("reconfigurations", swap_with_observer, ("leader", "follower")),
    (OVERLAPS, kill, ("learner",)),
    (OVERLAPS, pause, ("learner",)),
    (OVERLAPS, isolate, ("learner", "follower")),
    (OVERLAPS, slow_flushes, ("followers",)),
    (OVERLAPS, swap_with_observer, ("follower",)),
) for whom in victims]
