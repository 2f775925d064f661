"""Faults of servers, for every kind of ensemble.

A fault takes the ensemble, the clients that write meanwhile (ClientThreads) and a random generator. When it
returns, all servers run again, but may still have to find their roles.
"""
from operator import methodcaller

from support.waiting import wait_until


def random_learner(ensemble, rng):
    leader = ensemble.wait_for_roles()
    return rng.choice([member for member in ensemble if member is not leader])


def restart(victim, clients, end):
    """Ends the process with `end`, waits until clients have written without it, and starts it again."""
    end(victim)
    clients.wait_for_acks()
    victim.launch()


def kill_leader(ensemble, clients, rng):
    restart(ensemble.wait_for_roles(), clients, methodcaller("kill"))


def stop_leader(ensemble, clients, rng):
    """SIGTERM: the leader may say goodbye to its followers."""
    restart(ensemble.wait_for_roles(), clients, methodcaller("stop"))


def kill_learner(ensemble, clients, rng):
    restart(random_learner(ensemble, rng), clients, methodcaller("kill"))


def stop_learner(ensemble, clients, rng):
    restart(random_learner(ensemble, rng), clients, methodcaller("stop"))


def pause_leader(ensemble, clients, rng):
    """The leader stands still until the others have elected a new one. It finds that out when it goes on."""
    old = ensemble.wait_for_roles()
    old.pause()
    ensemble.wait_for_roles()
    clients.wait_for_acks()
    old.resume()


def kill_all(ensemble, clients, rng):
    """All servers are killed, in any order, and then started, in any order."""
    for victim in rng.sample(ensemble.members, len(ensemble.members)):
        victim.kill()
    for victim in rng.sample(ensemble.members, len(ensemble.members)):
        victim.launch()


def log_txns_only_on_leader(ensemble, rng, send, is_logged):
    """The leader logs txns that no other server gets, and is killed. Then the others elect one of themselves.

    `send(client, name)` sends a write without waiting for the answer. `is_logged(leader, bytes)` tells whether the leader's log
    has a txn with these bytes. Returns the old leader, which does not run, and the prefix of all names that were written.
    """
    leader = ensemble.wait_for_roles()
    others = [member for member in ensemble if member is not leader]
    client = leader.connect()
    for other in others:
        other.pause()
    prefix = "tail-%d" % rng.randrange(1 << 30)
    for number in range(rng.randrange(1, 20)):
        send(client, "%s-%d" % (prefix, number))
    wait_until(lambda: is_logged(leader, prefix.encode()), "the leader has not logged the writes that it was sent")
    leader.kill()
    for other in others:
        # The proposals may wait in the sockets of the paused servers. Killed servers never read them.
        other.kill()
    client.close()
    for other in others:
        other.launch()
    ensemble.wait_for_roles(others)
    return leader, prefix
