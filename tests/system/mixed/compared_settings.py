"""Do members of 0.6.0 and of this release agree about their settings?

    tests/system/run mixed/compared_settings.py --zkd target/release/zkd --earlier PATH

The third member runs zkd 0.6.0. The commands of both releases must report no difference, and
the earlier member must understand what this release stores. Takes about 10 seconds.
"""
import subprocess
import sys

from support.ensemble import Ensemble, zkd
from support.ports import reserve_port
from support.program import argument_parser

SETTINGS = {
    "tickTime": "0x1f4",
    "sharedSettings": "TRUE",
    "limitErrorCode": "quota_exceeded",
    "maxEphemeralsPerSession": "-1",
    "DigestAuthenticationProvider.superDigest": "super:0bX78nEegDzJM3ju0iLBEJdWzjg=",
    "X509AuthenticationProvider.superUser": "CN=admin, O=Acme",
    "admin.operators": "x509:O = Acme, CN = ann, ip:10.0.0.0/8",
    "superUser.1": "sasl:bob",
}


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--earlier", required=True, help="the binary of zkd 0.6.0")
    args = parser.parse_args()
    ensemble = Ensemble([zkd(args.zkd), zkd(args.zkd), zkd(args.earlier)], 3, SETTINGS)
    for sid in 1, 2, 3:
        server = ensemble[sid].server
        server.extra = {**server.extra, "admin.enableServer": "true", "admin.serverPort": str(reserve_port())}

    def run(binary: str, sid: int, *words: str) -> str:
        connection = ["--server", "127.0.0.1:%d" % ensemble[sid].port, "--auth", "digest:super:pw", "--timeout", "20s"]
        return subprocess.run([binary, *words, *connection], check=True, stdout=subprocess.PIPE, text=True, timeout=120).stdout

    with ensemble:
        ensemble.wait_for_roles()
        for sid, key, value in (1, "4lw.commands.whitelist", "MNTR srvr"), (3, "X509AuthenticationProvider.superUser", "/O=b/CN=a"):
            for binary in args.zkd, args.earlier:
                status = run(binary, sid, "status", "--wait", "30")
                assert "differ" not in status, status
            run(args.zkd, sid, "config", "set", key, value)
        listed = " ".join(run(args.earlier, 3, "config", "list").split())
        assert "whitelist mntr,srvr shared 1,2,3" in listed and "superUser CN=a,O=b shared 1,2,3" in listed, listed
        assert run(args.zkd, 3, "config", "get", "tickTime") == "500\n"
    print("no false difference, and the earlier release gets values in the form that it understands")
    return 0


if __name__ == "__main__":
    sys.exit(main())
