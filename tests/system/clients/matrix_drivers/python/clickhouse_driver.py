"""ClickHouse's client, through chDB and a KeeperMap table whose keys are the paths.

It writes its files to the working directory. The table's znode has the name of that directory.
"""
import signal
import sys
from pathlib import Path

from chdb.session import Session
from line_protocol import say, serve

# All chDB processes have the same server UUID. With the same sessions_path, each would end the others' sessions.
CONFIG = """<clickhouse><keeper_map_path_prefix>/tables</keeper_map_path_prefix>
<zookeeper>%s<session_timeout_ms>%s</session_timeout_ms><zookeeper_load_balancing>in_order</zookeeper_load_balancing>
<sessions_path>/sessions/%s</sessions_path></zookeeper>%s</clickhouse>"""
TLS = """<openSSL><client><certificateFile>{0}/client.pem</certificateFile><privateKeyFile>{0}/client.pem</privateKeyFile>
<caConfig>{0}/ca.pem</caConfig></client></openSSL>"""
# The newest release asks the server for jute.maxbuffer, and refuses a larger request itself.
CODES = {"Bad arguments": -8, "server max_request_size": -8, "Connection loss": -4, "Operation timeout": -7, "Session expired": -112}


class ClickHouse:
    def __init__(self, config: Path) -> None:
        self.session = Session("%s/data?config-file=%s" % (config.parent, config))
        self.query("CREATE DATABASE matrix ENGINE = Atomic")
        self.query("CREATE TABLE matrix.map (path String, value String) ENGINE = KeeperMap('/%s') PRIMARY KEY path" % config.parent.name)
        self.sessions = self.count_sessions()

    def query(self, text: str) -> str:
        # ClickHouse's own handler takes minutes to end the process.
        signal.signal(signal.SIGSEGV, signal.SIG_DFL)
        return str(self.session.query(text, "TSV")).strip()

    def count_sessions(self) -> int:
        return int(self.query("SELECT value FROM system.events WHERE event = 'ZooKeeperInit'"))

    def execute(self, command: str, path: str, size: int, count: int) -> str:
        read = "SELECT length(value) FROM matrix.map WHERE path = '%s'" % path
        write = "INSERT INTO matrix.map SELECT '%s', repeat('x', %d)" % (path, size)
        match command:
            case "create" | "multi" | "set":
                result = self.query(write)
            case "get":
                result = self.query(read)
            case "reads":
                # The threads of a query share one session, so their requests are pipelined.
                result = self.query("%s SETTINGS max_threads = %d, use_concurrency_control = 0" % (
                    " UNION ALL ".join([read] * count), count)).split()[0]
            case "writes":
                result = "".join(self.query(write) for _ in range(count))
            case _:
                raise ValueError(command)
        before, self.sessions = self.sessions, self.count_sessions()
        for _ in range(before, self.sessions):
            say("disconnected")
        return result


def code_of(failure: Exception) -> object:
    print(failure, file=sys.stderr)
    return next((code for text, code in CODES.items() if text in str(failure)), ascii(str(failure)[:300]))


def main(servers: str, timeout_ms: str, directory: str = "") -> None:
    nodes = "".join("<node><host>{}</host><port>{}</port><secure>{}</secure></node>".format(*server.split(":"), 1 if directory else 0)
                    for server in servers.split(","))
    config = Path.cwd() / "clickhouse.xml"
    config.write_text(CONFIG % (nodes, timeout_ms, config.parent.name, TLS.format(directory) if directory else ""))
    serve(ClickHouse(config).execute, code_of)


if __name__ == "__main__":
    main(*sys.argv[1:])
