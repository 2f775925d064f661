"""Reads the audit log of zkd and of Apache ZooKeeper 3.9, so that the lines can be compared."""
import itertools
import re

from support.servers import Apache39

AUDIT_SETTINGS = {"audit.enable": "true"}
# The level, the log target or the name of the class, and the text.
LINE = re.compile(r"(INFO|ERROR)\s+(?:audit:|\S*Slf4jAuditLogger -) (.*)")
USERS = re.compile(r"(?<=user=)[^\t]*")


class Apache39WithAudit(Apache39):
    """An Apache server whose audit log is written to its ordinary log."""

    def command(self, config_file):
        java, *rest = super().command(config_file)
        return [java, "-Dorg.slf4j.simpleLogger.log.org.apache.zookeeper.audit=info", *rest]


def audit_lines(server, sessions):
    """(level, text) of each line of the audit log, in a form that is the same on all servers.

    The ids of `sessions` become session-0, session-1 and so on. The users of one line are sorted, and so are lines about
    ephemerals that one session has left, as servers delete them in any order.
    """
    found = [(level, USERS.sub(lambda users: ",".join(sorted(users[0].split(","))), text.strip()))
             for level, text in LINE.findall(server.log_text())]
    for number, session in enumerate(sessions):
        found = [(level, text.replace("0x%x" % session, "session-%d" % number)) for level, text in found]
    runs = itertools.groupby(found, lambda line: "ephemeralZNodeDeletion" in line[1])
    return [line for is_deletion, run in runs for line in (sorted(run) if is_deletion else run)]
