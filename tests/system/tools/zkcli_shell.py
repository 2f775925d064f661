"""Does `zkd cli` do and print what zkCli.sh does?

    tests/system/run tools/zkcli_shell.py --zkd target/release/zkd

Apache's shell (3.9) and zkd's get the same commands, good and bad ones of every kind, each on a new zkd
server. What each command prints on standard output and standard error is compared, and so are the watch
events in their order. The same is done with an ensemble of one (reconfigurations), with a server that
restarts or loses its data, and with a read-only server. zkd's shell must also work the same on Apache 3.8 and
3.9 servers. At last single commands on the command line are compared with their exit codes. Takes about a
minute.
"""
import codecs
import concurrent.futures
import difflib
import os
import queue
import re
import shutil
import subprocess
import sys
import threading

from support.client import Client
from support.ports import reserve_port
from support.program import argument_parser
from support.servers import Apache38, Apache39, Zkd

OUTPUT_SECONDS = 180
SETTINGS = {"extendedTypesEnabled": "true"}
# Times are printed in this zone, which has summer time.
ENVIRONMENT = dict(os.environ, LC_ALL="C.UTF-8", TZ="Europe/Berlin")
# This command follows each line. It changes nothing, and its output shows that the line before is done.
MARK = "printwatches"
MARK_OUTPUT = re.compile(r"printwatches is (?:on|off)\n")
# Unknown commands are reported on standard error. So this one, a control character, marks the end there.
ERROR_MARK = "\x01"
ERROR_MARK_OUTPUT = "Command not found: Command not found \x01\n"
EVENT = re.compile(r"\nWATCHER::\n|\nWatchedEvent ([^\n]*)\n")
DATE = re.compile(r"((?:c|m)time = )(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun) [A-Z][a-z]{2} \d\d \d\d:\d\d:\d\d CES?T 20\d\d")

# In these lists, RESTART, LOSE and UNTIL are for the test itself; see `run_lines`. Apache's shell prints events on another
# thread, which also completes a `sync`: after one, no earlier event is left to print.
LINES = r"""
ls /
   ls    /
"ls" '/'
help
ls
ls -?
ls -q /
ls --s /
ls -- -s
ls - /
ls -s=3 /
ls /nope
ls nope
ls /nope/
ls /zookeeper -s
ls -sw /zookeeper
ls -R /
ls -R /nope
ls / watch
ls -s / watch
create
create /a
create /a again
get /a
get -x /a
get -b /a
create /b 'hello world' world:anyone:cdrwa
get /b
get "/b"
get -s /b
get -sx /b
get -b -s /b
get /b watch
get
get -z /b
set
set /b
set /b "a ""b c"" d"
get /b
set /b 'it"s'
get /b
set /b it's fine
get /b
set /b ''
get /b
get -x /b
get -b /b
stat /b
set /b 'é ß € 日本 😀'
get /b
get -x /b
get -b /b
set -s /b plain
set /b -s other -v 6
set -v 99 /b x
set -v
set -v -s /b x
set -b /b aGVsbG8gd29ybGQhIQBh
get /b
get -x /b
set -v9 /b x
set -v=9 /b x
get /b
create /é 'unicode'
ls /
get /é
create "/with blank" x
get '/with blank'
ls '/with blank'
delete "/with blank"
delete /é
create /a/../b x
create /a/./b x
create //a x
create /a/ x
create a x
create '' x
create /😀 x
create -s /seq- one
create -s /seq- two
create -s /b/ three
ls -R /b
ls -s /b
create -e /eph here
create -e -s /eph-s here
create -se /eph-s here
create /eph/child x
getEphemerals
getEphemerals /eph-
getEphemerals eph
getEphemerals /
create -c /box
create -c /box
create -c -s /box2
create -c -e /box2
create /box/inside x
create -t 100000 /ttl short
create -s -t 100000 /ttl- short
create -t abc /ttl2
create -t 0 /ttl2
create -t -7 /ttl2
create -t 1099511627775 /ttl2
create -t 1099511627776 /ttl3
create -t 5 -e /ttl2
create -t 5 -c /ttl2
create -t
getAllChildrenNumber /
getAllChildrenNumber /b
getAllChildrenNumber
getAllChildrenNumber /nope
getAllChildrenNumber nope
sync /
sync /nope
sync
sync nope
create /acl x world:anyone:cdrwa,ip:127.0.0.1:r
getAcl /acl
getAcl -s /acl
getAcl
getAcl /nope
getAcl /zookeeper/config
create /acl2 x world:anyone
create /acl2 x nothing,world:anyone:rz
getAcl /acl2
set /acl2 y
create /acl3 x foo:bar:r
create /acl3 x auth::cdrwa
create /acl3 x digest:u:cdrwa
setAcl /acl
setAcl /acl world:anyone:r
set /acl y
setAcl -s /acl world:anyone:cdrwa
delete /acl
create /acl x
setAcl -v 7 /acl world:anyone:r
setAcl -s -v 0 /acl ip:127.0.0.1:cdrwa
getAcl /acl
setAcl /nope world:anyone:r
setAcl nope world:anyone:r
setAcl /acl junk
create /tree x
create /tree/x x
create /tree/x/y x
create /tree/z x
ls -R /tree
setAcl -R /tree ip:127.0.0.1:cdrwa
getAcl /tree/x/y
setAcl -R -v 0 /tree world:anyone:cdrwa
setAcl -R /nope world:anyone:cdrwa
whoami
addauth
addauth digest user:secret
whoami
whoami something
create /mine x auth::cdrwa
getAcl /mine
set /mine y
create -e /mine/e x digest:user:gLLbkxpLUh8P9ZuqVbVRoqJvDlQ=:r
getAcl /mine/e
version x
delete
delete /nope
delete nope
delete /tree
delete -v 5 /tree/z
delete -v 0 /tree/z
delete /tree/x 3
delete /a 0
delete /a
delete -x /b
deleteall
deleteall /nope
deleteall nope
deleteall -b x /tree
deleteall /tree/ -b 2
deleteall /tree -b 2
deleteall /zookeeper/config
deleteall /box -b 0
deleteall /box -b -1
ls /
create /q x
create /q/one 1
create /q/two 22
setquota
setquota /q
setquota -n /q
setquota -n x /q
setquota -n 0 /q
setquota -n -1 /q
setquota -b -1 /q
setquota -n 2 -b 3 /q
setquota -n 99999999999 /q
setquota -n 5 /nope
setquota -n 5 /
setquota -n 5 q
setquota -n 5 /zookeeper/quota/q
setquota -n 2 /q
listquota /q
setquota -b 2 /q
setquota -N 100 /q
setquota -B 200 /q
listquota /q
setquota -b 5 /q/one
get /zookeeper/quota/q/zookeeper_limits
create /q/three 333
listquota /q
listquota
listquota /nope
delquota -n /q
listquota /q
delquota -n -b /q
delquota
delquota -B /q
delquota /q
delquota /q
listquota /q
ls -R /zookeeper/quota
setquota -b 5 /q/one
setquota -b 500 /q
delquota /q/one
delquota q
stat /q
stat
stat nope
stat /nope
stat /q watch
stat -w /later
create /later x
set /later y
stat -w /later
set /later z
set /later z
get -w /later
delete /later
create /later x
ls -w /q
create /q/w x
create /q/w2 x
ls -R -w /q
set /q/w y
delete /q/w
addWatch
addWatch -m nothing /p
addWatch /p extra
addWatch /r
addWatch -m PERSISTENT /p
create /p x
create /p/x x
set /p/x y
set /p y
create /r x
create /r/x x
create /r/x/y x
set /r/x/y z
deleteall /r
delete /p/x
delete /p
removewatches
removewatches /nope
removewatches nope
removewatches /p -c
removewatches /p -d
removewatches -p /p
removewatches /p -p
removewatches /r -l
create /r x
ls -w /r
removewatches /r -c
get -w /r
removewatches /r -d -l
get -w /r
removewatches /r -a
set /r y
sync /
printwatches off
get -w /r
set /r z
sync /
printwatches on
config
config -c
config -s
config extra -w
reconfig
reconfig -add
reconfig -add server.5=localhost:1:2;3 -members x
reconfig -file x -members x
reconfig -file /nowhere -remove 3
reconfig -v xyz -remove 3
reconfig -remove 3
history
redo
redo 4
redo 9999
redo -1
redo 3
nothing at all
printwatches nonsense
printwatches on
connect
getEphemerals
whoami
ls /q
connect {server}/q
ls /
delete /
create /below x
create -s /below- x
get -s /nope
ls -R /
get -w /below
set /below y
config -c
addWatch -m persistent_recursive /
set /below z
create /below/a
create /below/a/b
deleteall /below
create /deep x
connect {server}/q/deep
create /only x
deleteall / -b 0
ls /
set -b / aGVsbG8
get /
close
ls /
close
whoami
version
history
quit-not
connect
ls /
close
quit
""".strip("\n").split("\n")

ENSEMBLE_LINES = """
config
config -c
config -s
reconfig -add server.2=127.0.0.1:1:2:observer;3
config -c
reconfig -s -add server.2=127.0.0.1:1:2:OBSERVER;4
reconfig -v 7 -remove 2
reconfig -remove 2
reconfig -remove 1
reconfig -add server.2=127.0.0.1:1:2:participant;3
reconfig -add nonsense
reconfig -file {work}/members
config -c
reconfig -members server.1=nonsense
config -w
addauth digest a:b
reconfig -remove 3
version
""".strip("\n").split("\n")

RESTART_LINES = """
create /a x
create -e /e x
addauth digest u:p
create /mine x auth::cdrwa
get -w /a
stat -w /b
ls -w /
addWatch -m persistent_recursive /c
addWatch -m persistent /d
RESTART
whoami
set /mine y
getEphemerals
set /a y
set /a z
create /b x
create /c x
create /c/x x
create /d x
delete /b
connect
getEphemerals
RESTART
set /a x
UNTIL state:AuthFailed addauth nobody x
ls /
whoami
connect
whoami
create -e /e x
LOSE
ls /
connect
ls /
close
""".strip("\n").split("\n")

READ_ONLY_LINES = """
ls /
create /x
set /zookeeper x
get /zookeeper
getAcl /
whoami
close
""".strip("\n").split("\n")

# In place of what is typed: Apache's shell prints a stack trace for this command, so only the exit codes are compared.
PRINTS_STACK_TRACE = None


class Shell:
    """A running shell."""

    def __init__(self, command):
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                        env=ENVIRONMENT)
        # Pieces of output: (out or err, text, or None at the end).
        self.output = queue.Queue()
        self.text = {"out": "", "err": ""}
        for name in self.text:
            threading.Thread(target=self.read, args=(name, getattr(self.process, "std" + name)), daemon=True).start()

    def read(self, name, stream):
        decoder = codecs.getincrementaldecoder("utf-8")()
        for piece in iter(lambda: os.read(stream.fileno(), 65536), b""):
            self.output.put((name, decoder.decode(piece)))
        self.output.put((name, None))

    def read_until(self, condition):
        """Adds output to `self.text` until the condition is true."""
        while not condition():
            name, text = self.output.get(timeout=OUTPUT_SECONDS)
            if text is None:
                raise EOFError("the shell has ended; it has printed %r" % self.text)
            self.text[name] += text

    def write(self, *lines):
        self.process.stdin.write("".join(line + "\n" for line in lines).encode())
        self.process.stdin.flush()

    def run_line(self, line):
        """Runs a command; returns what it prints on standard output and standard error."""
        self.write(line, MARK)
        self.read_until(lambda: MARK_OUTPUT.search(self.text["out"]))
        self.write(ERROR_MARK)
        self.read_until(lambda: self.text["err"].endswith(ERROR_MARK_OUTPUT))
        # The mark's own output begins with the list of commands.
        errors = self.text["err"][:self.text["err"].rindex("ZooKeeper -server")]
        output, self.text["out"] = MARK_OUTPUT.split(self.text["out"], maxsplit=1)
        self.text["err"] = ""
        return output, errors

    def read_events_until(self, text):
        """Waits for a watch event with this text; returns all events up to it."""
        self.read_until(lambda: any(text in event for event in EVENT.findall(self.text["out"])))
        events = [event for event in EVENT.findall(self.text["out"]) if event]
        self.text["out"] = EVENT.sub("", self.text["out"])
        return events

    def quit(self):
        """Returns the exit code; what is printed until the end is in `self.text`."""
        self.write("quit")
        self.process.stdin.close()
        open_streams = len(self.text)
        while open_streams:
            name, text = self.output.get(timeout=OUTPUT_SECONDS)
            open_streams -= text is None
            self.text[name] += text or ""
        return self.process.wait(OUTPUT_SECONDS)


def apache_shell(*words):
    return ["java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "--sun-misc-unsafe-memory-access=allow",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp", Apache39.class_path(),
            "org.apache.zookeeper.ZooKeeperMain", *words]


def comparable(text, port_names, has_other_zxids=False):
    """Replaces what differs from run to run: ports, dates, sessions, versions; with `has_other_zxids` zxids, too."""
    for port, name in port_names.items():
        text = re.sub(r"\b%d\b" % port, name, text)
    text = DATE.sub(r"\1DATE", text)
    text = re.sub(r"(ephemeralOwner = 0x)[1-9a-f][0-9a-f]*", r"\1SESSION", text)
    text = re.sub(r"(CLI version: ).*", r"\1VERSION", text)
    if has_other_zxids:
        text = re.sub(r"((?:c|m|p)Zxid = 0x|zxid: )-?[1-9a-f][0-9a-f]*", r"\1ZXID", text)
    return text


def port_names_of(server):
    """{port: name} of all ports in the server's configuration."""
    names = {server.port: "PORT"}
    for key, value in sorted(server.extra.items()):
        if key.startswith("server."):
            names.update((int(port), "%s-%d" % (key, at)) for at, port in enumerate(re.findall(r":(\d+)", value)))
    return names


def run_lines(shell_command, server, lines, has_other_zxids=False, left_out=(), options=()):
    """Runs these lines in a shell. Returns a text for each line with what it has printed, and a last one with all events.

    Lines that begin with one of `left_out` run, but are not in the result. Some lines are for the test itself:

        RESTART             the server restarts
        LOSE                the server restarts without its data
        UNTIL TEXT LINE     runs the line and waits for an event with this text
    """
    shell = Shell(shell_command(*options, "-server", "127.0.0.1:%d" % server.port))
    texts, events = [], []
    try:
        for line in lines:
            if line == "quit":
                break
            if line == "RESTART":
                server.stop()
                events += shell.read_events_until("state:Disconnected")
                server.start()
                events += shell.read_events_until("state:SyncConnected")
                continue
            if line == "LOSE":
                server.stop()
                shutil.rmtree(server.data_dir)
                server.start()
                # The server ignores clients that have seen a higher zxid than its own. So its zxid has to grow first.
                client = Client(server.port)
                for number in range(len(RESTART_LINES)):
                    client.create("/new-%d" % number, b"")
                events += shell.read_events_until("state:Expired")
                continue
            if line.startswith("UNTIL "):
                _, event, line = line.split(" ", 2)
                shell.write(line)
                events += shell.read_events_until(event)
                continue
            line = line.replace("{server}", "127.0.0.1:%d" % server.port).replace("{work}", server.work)
            output, errors = shell.run_line(line)
            events += [event for event in EVENT.findall(output) if event]
            if line == "config -c":
                # Apache lists the servers in the order of a hash table.
                output = re.sub(r"\S+$", lambda names: ",".join(sorted(names[0].split(","))), output, flags=re.M)
            if not line.startswith(tuple(left_out)):
                texts.append("> %s\n%s%s" % (line, EVENT.sub("", output), with_marks(errors)))
        exit_code = shell.quit()
        events += [event for event in EVENT.findall(shell.text["out"]) if event]
        texts.append("quit, exit code %d\n%s" % (exit_code, EVENT.sub("", shell.text["out"])))
    finally:
        shell.process.kill()
        shell.process.wait()
    names = port_names_of(server)
    return [comparable(text, names, has_other_zxids).replace(server.work, "WORK") for text in texts + ["\n".join(events)]]


def with_marks(errors):
    """Marks each line of standard error with an exclamation mark."""
    return re.sub("^(?=.)", "! ", errors, flags=re.M)


class ServerWithMembers(Zkd):
    """Server 1 of an ensemble. `others` are the numbers of members that never run."""

    def __init__(self, binary, others=()):
        super().__init__(binary)
        line = "127.0.0.1:%d:%d:participant;127.0.0.1:%d" % (reserve_port(), reserve_port(), self.port)
        self.extra = {"server.1": line, "initLimit": "10", "syncLimit": "5", "standaloneEnabled": "false",
                      "reconfigEnabled": "true", "skipACL": "yes", "readonlymode.enabled": "true"}
        for other in others:
            self.extra["server.%d" % other] = "127.0.0.1:%d:%d" % (reserve_port(), reserve_port())
        os.makedirs(self.data_dir)
        with open(os.path.join(self.data_dir, "myid"), "w") as f:
            f.write("1")
        # For `reconfig -file`.
        with open(os.path.join(self.work, "members"), "w") as f:
            f.write("# members\nserver.1=%s\n" % line)


def run_single_commands(shell_command, server):
    """Runs the shell with a command on its command line, or with input from a file. Returns what each has printed."""
    client = Client(server.port)
    client.create("/one", b"1")
    client.create("/one/two", b"2")
    address = "127.0.0.1:%d" % server.port
    no_server = "127.0.0.1:%d" % reserve_port()
    configuration = os.path.join(server.work, "client.cfg")
    with open(configuration, "w") as f:
        f.write("# a client\nzookeeper.request.timeout = 20000\nzookeeper.client.secure=false\n")
    texts = []
    for words, typed in [
        (["-server", address, "ls", "/"], ""),
        (["-timeout", "5000", "-r", "-server", address, "get", "-s", "/one"], ""),
        (["-server", address + "/one", "ls", "-R", "/"], ""),
        (["-server", address, "set", "/one", "two  words \u20ac"], ""),
        (["-client-configuration", configuration, "-waitforconnection", "-server", address, "get", "/one"], ""),
        (["-server", no_server + "," + address, "-waitforconnection", "ls", "/"], ""),
        (["-server", address, "ls", "/nope"], ""),
        (["-server", address, "create"], ""),
        (["-server", address, "nothing"], ""),
        (["-server", no_server, "ls", "/"], ""),
        (["-server", address], "ls /nope\n"),
        (["-server", address], "nothing\r\nquit\n"),
        (["-server", address], "nothing\nls /"),
        (["-server", address, "delete", "-v", "x", "/one"], PRINTS_STACK_TRACE),
        (["-server", address, "addWatch", "one"], PRINTS_STACK_TRACE),
        (["-server", address, "set", "-b", "/one", "*"], PRINTS_STACK_TRACE),
        (["-timeout", "soon", "-server", address, "ls", "/"], PRINTS_STACK_TRACE),
    ]:
        done = subprocess.run(shell_command(*words), input=(typed or "").encode(), capture_output=True, env=ENVIRONMENT,
                              timeout=OUTPUT_SECONDS)
        text = "$ %s\nexit code %d\n" % (words, done.returncode)
        if typed is not PRINTS_STACK_TRACE:
            text += EVENT.sub("", done.stdout.decode()) + with_marks(done.stderr.decode())
        text = text.replace(no_server, "NO_SERVER").replace(server.work, "WORK")
        texts.append(comparable(text, {server.port: "PORT"}, has_other_zxids=True))
    return texts


def count_differences(title, apache, zkd):
    """Prints each pair of texts that differs; returns how many do."""
    differences = 0
    for expected, found in zip(apache, zkd, strict=True):
        if expected != found:
            differences += 1
            print("---- %s" % title)
            print("\n".join(difflib.unified_diff(expected.split("\n"), found.split("\n"), "apache", "zkd", lineterm="", n=2)))
    return differences


def main():
    binary = os.path.abspath(argument_parser(__doc__).parse_args().zkd)
    differences = 0

    def zkd_shell(*words):
        return [binary, "cli", *words]

    def new_server():
        return Zkd(binary, extra=SETTINGS)

    def compare(title, make_server, run):
        """Calls run(shell_command, server) for each shell with a new server; returns the texts of Apache's shell."""
        nonlocal differences

        def run_on_new_server(shell_command):
            with make_server() as server:
                return run(shell_command, server)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            apache, zkd = pool.map(run_on_new_server, (apache_shell, zkd_shell))
        differences += count_differences(title, apache, zkd)
        return apache

    expected = compare("all commands on zkd", new_server, lambda shell, server: run_lines(shell, server, LINES))
    # A 3.8 server knows neither whoAmI nor how to remove a persistent watch alone.
    for kind, left_out in ((Apache39, ()), (Apache38, ("whoami", "removewatches -p", "removewatches /p -p"))):
        texts = [comparable(text, {}, has_other_zxids=True) for text in expected
                 if not text.startswith(tuple("> " + line for line in left_out))]
        if kind is Apache38:
            texts[-1] = re.sub(r"\n.* type:PersistentWatchRemoved path:/p .*", "", texts[-1])
        with kind(extra=SETTINGS) as server:
            found = run_lines(zkd_shell, server, LINES, has_other_zxids=True, left_out=left_out)
        differences += count_differences("all commands on %s" % kind.name, texts, found)
    compare("reconfigurations", lambda: ServerWithMembers(binary),
            lambda shell, server: run_lines(shell, server, ENSEMBLE_LINES))
    compare("a server that restarts", new_server, lambda shell, server: run_lines(shell, server, RESTART_LINES))
    compare("a read-only server", lambda: ServerWithMembers(binary, others=(2, 3)),
            lambda shell, server: run_lines(shell, server, READ_ONLY_LINES, options=["-r"]))
    compare("single commands", new_server, run_single_commands)
    lines = sum(map(len, (LINES, ENSEMBLE_LINES, RESTART_LINES, READ_ONLY_LINES)))
    print("%d lines typed into both shells, %d differences" % (lines, differences))
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
