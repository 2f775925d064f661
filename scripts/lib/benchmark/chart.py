"""Draws zkd's advantage as horizontal bars on a logarithmic scale, in SVG."""

import itertools
import math
from xml.sax.saxutils import escape

from .table import factor

WIDTH, LABELS_WIDTH, RIGHT_MARGIN = 860, 490, 56
TOP, LINE_HEIGHT, BAR_HEIGHT, BOTTOM = 62, 22, 14, 34
# The chart has a background of its own, so it is readable even if the page's theme differs from the system's.
STYLE = """
text { font: 13px system-ui, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.title { font-size: 15px; font-weight: 600 } .note { fill: #59636e; font-size: 12px }
.page { fill: #ffffff; stroke: #d1d9e0 } .grid { stroke: #d1d9e0 } .axis { stroke: #59636e }
.ahead { fill: #0969da } .behind { fill: #bc4c00 }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .note { fill: #9198a1 }
  .page { fill: #0d1117; stroke: #3d444d } .grid { stroke: #3d444d } .axis { stroke: #9198a1 }
  .ahead { fill: #4493f8 } .behind { fill: #f0883e }
}
"""


def ticks(lowest: float, highest: float) -> list[float]:
    """Round values that enclose this range, and 1."""
    lowest, highest = min(lowest, 1), max(highest, 2)
    steps = (1, 2, 5) if highest / lowest < 300 else (1,)
    powers = range(math.floor(math.log10(lowest)), math.ceil(math.log10(highest)) + 1)
    values = [step * 10.0 ** power for power, step in itertools.product(powers, steps)]
    first, last = max(value for value in values if value <= lowest), min(value for value in values if value >= highest)
    return [value for value in values if first <= value <= last]


def svg(title: str, note: str, bars: list[tuple[str, float]]) -> str:
    """`bars` are pairs of a label and a positive factor. A factor below 1 points to the left."""
    scale = ticks(min(value for _, value in bars), max(value for _, value in bars))
    bottom = TOP + LINE_HEIGHT * len(bars)

    def x(value: float) -> float:
        return round(LABELS_WIDTH + (WIDTH - LABELS_WIDTH - RIGHT_MARGIN) * math.log(value / scale[0], scale[-1] / scale[0]), 1)

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" viewBox="0 0 {WIDTH} {bottom + BOTTOM}" role="img">',
        f"<title>{escape(title)}</title>",
        f"<style>{STYLE}</style>",
        f'<rect class="page" x="0.5" y="0.5" width="{WIDTH - 1}" height="{bottom + BOTTOM - 1}" rx="6"/>',
        f'<text class="title" x="16" y="26">{escape(title)}</text>',
        f'<text class="note" x="16" y="45">{escape(note)}</text>',
    ]
    for tick in scale:
        parts += [f'<path class="{"axis" if tick == 1 else "grid"}" d="M{x(tick)} {TOP - 4}V{bottom}"/>',
                  f'<text class="note" x="{x(tick)}" y="{bottom + 18}" text-anchor="middle">{tick:,g}×</text>']
    for number, (label, value) in enumerate(bars):
        top = TOP + LINE_HEIGHT * number
        left, right = sorted((x(1), x(value)))
        parts += [f'<text x="{LABELS_WIDTH - 10}" y="{top + 12}" text-anchor="end">{escape(label)}</text>',
                  f'<rect class="{"ahead" if value >= 1 else "behind"}" x="{left}" y="{top}" width="{right - left:.1f}" height="{BAR_HEIGHT}"/>',
                  f'<text x="{right + 5:.1f}" y="{top + 12}">{factor(value)}</text>']
    return "\n".join([*parts, "</svg>", ""])
