"""What a system gets done while its ZooKeeper servers die and restart."""

import threading
import time
from collections import defaultdict


class Work:
    """Counts finished pieces of work of several kinds, such as messages and new topics, for several threads."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        # {kind of work: when each piece was finished}
        self._finished: dict[str, list[float]] = defaultdict(list)
        self._failure: str | None = None

    def expect(self, kind: str) -> None:
        """Tells that there will be work of this kind, before any is finished."""
        with self._changed:
            self._finished[kind] = []

    def done(self, kind: str) -> None:
        with self._changed:
            self._finished[kind].append(time.monotonic())
            self._changed.notify_all()

    def fail(self, failure: str) -> None:
        """Whoever waits for more work gets this failure. Only the first one is kept."""
        with self._changed:
            self._failure = self._failure or failure
            self._changed.notify_all()

    def kinds(self) -> list[str]:
        with self._changed:
            return list(self._finished)

    def count(self, kind: str) -> int:
        with self._changed:
            return len(self._finished[kind])

    def raise_failure(self) -> None:
        if self._failure is not None:
            raise AssertionError(self._failure)

    def wait_for_more(self, kind: str, pieces: int, seconds: float) -> None:
        """Waits until so many more pieces are finished."""
        deadline = time.monotonic() + seconds
        with self._changed:
            wanted = len(self._finished[kind]) + pieces
            while len(self._finished[kind]) < wanted:
                self.raise_failure()
                left = deadline - time.monotonic()
                if left <= 0:
                    missing = wanted - len(self._finished[kind])
                    raise AssertionError(f"after {seconds:.0f} s, {missing} of {pieces} pieces of work ({kind}) are missing")
                self._changed.wait(left)

    def longest_pause(self, kind: str, since: float) -> float:
        """The longest time without a finished piece, from the last one before `since` until now."""
        with self._changed:
            finished = self._finished[kind]
        before = [at for at in finished if at <= since][-1:] or [since]
        moments = before + [at for at in finished if at > since] + [time.monotonic()]
        return max(later - earlier for earlier, later in zip(moments, moments[1:]))
