"""Writes the results into the documentation: the table of docs/reference/performance.md, and the README's chart and headline figures."""

import datetime
import re
import statistics
import textwrap
from pathlib import Path

from . import chart, interfaces_table, large, table
from .conditions import ROOT
from .published import APACHE, LINES, SECTIONS, Line
from .record import Record, progress

PAGE, README, CHART = "docs/reference/performance.md", "README.md", "docs/images/performance.svg"
BEGIN, END = "<!-- start of the output of scripts/bench --publish -->", "<!-- end of the output of scripts/bench --publish -->"
MAIN_MARKERS = (BEGIN, END)
INTERFACE_MARKERS = ("<!-- start of the output of scripts/bench --only interfaces -->",
                     "<!-- end of the output of scripts/bench --only interfaces -->")
# The chart always has this many of the table's smallest advantages.
SMALLEST = 4
# A factor says nothing if one server's rounds differ this much.
SPREAD_MAX = 10
TEXT_WIDTH = 125
LARGER_UNITS = {"µs": "ms", "ms": "s"}


def new_raw_file(results: Path, is_full_run: bool) -> Path:
    return results / f"{datetime.datetime.now(datetime.UTC):%Y%m%d-%H%M%S}-{'full' if is_full_run else 'part'}.jsonl"


def raw_files(results: Path) -> list[Path]:
    """Those of the last full run, and of the partial runs after it."""
    files = sorted(results.glob("*.jsonl"))
    return files[max((at for at, path in enumerate(files) if path.stem.endswith("-full")), default=0):]


def region(markers: tuple[str, str]) -> re.Pattern[str]:
    return re.compile(".*?".join(map(re.escape, markers)), re.S)


def missing_markers() -> list[str]:
    """A sentence for each region that a page lacks."""
    return [f"{name} must have the lines {' and '.join(markers)}"
            for name, markers in ((PAGE, MAIN_MARKERS), (PAGE, INTERFACE_MARKERS), (README, MAIN_MARKERS))
            if not region(markers).search((ROOT / name).read_text(encoding="utf-8"))]


def write_all(record: Record, target: Path) -> bool:
    """Writes the pages and the chart below `target`. Returns whether the record has all figures."""
    (target / CHART).parent.mkdir(parents=True, exist_ok=True)
    bars = chart_bars(record)
    if bars:
        note = f"Logarithmic scale; 1× means equal. Includes the {SMALLEST} smallest advantages of the full table."
        (target / CHART).write_text(chart.svg(f"zkd's advantage over {APACHE}", note, bars), encoding="utf-8")
    write_region(ROOT / PAGE, target / PAGE, page_text(record))
    write_interfaces(record, target / PAGE)
    write_region(ROOT / README, target / README, readme_text(record))
    progress(f"wrote {PAGE}, {README} and {CHART} in {target}")
    missing = dict.fromkeys(line.row for line in LINES if any(value(record, line, kind) is None for kind in line.kinds))
    if not interfaces_table.is_complete(record):
        missing["interfaces"] = None
    if missing:
        progress(f"some figures are missing; to measure them, repeat the command with --only {','.join(missing)}")
    return not missing


def write_measured(record: Record, page: Path) -> None:
    """Writes the tables that the record has figures of, and leaves the other alone."""
    if any(line.row in record.rows for line in LINES):
        write_region(page, page, page_text(record))
    write_interfaces(record, page)


def write_interfaces(record: Record, page: Path) -> None:
    names = [row.name for row in interfaces_table.measured_rows(record)]
    if not names:
        return
    sentences = []
    for run in record.runs:
        if any(record.run_of[name] is run for name in names):
            build = f", built with `--profile {run['profile']}`" if run.get("profile") else ""
            sentences.append(f"Measured with `{run['command']}` on {run['day']}, at commit {run['commit']}{build}. Machine: {run['machine']}. "
                             f"Java: {run['java']}, with `{run['java_options']}`. Rounds per figure: {run['rounds']}.")
    sentences += table.other_processes([record.rows[name] for name in names])
    write_region(page, page, f"{interfaces_table.markdown(record)}\n\n{wrapped(' '.join(sentences))}", INTERFACE_MARKERS)


def write_region(source: Path, target: Path, text: str, markers: tuple[str, str] = MAIN_MARKERS) -> None:
    begin, end = markers
    new, count = region(markers).subn(lambda _: f"{begin}\n\n{text}\n\n{end}", source.read_text(encoding="utf-8"))
    if count != 1:
        raise SystemExit(f"{source} must have the lines {begin} and {end} once")
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_text(new, encoding="utf-8")


def values(record: Record, line: Line, kind: str) -> list[float]:
    """The figure in each round."""
    found: list[float] = table.values_of(record.rows.get(line.row, {}).get(kind, []), line.key)
    return found


def value(record: Record, line: Line, kind: str) -> float | None:
    found = values(record, line, kind)
    return statistics.median(found) if found else None


def is_unsteady(record: Record, line: Line) -> bool:
    """Whether the rounds of zkd or of Apache differ tenfold."""
    rounds = (values(record, line, kind) for kind in ("zkd", APACHE))
    return any(max(found) >= SPREAD_MAX * min(found) for found in rounds if found)


def advantage(record: Record, line: Line) -> float | None:
    if is_unsteady(record, line):
        return None
    return table.advantage(value(record, line, "zkd"), value(record, line, APACHE), line.figure)


def is_within_noise(record: Record, line: Line) -> bool:
    """Whether the ranges of zkd and Apache overlap, so that the rounds do not show which is better."""
    of_zkd = values(record, line, "zkd")
    of_apache = values(record, line, APACHE)
    return min(of_zkd) <= max(of_apache) and min(of_apache) <= max(of_zkd)


def advantage_cell(record: Record, line: Line) -> str:
    times = advantage(record, line)
    text: str = table.factor(times)
    return f"{text} (within noise)" if times and is_within_noise(record, line) else text


def filled_in(record: Record, line: Line, title: str) -> str:
    """The title with the values of its fields, or with question marks if the row is missing."""
    reports = [report for some in record.rows.get(line.row, {}).values() for report in some]
    return title.format(**reports[0]) if reports else re.sub("{.*?}", "?", title)


def cell(record: Record, line: Line, kind: str) -> str:
    """The median, and in parentheses the lowest and the highest round."""
    found = values(record, line, kind)
    if not found:
        return "not measured" if kind in line.kinds else "–"
    median = statistics.median(found)
    scale = line.figure.scale
    unit = line.figure.unit
    while unit in LARGER_UNITS and median / scale >= 1000:
        scale *= 1000
        unit = LARGER_UNITS[unit]
    text: str = table.with_unit(rounded(median / scale, unit), unit)
    if len(found) == 1:
        return f"{text} (one round)"
    lowest = rounded(min(found) / scale, unit)
    highest = rounded(max(found) / scale, unit)
    return text if lowest == highest else f"{text} ({lowest}–{highest})"


def rounded(number: float, unit: str) -> str:
    """With three significant digits: repeated runs differ by more than that."""
    number = float(f"{number:.3g}")
    is_count = not unit and number.is_integer()
    if abs(number) >= 100 or is_count:
        return f"{number:,.0f}"
    return f"{number:.1f}" if abs(number) >= 10 else f"{number:.2f}"


def page_text(record: Record) -> str:
    lines = table.head(["Workload and figure", "zkd", APACHE, "Baseline (stub)", "Advantage"])
    for title, section in SECTIONS.items():
        lines.append(table.line([f"**{filled_in(record, section[0], title)}**", "", "", "", ""]))
        lines += [table.line([filled_in(record, line, line.title), *(cell(record, line, kind) for kind in ("zkd", APACHE, "floor")),
                              advantage_cell(record, line)]) for line in section]
    return "\n\n".join(["\n".join(lines), "### Hardware and versions", *map(wrapped, provenance(record))])


def provenance(record: Record) -> list[str]:
    """A paragraph for each run that the table has figures of."""
    names = [name for name in dict.fromkeys(line.row for line in LINES) if name in record.rows]
    used = [(run, some) for run in record.runs if (some := [name for name in names if record.run_of[name] is run])]
    paragraphs = []
    for number, (run, some) in enumerate(used):
        which = "All figures" if len(used) == 1 else "The figures" if number == 0 else "The figures of " + ", ".join(f"`{name}`" for name in some)
        exception = ", except those named below," if number == 0 and len(used) > 1 else ""
        heap = f" (large tree: `{large.HEAP}`)" if any(name.startswith("large-") for name in some) else ""
        paragraphs.append(
            f"{which}{exception} come from one run of `{run['command']}` on {run['day']}, which took {duration(run['elapsed'])}, at commit "
            f"{run.get('commit', 'unknown')}. Machine: {run['machine']}. Java: {run['java']}, with `{run['java_options']}`{heap}. "
            f"Rounds per figure: {run['rounds']}; a load runs for {run['seconds']:g} s in each.")
    return paragraphs + table.other_processes([record.rows[name] for name in names])


def duration(seconds: float) -> str:
    return f"{seconds / 60:.0f} minutes" if seconds >= 120 else f"{seconds:.0f} s"


def wrapped(paragraph: str) -> str:
    return textwrap.fill(paragraph, TEXT_WIDTH, break_long_words=False, break_on_hyphens=False)


def readme_text(record: Record) -> str:
    lines = table.head(["", "zkd", APACHE])
    lines += [table.line([filled_in(record, line, line.label), cell(record, line, "zkd"), cell(record, line, APACHE)])
              for line in LINES if line.is_headline]
    image = [f"![Bar chart of zkd's advantage over {APACHE} in each workload]({CHART})"] if chart_bars(record) else []
    runs = [record.run_of[line.row] for line in LINES if line.is_headline and line.row in record.rows]
    machines = " and on ".join(dict.fromkeys(run["machine"] for run in runs))
    commits = " and ".join(dict.fromkeys(run.get("commit", "unknown") for run in runs))
    conditions = f"Medians, with the range of the rounds. Measured at commit {commits}, on {machines}."
    return "\n\n".join([*image, "\n".join(lines), wrapped(conditions)])


def chart_bars(record: Record) -> list[tuple[str, float]]:
    """The largest advantage first."""
    found = sorted(((line, times) for line in LINES if (times := advantage(record, line))), key=lambda pair: pair[1])
    return [(filled_in(record, line, line.label), times) for at, (line, times) in enumerate(found) if line.in_chart or at < SMALLEST][::-1]
