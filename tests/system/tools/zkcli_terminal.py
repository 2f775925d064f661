"""Can a person at a terminal work with `zkd cli`?

    tests/system/run tools/zkcli_terminal.py --zkd target/release/zkd

Types into the shell through a pseudo terminal: line editing, history, completion of commands and paths, Ctrl-C and Ctrl-D,
and watch events that arrive while a line is edited. Characters in names that a terminal would obey must not reach it.
Takes a few seconds.
"""
import os
import pty
import re
import select
import struct
import sys
import termios
import time
from fcntl import ioctl

from support.client import Client
from support.program import argument_parser
from support.servers import Zkd

PATIENCE_SECONDS = 60
ROWS_AND_COLUMNS = (50, 200)
CTRL_A, CTRL_C, CTRL_D, TAB, UP = "\x01", "\x03", "\x04", "\t", "\x1b[A"
# What an editor sends to place the cursor and to clear lines.
CURSOR_COMMANDS = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
# Servers refuse control characters in names. This one turns the rest of the line around.
HARMFUL_NAME = "evil\u202efdp.exe"
SHOWN_NAME = r"evil\u{202e}fdp.exe"


class Terminal:
    """The shell in a pseudo terminal. `text` is everything that it has printed and that was not waited for yet."""

    def __init__(self, binary, *words):
        self.pid, self.terminal = pty.fork()
        if self.pid == 0:
            os.execve(binary, [binary, "cli", *words], dict(os.environ, TERM="xterm", LC_ALL="C.UTF-8"))
        ioctl(self.terminal, termios.TIOCSWINSZ, struct.pack("HHHH", *ROWS_AND_COLUMNS, 0, 0))
        self.raw, self.text = "", ""

    def type(self, keys):
        os.write(self.terminal, keys.encode())

    def wait_for(self, expected):
        """Waits until this text is printed. Returns everything up to its end, without commands for the cursor."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while expected not in self.text:
            left = deadline - time.monotonic()
            assert left > 0, "waited in vain for %r, the terminal shows %r" % (expected, self.text)
            if select.select([self.terminal], [], [], left)[0]:
                self.raw += os.read(self.terminal, 65536).decode(errors="replace")
                self.text = self.text + CURSOR_COMMANDS.sub("", self.raw)
                self.raw = ""
        end = self.text.index(expected) + len(expected)
        seen, self.text = self.text[:end], self.text[end:]
        return seen

    def run(self, keys, expected):
        """Types a line and Enter; returns what is printed up to the expected text."""
        self.type(keys + "\r")
        return self.wait_for(expected)

    def exit_code(self):
        while True:
            try:
                if not os.read(self.terminal, 65536):
                    break
            except OSError:     # the shell has closed the terminal
                break
        return os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])


def check(binary, server):
    client = Client(server.port)
    for path in ("/apple", "/apple/core", "/apricot", "/with blank", "/" + HARMFUL_NAME, "/many"):
        client.create(path, b"data of " + path.encode())
    address = "127.0.0.1:%d" % server.port
    shell = Terminal(binary, "-server", address)

    def prompt(count):
        return "[zk: %s(CONNECTED) %d] " % (address, count)

    greeting = shell.wait_for(prompt(0))
    assert "Welcome to ZooKeeper!" in greeting, greeting
    # The event is printed before or after the first prompt.
    if "state:SyncConnected" not in greeting:
        shell.wait_for("state:SyncConnected")

    shell.run("et /apple" + CTRL_A + "g", "data of /apple\r\n")
    shell.wait_for(prompt(1))
    shell.run(UP, "data of /apple\r\n")
    shell.wait_for(prompt(2))

    # Unique names are completed; others as far as they have the same beginning, and then listed.
    shell.run("getAllCh" + TAB + "/app" + TAB, "\r\n1\r\n")
    shell.wait_for(prompt(3))
    shell.type("get /a" + TAB)
    shown = shell.wait_for("apricot")
    assert "apple" in shown, shown
    shell.type("ple" + TAB)
    shell.wait_for("/apple/")
    shell.run("c" + TAB, "data of /apple/core\r\n")
    shell.wait_for(prompt(4))
    shell.run("get /wi" + TAB, "data of /with blank\r\n")
    shell.wait_for(prompt(5))

    shell.type("get /" + TAB)
    shown = shell.wait_for("zookeeper")
    assert SHOWN_NAME in shown and "\u202e" not in shown, repr(shown)
    shell.wait_for(prompt(5) + "get /")
    shell.type(CTRL_C)
    shell.wait_for(prompt(5))
    shown = shell.run("ls /", prompt(6))
    assert SHOWN_NAME in shown and "\u202e" not in shown, repr(shown)

    # An event is printed above the line that is being edited, and the line stays.
    shell.run("get -w /apple", prompt(7))
    shell.type("get /apri")
    shell.wait_for("get /apri")
    client.set("/apple", b"new")
    shell.wait_for("type:NodeDataChanged path:/apple")
    shell.wait_for("get /apri")
    shell.run("cot", "data of /apricot\r\n")
    shell.wait_for(prompt(8))

    shell.run("nothing", prompt(9))
    shell.type(CTRL_D)
    code = shell.exit_code()
    assert code == 127, "the exit code is %d, not that of the last command" % code
    home = os.path.expanduser("~")
    kept = [name for name in os.listdir(home) if "zkcli" in name.lower() or "zkd_history" in name.lower()]
    assert not kept, "the shell has written %s" % kept


def main():
    binary = os.path.abspath(argument_parser(__doc__).parse_args().zkd)
    with Zkd(binary) as server:
        check(binary, server)
    print("the shell works at a terminal")


if __name__ == "__main__":
    sys.exit(main())
