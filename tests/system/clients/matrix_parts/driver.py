"""A running driver. tests/system/clients/matrix_drivers/README.md has the line protocol."""
import contextlib
import subprocess
import threading
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from clients.matrix_parts.libraries import Library

# Only a cell that fails waits for so long.
HANG_SECONDS = 90


class Driver:
    def __init__(self, library: Library, servers: str, certificates: Path | None, directory: Path) -> None:
        self.responses: list[str] = []
        self.events: Counter[str] = Counter()
        self.has_ended = False
        self.changed = threading.Condition()
        command = [word.format(library.build.directory) for word in library.command]
        command += [servers, str(library.session_seconds * 1000), *([str(certificates)] if certificates else [])]
        directory.mkdir()
        with open(directory / "log", "wb") as log:
            self.process = subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log,
                                            text=True, errors="replace")
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        for line in self.process.stdout or ():
            with self.changed:
                if line.startswith(("ok", "error")):
                    self.responses.append(line.strip())
                else:
                    self.events[line.strip()] += 1
                self.changed.notify_all()
        with self.changed:
            self.has_ended = True
            self.changed.notify_all()

    def wait_for(self, condition: Callable[[], object], complaint: str) -> None:
        with self.changed:
            assert self.changed.wait_for(lambda: self.has_ended or condition(), HANG_SECONDS), complaint
            assert not self.has_ended, "crashed with status %d" % self.process.wait()

    def take_event(self, event: str) -> None:
        with self.changed:
            self.wait_for(lambda: self.events[event], "stale: no event `%s`" % event)
            self.events[event] -= 1

    def take_disconnections(self) -> int:
        with self.changed:
            return self.events.pop("disconnected", 0)

    def response(self, to: str) -> str:
        self.wait_for(lambda: self.responses, "hangs in `%.60s`" % to)
        return self.responses.pop(0)

    def attempt(self, *words: object) -> str:
        """Returns the response, which may be an error."""
        line = " ".join(map(str, words))
        # `response` reports a crash.
        with contextlib.suppress(BrokenPipeError):
            print(line, file=self.process.stdin, flush=True)
        return self.response(line)

    def call(self, command: str, path: str, *numbers: int) -> str:
        """Returns the result of a command that must succeed."""
        response = self.attempt(command, path, *numbers)
        assert response.startswith("ok"), "`%s %.60s` fails: %s" % (command, path, response)
        return response[len("ok "):]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
