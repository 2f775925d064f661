"""The published table of the group interfaces: one line for each operation, with both shapes of tree in each cell."""

import statistics
from collections.abc import Callable
from operator import itemgetter

from . import rows, table
from .published import APACHE
from .record import Record, Report
from .sample_trees import SHAPES


def measured_rows(record: Record) -> list[rows.Row]:
    return [row for row in rows.INTERFACES if "zkd" in record.rows.get(row.name, {})]


def is_complete(record: Record) -> bool:
    """Whether each operation was measured on all its trees: zkd has two sizes, and Apache one."""
    def trees(row: rows.Row, kind: str) -> int:
        return len({(report["znodes"], report["shape"]) for report in record.rows.get(row.name, {}).get(kind, [])})

    return all(trees(row, "zkd") == 2 * len(SHAPES) and (not row.is_in_apache or trees(row, APACHE) == len(SHAPES))
               for row in rows.INTERFACES)


def markdown(record: Record) -> str:
    found = measured_rows(record)
    sizes = [report["znodes"] for row in found for report in record.rows[row.name]["zkd"]]
    small, large = min(sizes), max(sizes)
    lines = table.head(["Operation", f"{small:,} znodes: {APACHE}, s", f"{small:,} znodes: zkd, s", "Advantage in CPU time",
                        f"{large:,} znodes: zkd, s", "CPU, s", "Server's peak, MiB", "Longest pause, ms"])
    lines += [row_line(record, row, small, large) for row in found]
    return "\n".join(lines)


def row_line(record: Record, row: rows.Row, small: int, large: int) -> str:
    def medians(kind: str, znodes: int, figure: Callable[[Report], float]) -> list[float | None]:
        reports = [report for report in record.rows[row.name].get(kind, []) if report["znodes"] == znodes]
        by_shape = [[figure(report) for report in reports if report["shape"] == shape] for shape in SHAPES]
        return [statistics.median(values) if values else None for values in by_shape]

    def cpu_seconds(report: Report) -> float:
        return float(report["tool_cpu_seconds"] + (0 if row.is_offline else report["server_cpu_seconds"]))

    seconds = itemgetter("seconds")
    advantages = [table.advantage(zkd, apache, rows.CPU)
                  for zkd, apache in zip(medians("zkd", small, cpu_seconds), medians(APACHE, small, cpu_seconds), strict=True)]
    cells = [cell(medians(APACHE, small, seconds), seconds_text), cell(medians("zkd", small, seconds), seconds_text),
             cell(advantages, table.factor), cell(medians("zkd", large, seconds), seconds_text),
             cell(medians("zkd", large, cpu_seconds), seconds_text)]
    for key, scale in (("peak_bytes", 1 << 20), ("pause_ms", 1)):
        values = [] if row.is_offline else medians("zkd", large, itemgetter(key))
        cells.append(cell([value and value / scale for value in values], "{:,.0f}".format))
    text: str = table.line([row.title, *cells])
    return text


def cell(values: list[float | None], text: Callable[[float], str]) -> str:
    if all(value is None for value in values):
        return "–"
    return " / ".join("–" if value is None else text(value) for value in values)


def seconds_text(seconds: float) -> str:
    return f"{seconds:.{0 if seconds >= 10 else 1 if seconds >= 1 else 2}f}"
