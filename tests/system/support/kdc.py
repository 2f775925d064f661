"""A KDC of MIT's Kerberos on the loopback address, with a realm and files of its own. Debian's packages krb5-kdc and krb5-user.

    with Kdc(directory) as kdc:
        keytab = kdc.keytab("zookeeper/localhost")
        subprocess.run([...], env=kdc.environment)
"""
import os
import signal
import socket
import subprocess

from support.ports import reserve_port
from support.waiting import wait_until

AES = "aes256-cts-hmac-sha1-96:normal aes128-cts-hmac-sha1-96:normal"
START_SECONDS = 20


class Kdc:
    """A realm and its KDC, which runs until `stop`.

    `config` is the path of krb5.conf. `environment` makes MIT's programs and Java use it; Java also needs the system
    property java.security.krb5.conf. `key_types` are what new principals get keys of.
    """

    def __init__(self, directory, realm="EXAMPLE.COM", key_types=AES, lifetime="10h", defaults=""):
        self.directory, self.realm, self.key_types = str(directory), realm, key_types
        self.port = reserve_port()
        self.address = "127.0.0.1:%d" % self.port
        os.makedirs(self.directory, exist_ok=True)
        self.config = self.write("krb5.conf", """\
[libdefaults]
    default_realm = %s
    dns_lookup_kdc = false
    dns_lookup_realm = false
    rdns = false
    dns_canonicalize_hostname = false
%s
[realms]
    %s = {
        kdc = %s
    }
[domain_realm]
    localhost = %s
[logging]
    kdc = FILE:%s
""" % (realm, "".join("    %s\n" % line for line in defaults.splitlines()), realm, self.address, realm,
       self.path("kdc.log")))
        profile = self.write("kdc.conf", """\
[kdcdefaults]
    kdc_listen = %s
    kdc_tcp_listen = %s
[realms]
    %s = {
        database_name = %s
        key_stash_file = %s
        acl_file = %s
        max_life = %s
        max_renewable_life = 7d
        default_principal_flags = +preauth, +renewable
        supported_enctypes = %s
    }
""" % (self.address, self.address, realm, self.path("principal"), self.path("stash"), self.path("kadm5.acl"), lifetime,
       key_types))
        self.environment = dict(os.environ, KRB5_CONFIG=self.config, KRB5_KDC_PROFILE=profile,
                                KRB5CCNAME="FILE:" + self.path("cache"), KRB5RCACHENAME="none:")
        self.run("kdb5_util", "create", "-s", "-r", realm, "-P", "master password")
        self.process = None
        self.start()

    def __enter__(self):
        return self

    def __exit__(self, *_exception):
        self.stop()

    def path(self, name):
        return os.path.join(self.directory, name)

    def write(self, name, text):
        with open(self.path(name), "w") as f:
            f.write(text)
        return self.path(name)

    def run(self, *command, text=None, env=None):
        """Runs one of MIT's programs; returns what it prints."""
        done = subprocess.run(command, env=env or self.environment, input=text, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, check=False)
        assert done.returncode == 0, "%s ended with exit code %d:\n%s" % (" ".join(command), done.returncode, done.stdout)
        return done.stdout

    def start(self):
        with open(self.path("kdc.log"), "a") as log:
            self.process = subprocess.Popen(["krb5kdc", "-n", "-r", self.realm], env=self.environment, stdout=log,
                                            stderr=log, stdin=subprocess.DEVNULL)

        def listens() -> bool:
            assert self.process.poll() is None, "the KDC has ended: see %s" % self.path("kdc.log")
            try:
                socket.create_connection(("127.0.0.1", self.port), timeout=1).close()
            except OSError:
                return False
            return True

        wait_until(listens, "the KDC does not listen on %s" % self.address, START_SECONDS)

    def stop(self):
        if self.process is not None:
            self.process.send_signal(signal.SIGTERM)
            self.process.wait()
            self.process = None

    def administer(self, *command):
        """Runs a command of kadmin.local, for example administer("change_password", "-pw", "secret", "bob")."""
        printed = self.run("kadmin.local", "-r", self.realm, *command)
        # Its exit code is 0 whatever happens.
        assert "while " not in printed, printed
        return printed

    def principals(self):
        return self.administer("list_principals").split()

    def keytab(self, *names, path=None):
        """A keytab with the keys of these principals, for example "bob" or "zookeeper/localhost". New ones are created. The keys
        are new ones unless the file is this function's first for the principal."""
        path = path or self.path(names[0].replace("/", "-") + ".keytab")
        known = self.principals()
        for name in names:
            if "%s@%s" % (name, self.realm) not in known:
                self.administer("add_principal", "-randkey", name)
            self.administer("ktadd", "-k", path, name)
        return path

    def log_in(self, name, keytab, *options):
        """Writes a credential cache with a ticket of this principal; returns its path."""
        cache = self.path(name.replace("/", "-") + ".cache")
        self.run("kinit", "-k", "-t", keytab, "-c", cache, *options, name)
        return cache

    def trust(self, other):
        """Lets clients of both realms use services of the other one. Each krb5.conf then names both KDCs."""
        for kdc in (self, other):
            for service, realm in ((self.realm, other.realm), (other.realm, self.realm)):
                kdc.administer("add_principal", "-pw", "shared secret", "krbtgt/%s@%s" % (service, realm))
        for kdc, peer in ((self, other), (other, self)):
            with open(kdc.config, "a") as f:
                f.write("[realms]\n    %s = {\n        kdc = %s\n    }\n" % (peer.realm, peer.address))
