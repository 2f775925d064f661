"""Makes certificates and key stores for tests, with openssl and keytool."""
import os
import ssl
import subprocess

# Of every key store and trust store.
PASSWORD = "secret"
LOCAL_NAMES = "DNS:localhost,IP:127.0.0.1"


def run(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, "%s ended with exit code %d:\n%s" % (" ".join(command), done.returncode, done.stdout)


class Authority:
    """A certificate authority. It keeps everything that it makes in one directory; `pem` is its own certificate."""

    def __init__(self, directory, name="authority"):
        self.directory, self.name = directory, name
        self.key, self.pem = self.path(name + ".key"), self.path(name + ".pem")
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
            "-keyout", self.key, "-out", self.pem, "-subj", "/CN=%s" % name,
            "-addext", "basicConstraints=critical,CA:true")

    def path(self, name):
        return os.path.join(self.directory, name)

    def issue(self, name, subject, alternative_names=LOCAL_NAMES, extensions=()):
        """Makes a PEM file with a new key, its certificate, and the authority's certificate; returns its path.

        `extensions` are further lines as in openssl's configuration.
        """
        key, request, signed, extension_file = (self.path(name + end) for end in (".key", ".csr", ".crt", ".ext"))
        run("openssl", "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-utf8",
            "-keyout", key, "-out", request, "-subj", subject)
        with open(extension_file, "w") as f:
            f.write("\n".join(("subjectAltName=%s" % alternative_names, *extensions, "")))
        run("openssl", "x509", "-req", "-in", request, "-CA", self.pem, "-CAkey", self.key, "-CAcreateserial",
            "-days", "2", "-out", signed, "-extfile", extension_file)
        pem = self.path(name + ".pem")
        # A server may read the file while it is replaced, so it is replaced in one step.
        with open(pem + ".new", "w") as out:
            for part in (key, signed, self.pem):
                with open(part) as f:
                    out.write(f.read())
        os.rename(pem + ".new", pem)
        return pem

    def pkcs12(self, pem):
        """The contents of this PEM file as a PKCS#12 key store."""
        store = pem.replace(".pem", ".p12")
        run("openssl", "pkcs12", "-export", "-in", pem, "-name", "server", "-passout", "pass:" + PASSWORD, "-out", store)
        return store

    def jks(self, pem):
        """The contents of this PEM file as a key store in Java's own format."""
        store = pem.replace(".pem", ".jks")
        run("keytool", "-importkeystore", "-noprompt", "-srckeystore", self.pkcs12(pem), "-srcstoretype", "PKCS12",
            "-srcstorepass", PASSWORD, "-destkeystore", store, "-deststoretype", "JKS", "-deststorepass", PASSWORD)
        return store

    def trust_store(self, store_type):
        """A trust store, JKS or PKCS12, with this authority alone."""
        store = self.path("%s-trust.%s" % (self.name, {"JKS": "jks", "PKCS12": "p12"}[store_type]))
        if os.path.exists(store):
            os.remove(store)        # it holds an earlier authority of this name
        run("keytool", "-importcert", "-noprompt", "-alias", "authority", "-file", self.pem, "-keystore", store,
            "-storetype", store_type, "-storepass", PASSWORD)
        return store


def store_settings(key_store, trust_store, prefix="ssl."):
    """The settings of zoo.cfg for these stores. `prefix` is "ssl.quorum." for connections between servers."""
    settings = {prefix + "keyStore.location": key_store, prefix + "trustStore.location": trust_store}
    if not key_store.endswith(".pem"):
        settings[prefix + "keyStore.password"] = PASSWORD
    if not trust_store.endswith(".pem"):
        settings[prefix + "trustStore.password"] = PASSWORD
    return settings


def client_context(authority, pem=None):
    """Lets a Python client connect with TLS, and with the certificate in `pem` if there is one."""
    context = ssl.create_default_context(cafile=authority.pem)
    context.check_hostname = False
    # Like many real ones, the authority has no keyUsage, which only Python insists on.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if pem:
        context.load_cert_chain(pem)
    return context
