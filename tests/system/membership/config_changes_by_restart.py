"""Is every acknowledged write kept when operators change an ensemble by editing zoo.cfg and restarting servers?

    tests/system/run membership/config_changes_by_restart.py --zkd target/release/zkd [--apache] [--rounds N] [--seed N]

Each round makes one random change while a client of each server writes:

    grow          one or two voters are added to the server lines
    shrink        one or two voters are removed from them
    standalone    a server that ran alone becomes an ensemble of three
    disks         two of three servers come back at once, with empty disks or with old copies of their data

Servers are restarted in random order, by SIGTERM or SIGKILL, with random pauses between the steps. At the end
every member must have every acknowledged write. A round takes about 10 seconds.
"""
import random
import shutil
import sys
import threading
import time

from support.client import Refused
from support.ensemble import Member
from support.program import argument_parser, chosen_kind
from support.waiting import wait_until

SETTINGS = {"tickTime": "500", "initLimit": "20", "syncLimit": "10"}
# How many writes are acknowledged before a change begins.
FIRST_ACKS = 100


class Writers:
    """A client of each server that creates one znode after the other, and notes which were acknowledged."""

    def __init__(self):
        self.acknowledged = []
        self.stopped = threading.Event()
        self.threads = []

    def start(self, members):
        for member in members:
            self.threads.append(threading.Thread(target=self.write, args=(member,), daemon=True))
            self.threads[-1].start()

    def write(self, member):
        client, number = None, 0
        while not self.stopped.is_set():
            try:
                client = client or member.connect(seconds=3)
                number += 1
                path = "/m%d-%d" % (member.number, number)
                client.create(path)
                self.acknowledged.append(path)
                self.stopped.wait(0.002)
            except (OSError, EOFError, Refused):
                client = None
                self.stopped.wait(0.05)

    def stop(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join()


class Round:
    """Five servers, of which a change uses some."""

    def __init__(self, kind, rng):
        self.servers = [Member(number, kind, SETTINGS) for number in range(1, 6)]
        self.rng = rng
        self.writers = Writers()

    def set_server_lines(self, member, members):
        """Gives zoo.cfg of this server lines for these members, and no others."""
        extra = member.server.extra
        for key in [key for key in extra if key.startswith("server.")]:
            del extra[key]
        if members:
            member.configure(members)

    def start(self, starting, members):
        for member in starting:
            self.set_server_lines(member, members)
            member.launch()

    def restart(self, member, members):
        if self.rng.random() < 0.3:
            member.kill()
        else:
            member.stop()
        self.start([member], members)
        self.pause(0.2, 1, 2.5)

    def pause(self, *seconds):
        """Operators do not restart servers in a fixed rhythm."""
        time.sleep(self.rng.choice(seconds))

    def wait_until_serving(self, members):
        wait_until(lambda: all(member.mode() in ("leader", "follower", "standalone") for member in members),
                   lambda: "expected that all members serve, the modes are %s" % {m.number: m.mode() for m in members})

    def begin(self, members):
        """Starts these servers, and returns when clients have written."""
        self.start(members, members if len(members) > 1 else [])
        self.wait_until_serving(members)
        self.writers.start(members)
        wait_until(lambda: len(self.writers.acknowledged) >= FIRST_ACKS,
                   lambda: "expected %d acknowledged writes, got %d" % (FIRST_ACKS, len(self.writers.acknowledged)))

    # Each change returns what it has done, and the members afterwards.

    def grow(self):
        before = self.rng.choice((3, 3, 4))
        after = self.rng.randint(before + 1, min(before + 2, 5))
        old, new = self.servers[:before], self.servers[before:after]
        self.begin(old)
        order = self.rng.sample(old, before)
        is_new_first = self.rng.random() < 0.6
        if is_new_first:
            self.start(new, old + new)
            self.pause(0, 1, 3)
        for member in order:
            self.restart(member, old + new)
        if not is_new_first:
            self.start(new, old + new)
        return "%d servers became %d, the new ones started %s" % (before, after, "first" if is_new_first else "last"), old + new

    def shrink(self):
        before = self.rng.choice((4, 5, 5))
        after = before - self.rng.randint(1, 2 if before == 5 else 1)
        staying, leaving = self.servers[:after], self.servers[after:before]
        self.begin(staying + leaving)
        is_stopped_first = self.rng.random() < 0.5
        if is_stopped_first:
            for member in leaving:
                member.stop()
        for member in self.rng.sample(staying, after):
            self.restart(member, staying)
        if not is_stopped_first:
            for member in leaving:
                member.stop()
        return "%d servers became %d, the removed ones stopped %s" % (
            before, after, "first" if is_stopped_first else "last"), staying

    def standalone(self):
        old, new = self.servers[0], self.servers[1:3]
        self.begin([old])
        is_new_first = self.rng.random() < 0.5
        if is_new_first:
            self.start(new, [old] + new)
            self.pause(0, 3)
        self.restart(old, [old] + new)
        if not is_new_first:
            self.start(new, [old] + new)
        return "one server became three, the new ones started %s" % ("first" if is_new_first else "last"), [old] + new

    def disks(self):
        members = self.servers[:3]
        self.begin(members)
        has_old_disks = self.rng.random() < 0.6
        if has_old_disks:
            for member in members:
                # Files must not change or disappear while they are copied.
                member.pause()
                shutil.copytree(member.server.data_dir, member.server.data_dir + "-old")
                member.resume()
            copied = len(self.writers.acknowledged)
            wait_until(lambda: len(self.writers.acknowledged) >= copied + FIRST_ACKS,
                       "no more writes are acknowledged")
        leader = next(member for member in members if member.mode() == "leader")
        others = [member for member in members if member is not leader]
        for member in others:
            member.kill()
        for member in others:
            member.delete_database()
            if has_old_disks:
                shutil.rmtree(member.server.data_dir)
                shutil.move(member.server.data_dir + "-old", member.server.data_dir)
        self.start(others, members)
        return "two of three servers came back at once with %s disks" % ("old" if has_old_disks else "empty"), members

    def run(self):
        """Returns what was changed, and how many writes were acknowledged."""
        change = self.rng.choice((self.grow, self.grow, self.shrink, self.shrink, self.standalone, self.disks))
        try:
            what, members = change()
            self.wait_until_serving(members)
            self.writers.stop()
            acknowledged = set(self.writers.acknowledged)
            for member in members:
                wait_until(lambda: not self.missing(member, acknowledged),
                           lambda: "%s: server %d lacks acknowledged writes: %s" % (
                               what, member.number, sorted(self.missing(member, acknowledged))[:20]))
            return what, len(acknowledged)
        except BaseException:
            for member in self.servers:
                if member.server.process is not None:
                    member.server.print_log("server %d" % member.number)
            raise
        finally:
            self.writers.stop()
            for member in self.servers:
                if member.is_running:
                    member.kill()
                member.server.clean()

    def missing(self, member, acknowledged):
        """The acknowledged paths that this server does not show; all of them if it does not answer."""
        try:
            with member.connect() as client:
                client.sync("/")
                return acknowledged - {"/" + name for name in client.children("/")}
        except (OSError, EOFError, Refused):
            return acknowledged


def main():
    parser = argument_parser(__doc__, with_apache=True)
    parser.add_argument("--rounds", type=int, default=4, help="one change each (default 4)")
    parser.add_argument("--seed", type=int, default=1, help="of everything that is chosen at random")
    args = parser.parse_args()
    total = 0
    for number in range(args.rounds):
        what, acknowledged = Round(chosen_kind(args), random.Random(args.seed * 1000 + number)).run()
        total += acknowledged
        print("round %d: %s; %d writes acknowledged, and none is lost" % (number, what, acknowledged), flush=True)
    print("%d changes of ensembles by restarts: %d writes acknowledged, and none is lost" % (args.rounds, total))
    return 0


if __name__ == "__main__":
    sys.exit(main())
