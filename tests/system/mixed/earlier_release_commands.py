"""Do the commands of two releases do no harm to each other's members during an upgrade?

    tests/system/run mixed/earlier_release_commands.py --zkd target/release/zkd --earlier PATH

The third member runs zkd 0.6.0. Takes a few seconds.
"""
import subprocess
import sys

from support.ensemble import Ensemble, zkd
from support.ports import reserve_port
from support.program import argument_parser
from support.waiting import wait_until


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--earlier", metavar="PATH", required=True, help="the binary of zkd 0.6.0")
    args = parser.parse_args()
    settings = {"sharedSettings": "true", "admin.enableServer": "true", "admin.serverAddress": "127.0.0.1"}
    ensemble = Ensemble([zkd(args.zkd), zkd(args.zkd), zkd(args.earlier)], extra=settings)
    for member in ensemble:
        member.server.extra["admin.serverPort"] = str(reserve_port())

    def run(binary: str, *words: str) -> str:
        command = [binary, *words, "--server", "127.0.0.1:%d" % ensemble[1].port, "--timeout", "20s"]
        return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120).stdout

    with ensemble:
        ensemble.make_last_member_lead()
        ensemble.create_through(ensemble[3], "/founded")
        wait_until(lambda: all("the admin server is ready" in member.log_text() for member in ensemble), "no admin servers")
        said = run(args.earlier, "access")
        assert "Can anybody connect without authentication? Yes. On servers 1, 2, 3," in said, said
        said = run(args.zkd, "config", "set", "sessionSecret=default,none", "--force")
        assert "nothing was changed" in said and "Server 3 has an older one" in said, said
        said = run(args.zkd, "config", "set", "sessionSecret=none," + "7" * 32)
        assert "sessionSecret" in run(args.earlier, "config", "list"), said
        ensemble.write_through_every_member("/after")
    print("0.6.0 reads the access list, and gets no setting that it cannot read")
    return 0


if __name__ == "__main__":
    sys.exit(main())
