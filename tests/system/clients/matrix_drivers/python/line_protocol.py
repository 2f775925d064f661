"""The line protocol of ../README.md, for the drivers in Python."""
import os
import sys
from collections.abc import Callable

# Whatever a library prints goes to stderr.
OUTPUT = os.dup(1)
os.dup2(2, 1)


def say(*words: object) -> None:
    os.write(OUTPUT, (" ".join(map(str, words)) + "\n").encode())


def serve(execute: Callable[[str, str, int, int], object], code_of: Callable[[Exception], object]) -> None:
    say("ok")
    for line in sys.stdin:
        command, path, size, count = (line + " 0 0").split()[:4]
        try:
            say("ok", execute(command, path, int(size), int(count)))
        except Exception as failure:
            say("error", code_of(failure))
    # The libraries' threads would keep the process alive.
    os._exit(0)
