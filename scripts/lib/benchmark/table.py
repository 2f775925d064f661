"""Prints the reports as tables in Markdown: medians, ranges and ratios."""

import statistics

from . import rows
from .bench import OTHERS_PERCENT_MAX
from .record import Record

TITLES = {
    "standalone": "Standalone server: get and set", "operations": "Standalone server: other operations", "three": "Three servers",
    "one": "One client, one request at a time", "tls": "Mutual TLS",
    "volumes": "Flushes that take longer", "threads": "Four client threads",
    "recipes": "Lists, locks and registries", "zones": "Writes across zones", "bystanders": "Delay of other clients",
    "regions": "Three regions", "big": "Long lists and large values", "watch": "Watches",
    "memory": "Memory, startup and snapshots", "tree": "The tree of a large installation", "idle": "Idle sessions",
    "large": "A large tree", "huge": "A very large tree, zkd alone",
    "latency": "Tail latency during snapshots, near zkd's maximum rate",
    "latency-low": "Tail latency during snapshots, at a rate that every server sustains", "failover": "Failover time",
    "flood": "Small writes beside a flood",
    "robust": "Slow clients, disks and followers", "backup": "Backups", "interfaces": "Tools and the admin API", "scaling": "Scaling",
}


def markdown(record):
    """All tables of the record, in the order of TITLES."""
    lines = []
    for group, title in TITLES.items():
        found = [row for row in rows.ROWS if row.group.removesuffix("-large") == group and row.name in record.rows]
        if found:
            layout = {"scaling": scaling, "interfaces": by_tree}.get(group, plain)
            lines += [f"### {title}", "", *layout(record, found), ""]
    return "\n".join([*lines, *conditions(record)]) + "\n"


def plain(record, found):
    """A table with a line for each figure of each row."""
    kinds = kinds_of(record, found)
    apaches = [kind for kind in kinds if kind.startswith("Apache") or kind == "baseline"]
    lines = head(["", *kinds, *(f"advantage over {kind}" for kind in apaches), "generator"])
    for title, row, figure, medians in figures_of(record, found):
        lines.append(line([
            title,
            *(cell(record.rows[row.name].get(kind, []), figure) for kind in kinds),
            *(ahead(medians, kind, figure) for kind in apaches),
            share(medians) if figure.key == rows.CPU.key else "",
        ]))
    return lines


def figures_of(record, found):
    """(title, row, figure, {kind: medians}) of every figure that was measured for at least one kind."""
    for row in found:
        reports = record.rows[row.name]
        medians = {kind: medians_of(some) for kind, some in reports.items()}
        title = row.title.format(**{"processes": 1} | (reports.get("zkd") or next(iter(reports.values())))[0])
        for figure in row.figures:
            if any(figure.key in some for some in medians.values()):
                yield f"{title}: {figure.title}", row, figure, medians


def median(medians, figure):
    if figure.key not in medians:
        return "–"
    return with_unit(number(medians[figure.key] / figure.scale), figure.unit)


def with_unit(text, unit):
    return text + unit if unit in ("/s", "") else f"{text} {unit}"


def scaling(record, found):
    """A table for each quantity that grows, with a line for each point and a column for each figure and kind."""
    lines = []
    for axis in dict.fromkeys(row.axis for row in found):
        some = [row for row in found if row.axis == axis]
        kinds = kinds_of(record, some)
        figures = some[0].figures
        lines += head([axis, *(f"{figure.title}, {kind}" for figure in figures for kind in kinds)])
        for row in some:
            cells = [cell(record.rows[row.name].get(kind, []), figure) for figure in figures for kind in kinds]
            lines.append(line([f"{row.point:,}", *cells]))
        lines.append("")
    return lines[:-1]


def by_tree(record: Record, found: list[rows.Row]) -> list[str]:
    """A table with a line for each operation, tree and kind."""
    lines: list[str] = head(["", "tree", "server", *(figure.title for figure in rows.INTERFACE_FIGURES)])
    for row in found:
        reports = [((report["znodes"], report["shape"], kind), report) for kind, some in record.rows[row.name].items() for report in some]
        for case in sorted({case for case, _ in reports}):
            znodes, shape, kind = case
            rounds = [report for other, report in reports if other == case]
            lines.append(line([row.title, f"{znodes:,}, {shape}", kind, *(cell(rounds, figure) for figure in row.figures)]))
    return lines


def head(columns):
    return [line(columns), "| --- |" + " ---: |" * (len(columns) - 1)]


def line(cells):
    return "| " + " | ".join(cells) + " |"


def kinds_of(record, found):
    """zkd, Apache by version, floor."""
    kinds = {kind for row in found for kind in record.rows[row.name]}
    return sorted(kinds, key=lambda kind: (kind != "zkd", kind == "floor", kind))


def medians_of(reports):
    keys = {key for report in reports for key, value in report.items() if isinstance(value, (int, float))}
    return {key: statistics.median(values_of(reports, key)) for key in keys}


def values_of(reports, key):
    return [report[key] for report in reports if isinstance(report.get(key), (int, float))]


def cell(reports, figure):
    """The median, with the lowest and the highest value."""
    values = [value / figure.scale for value in values_of(reports, figure.key)]
    if not values:
        return "–"
    spread = f" ({number(min(values))}–{number(max(values))})" if len(values) > 1 else ""
    return median(medians_of(reports), figure) + spread


def number(value):
    digits = 0 if abs(value) >= 1000 else 1 if abs(value) >= 10 else 2
    return f"{value:,.{digits}f}"


def ahead(medians, kind, figure):
    return factor(advantage(medians.get("zkd", {}).get(figure.key), medians.get(kind, {}).get(figure.key), figure))


def advantage(zkd, other, figure):
    """How many times better zkd is. None unless both values are positive."""
    if not zkd or not other or zkd < 0 or other < 0:
        return None
    return zkd / other if figure.more_is_better else other / zkd


def factor(times):
    return "–" if times is None else f"{times:,.{0 if times >= 10 else 1 if times >= 2 else 2}f}×"


def share(medians):
    """The load generator's CPU time as a share of zkd's. With the other servers, which use more, it matters less."""
    zkd = medians.get("zkd", {})
    server, own = zkd.get("server_cpu_us_per_op"), zkd.get("bench_cpu_us_per_op")
    return f"{own / server:.0%} of zkd's" if server and own is not None else ""


def conditions(record):
    """Commands, machines and versions, and how busy other processes were."""
    lines = []
    machines = list(dict.fromkeys(f"{run['machine']}. {run['java']}, `{run['java_options']}`." for run in record.runs))
    for run in record.runs:
        # With several machines, each run names its own.
        machine = f", on {run['machine'].split(',')[0]}" if len({run["machine"] for run in record.runs}) > 1 else ""
        lines.append(f"Measured with `{run['command']}` on {run['day']}{machine}: {run['rounds']} alternating rounds, "
                     f"{run['seconds']:g} s each; median (min–max).")
    lines.extend(machines)
    lines.append("CPU is user and system time of all server processes per operation; the load generator runs on the same machine.")
    return lines + other_processes(record.rows.values())


def other_processes(measured):
    """A sentence on how busy other processes were, if these rows ({kind: reports}) tell."""
    others = [report["others_percent"] for some in measured for reports in some.values()
              for report in reports if "others_percent" in report]
    if not others:
        return []
    many = sum(one > OTHERS_PERCENT_MAX for one in others)
    return [f"Other processes used {statistics.median(others):.0f}% of a core in the median round of a load and {max(others):.0f}% in "
            f"the worst, and more than {OTHERS_PERCENT_MAX}% in {many} of {len(others)} rounds."]
