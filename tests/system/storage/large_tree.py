"""Does a large tree get fewer snapshots, and does it survive a kill between two of them?

    tests/system/run storage/large_tree.py --zkd target/release/zkd

A server with default settings is filled until its snapshot is several times as large as the log of 100,000 txns. Takes about 10
seconds.
"""
import subprocess
import sys
from pathlib import Path

from support.program import argument_parser
from support.servers import Zkd, mntr
from support.waiting import wait_until

ZNODES = 600_000
# The most txns in a log file, and the most bytes of snapshot for each byte of log.
FILE_TXNS = 100_000
RATIO_MAX = 4


def sizes(server, prefix):
    """{zxid: bytes} of the finished snapshots or the logs, oldest first."""
    files = Path(server.data_dir, "version-2").glob(prefix + ".*")
    return dict(sorted((int(file.suffix[1:], 16), file.stat().st_size) for file in files))


def main():
    binary = argument_parser(__doc__).parse_args().zkd
    with Zkd(binary, extra={"preAllocSize": "1024"}) as server:
        def bench(*words):
            subprocess.run([binary, "bench", *words, "--server", "127.0.0.1:%d" % server.port, "--znodes", str(ZNODES),
                            "--size", "100", "--connections", "8", "--depth", "64"], check=True, capture_output=True)

        bench("fill")
        for _ in range(120):
            if max(sizes(server, "snapshot")) > ZNODES:
                break
            bench("--filled", "--ops", "set", "--seconds", "1", "--warmup", "0")
        # Sessions have ended, so nothing changes from here on.
        wait_until(lambda: mntr(server.port)["global_sessions"] == "0", "expected no sessions")
        state = ("znode_count", "approximate_data_size", "digest_mismatches_count")
        before = [mntr(server.port)[name] for name in state]
        server.kill()

        snapshots, logs = sizes(server, "snapshot"), sizes(server, "log")
        assert max(snapshots) > ZNODES, "no snapshot of the whole tree: %s" % snapshots
        ratios = [snapshots[end] / sum(size for first, size in logs.items() if start < first <= end)
                  for start, end in zip(snapshots, list(snapshots)[1:], strict=False)]
        assert max(ratios) <= RATIO_MAX, "bytes of snapshot for each byte of log: %s" % ratios
        txns = [end - start for start, end in zip(logs, list(logs)[1:], strict=False)]
        assert max(txns) <= FILE_TXNS, "txns in each log file: %s" % txns

        server.start()
        after = [mntr(server.port)[name] for name in state]
        assert after == before and "does not match" not in server.log_text(), "%s, before the kill %s" % (after, before)
        bench("--filled", "--ops", "get", "--seconds", "0.5", "--warmup", "0")
    print("%d snapshots, with at most %.1f bytes for each byte of log" % (len(ratios), max(ratios)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
