"""Keeps every report of a run, in memory and as JSON lines in a file."""

import json
import sys
import time
from pathlib import Path
from typing import Any

# The figures of one measurement, by their keys.
Report = dict[str, Any]


class Record:
    """`rows` is {row: {kind: [report, ...]}}, the oldest reports first. `runs` has the circumstances of each run,
    and as `elapsed` the seconds until its last report.
    """

    def __init__(self, path=None):
        self.rows = {}
        self.runs = []
        # {row: the run that has measured it}
        self.run_of = {}
        self.began = time.monotonic()
        self.path = Path(path) if path else None
        if self.path:
            self.path.parent.mkdir(parents=True, exist_ok=True)
            self.path.write_text("")

    def begin(self, run):
        """Notes the circumstances of a run, such as the machine, before its reports."""
        self.runs.append(run)
        self.write({"run": run})

    def add(self, row, kind, round_number, report, args=()):
        self.rows.setdefault(row, {}).setdefault(kind, []).append(report)
        self.run_of[row] = self.runs[-1]
        self.runs[-1]["elapsed"] = elapsed = round(time.monotonic() - self.began)
        self.write({"row": row, "kind": kind, "round": round_number, "elapsed": elapsed, "args": list(args), "report": report})

    def write(self, line):
        if self.path:
            with open(self.path, "a", encoding="utf-8") as raw:
                raw.write(json.dumps(line) + "\n")

    def read(self, path):
        """Adds the reports of an earlier run from its file. They replace reports of the same rows."""
        new = {}
        for line in Path(path).read_text(encoding="utf-8").splitlines():
            line = json.loads(line)
            if "run" in line:
                self.runs.append(line["run"])
            else:
                new.setdefault(line["row"], {}).setdefault(line["kind"], []).append(line["report"])
                self.run_of[line["row"]] = self.runs[-1]
                self.runs[-1]["elapsed"] = line.get("elapsed", 0)
        self.rows |= new


def progress(*words):
    print(*words, file=sys.stderr, flush=True)
