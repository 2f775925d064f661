"""Clients that write, each on a thread of its own, while something happens to their servers.

Such a client has `run(stopped)`, which writes until the event `stopped` is set, and `acks`, the number of
writes that were acknowledged to it.
"""
import threading

from support.waiting import wait_until


class ClientThreads:
    """Runs these clients until the `with` block ends. If one of them fails, `wait_for_acks` or the end of the block fails."""

    def __init__(self, clients, acks=10):
        """`acks` is what `wait_for_acks` waits for unless told otherwise."""
        self.clients, self.acks = clients, acks
        self.stopped = threading.Event()
        self.failures = []
        self.threads = [threading.Thread(target=self.run, args=(client,), daemon=True) for client in clients]

    def run(self, client):
        try:
            client.run(self.stopped)
        except BaseException as failure:
            self.failures.append(failure)
            self.stopped.set()

    def wait_for_acks(self, acks=None):
        """Waits until each client has got so many more writes acknowledged."""
        goals = [client.acks + (acks or self.acks) for client in self.clients]

        def are_reached():
            if self.failures:
                raise self.failures[0]
            return all(client.acks >= goal for client, goal in zip(self.clients, goals))

        wait_until(are_reached, lambda: "some clients get no writes acknowledged: expected %s, got %s" % (
            goals, [client.acks for client in self.clients]))

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, kind, *_):
        self.stopped.set()
        for thread in self.threads:
            thread.join()
        if kind is None and self.failures:
            raise self.failures[0]
