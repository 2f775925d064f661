"""An ensemble whose members change by reconfiguration, so that the servers write their configuration files
themselves."""
import os
import re

from support.ensemble import Ensemble, Member
from support.waiting import wait_until


def keeping_config(kind):
    """Servers of this kind that start with the zoo.cfg that they have left. `kind` may be a list of kinds."""
    if isinstance(kind, list):
        return [keeping_config(one) for one in kind]

    def make(**kwargs):
        server = kind(**kwargs)
        server.keeps_config = True
        return server
    return make


class ReconfigMember(Member):
    """A server whose line names its client port, too, as reconfigurations need it."""

    def line(self):
        """Its line, without "server.N="."""
        return "%s:%d:%d:%s;%s:%d" % (self.host, *self.ports, "observer" if self.is_observer else "participant", self.host,
                                      self.port)

    def server_line(self):
        return "server.%d=%s" % (self.number, self.line())

    def configure(self, members):
        super().configure(members)
        self.server.extra.update({"server.%d" % other.number: other.line() for other in members})


class ReconfigEnsemble(Ensemble):
    member = ReconfigMember

    def __getitem__(self, number):
        return next(member for member in self.members if member.number == number)


def wait_for_version(members, version):
    """Waits until these servers have written down the members of this version, a hexadecimal text."""
    for member in members:
        file = dynamic_file(member, version)
        wait_until(lambda: os.path.exists(file) and dynamic_file_in_use(member) == file,
                   lambda: "expected that zoo.cfg of server %d points to %s, it points to %s" % (
                       member.number, file, dynamic_file_in_use(member)))


def dynamic_file(member, version):
    """The file in which a server writes down the members of this version."""
    return os.path.join(member.server.work, "zoo.cfg.dynamic." + version)


def dynamic_file_in_use(member):
    """The file with the members that zoo.cfg points to; None if it points to none."""
    with open(os.path.join(member.server.work, "zoo.cfg")) as f:
        found = re.search("^dynamicConfigFile=(.*)$", f.read(), re.M)
        return found and found[1]
