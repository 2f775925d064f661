"""An authority that revokes certificates: it signs revocation lists and answers OCSP requests, both with openssl, and serves them
over HTTP."""
import base64
import http.server
import os
import subprocess
import threading
import urllib.parse

from support.certificates import LOCAL_NAMES, Authority, run

# In openssl's notation.
LONG_AGO, LATER = "200101000000Z", "491231235959Z"


class RevokingAuthority(Authority):
    """`address` is where its lists and its OCSP responder are, on a port of `host`."""

    def __init__(self, directory, host):
        super().__init__(directory, "revoking")
        self.public = self.path("public")
        os.mkdir(self.public)
        self.responder = Authority.issue(self, "responder", "/CN=responder", extensions=("extendedKeyUsage=OCSPSigning",))
        self.statuses = {}
        self.is_responder_down = False
        self.lock = threading.Lock()
        self.server = http.server.ThreadingHTTPServer((host, 0), self.handler())
        self.address = "http://%s:%d/" % (host, self.server.server_port)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()

    def issue_revocable(self, name, lists=(), responders=(), status="V", alternative_names=LOCAL_NAMES):
        """A certificate that names these addresses. `status` is openssl's V for valid, R for revoked, or None: the OCSP
        responder does not know it."""
        extensions = ["crlDistributionPoints=%s" % ",".join("URI:" + one for one in lists)] if lists else []
        extensions += ["authorityInfoAccess=%s" % ",".join("OCSP;URI:" + one for one in responders)] if responders else []
        pem = self.issue(name, "/CN=%s" % name, alternative_names, extensions)
        if status:
            self.set_status(name, status)
        return pem

    def set_status(self, name, status):
        done = subprocess.run(["openssl", "x509", "-noout", "-serial", "-in", self.path(name + ".crt")], check=True,
                              capture_output=True, text=True)
        self.statuses[name] = (status, done.stdout.strip().partition("=")[2])

    def write_index(self, statuses):
        """openssl's database of certificates; returns its path."""
        index = self.path("index.txt")
        with open(index, "w") as f:
            for name, (status, serial) in statuses.items():
                f.write("\t".join((status, LATER, LONG_AGO if status == "R" else "", serial, "unknown", "/CN=" + name)) + "\n")
        with open(index + ".attr", "w") as f:
            f.write("unique_subject = no\n")
        return index

    def publish_list(self, file, expired=False, revokes_nothing=False):
        """Signs a list of all revoked certificates and serves it; returns its address."""
        config, target = self.path("ca.cnf"), os.path.join(self.public, file)
        with self.lock:
            index = self.write_index({} if revokes_nothing else self.statuses)
            with open(config, "w") as f:
                f.write("[ca]\ndefault_ca=own\n[own]\ndatabase=%s\ndefault_md=sha256\ncertificate=%s\nprivate_key=%s\n" % (
                    index, self.pem, self.key))
            times = ("-crl_lastupdate", "20200101000000Z", "-crl_nextupdate", "20200102000000Z") if expired else (
                "-crldays", "1")
            run("openssl", "ca", "-gencrl", "-config", config, "-out", target + ".new", *times)
            os.rename(target + ".new", target)
        return self.address + file

    def answer(self, request):
        """Lets openssl answer an OCSP request."""
        question, answer = self.path("question.der"), self.path("answer.der")
        with self.lock:
            with open(question, "wb") as f:
                f.write(request)
            signer = self.path("responder.crt"), self.path("responder.key")
            run("openssl", "ocsp", "-index", self.write_index(self.statuses), "-CA", self.pem, "-rsigner", signer[0],
                "-rkey", signer[1], "-reqin", question, "-respout", answer, "-ndays", "1")
            with open(answer, "rb") as f:
                return f.read()

    def handler(self):
        authority = self

        class Handler(http.server.SimpleHTTPRequestHandler):
            def __init__(self, *args):
                super().__init__(*args, directory=authority.public)

            def log_message(self, *_):
                pass

            def do_GET(self):
                # Java may ask its question in the path.
                question = self.path.partition("/ocsp/")[2]
                if question:
                    self.reply(base64.b64decode(urllib.parse.unquote(question)))
                else:
                    super().do_GET()

            def do_POST(self):
                self.reply(self.rfile.read(int(self.headers["Content-Length"])))

            def reply(self, request):
                if authority.is_responder_down:
                    self.send_error(503)
                    return
                answer = authority.answer(request)
                self.send_response(200)
                self.send_header("Content-Type", "application/ocsp-response")
                self.send_header("Content-Length", str(len(answer)))
                self.end_headers()
                self.wfile.write(answer)

        return Handler
