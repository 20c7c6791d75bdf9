"""The plots of suite.py: ratios on a logarithmic axis, as SVG. The same results always give the same bytes."""

import html
import math
import re
from collections.abc import Iterator

from benches.suite_rows import Measured, ratio

WIDTH = 860
MARGIN = 16
LEFT = 440
RIGHT = 770
TOP = 44
ROW_HEIGHT = 28

TICKS = [digit * 10.0**power for power in range(-3, 4) for digit in (1, 2, 5)]
MOST_TICKS = 10

# The plot has its own background, so it is readable on a page that does not follow the system's colour scheme.
STYLE = """
svg { --paper: #fff; --ink: #1f2328; --faint: #59636e; --grid: #d8dee4; --mark: #0969da; --worse: #bc4c00 }
@media (prefers-color-scheme: dark) {
  svg { --paper: #0d1117; --ink: #e6edf3; --faint: #9da7b3; --grid: #30363d; --mark: #58a6ff; --worse: #ffa657 }
}
text { font: 13px system-ui, sans-serif; fill: var(--ink, #000) }
.paper { fill: var(--paper, #fff) }
.strong { font-weight: 600 } .faint { font-size: 11px; fill: var(--faint, #666) }
.grid { stroke: var(--grid, #ddd) } .equal { stroke: var(--faint, #666) }
.mark { fill: var(--mark, #06d); stroke: var(--mark, #06d); stroke-width: 2 }
.worse { fill: var(--paper, #fff); stroke: var(--worse, #b40); stroke-width: 2 }
"""


class Axis:
    def __init__(self, rows: list[Measured]) -> None:
        values = [value for it in rows for value in (1, it.value, *it.rounds)]
        self.low = max((tick for tick in TICKS if tick < min(values) / 1.1), default=TICKS[0])
        self.high = min((tick for tick in TICKS if tick > max(values) * 1.1), default=TICKS[-1])

    def ticks(self) -> list[float]:
        ticks = [tick for tick in TICKS if self.low <= tick <= self.high]
        return ticks if len(ticks) <= MOST_TICKS else [tick for tick in ticks if tick in TICKS[::3]]

    def x(self, value: float) -> int:
        share = math.log(min(max(value, self.low), self.high) / self.low, self.high / self.low)
        return round(LEFT + share * (RIGHT - LEFT))


def text(x: int, y: int, words: str, style: str = "", anchor: str = "start") -> str:
    return f'<text x="{x}" y="{y}" class="{style}" text-anchor="{anchor}">{html.escape(words, quote=False)}</text>'


def mark(left: int, middle: int, right: int, y: int, style: str) -> str:
    return f'<g class="{style}"><path d="M{left} {y}H{right}"/><circle cx="{middle}" cy="{y}" r="4"/></g>'


def row(it: Measured, axis: Axis, y: int) -> Iterator[str]:
    # A ratio has no unit.
    yield text(MARGIN, y + 4, re.sub(r"`|, (s|ms|µs|MB|% of a core)$", "", it.row.label))
    yield mark(axis.x(min(it.rounds)), axis.x(it.value), axis.x(max(it.rounds)), y, "worse" if it.value < 1 else "mark")
    yield text(WIDTH - MARGIN, y + 4, f"{ratio(it.value)}×", "strong", "end")


def legend(rows: list[Measured], y: int) -> Iterator[str]:
    yield mark(LEFT, LEFT + 12, LEFT + 24, y, "mark") + text(LEFT + 30, y + 4, "median and range of rounds", "faint")
    if any(it.value < 1 for it in rows):
        yield mark(LEFT + 205, LEFT + 217, LEFT + 229, y, "worse") + text(LEFT + 235, y + 4, "below 1", "faint")


def plot(title: str, rows: list[Measured]) -> str:
    axis = Axis(rows)
    bottom = TOP + ROW_HEIGHT * len(rows)
    height = bottom + 28
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img">',
        f"<title>{html.escape(title)}</title><style>{STYLE}</style>",
        f'<rect width="{WIDTH}" height="{height}" rx="6" class="paper"/>',
        text(MARGIN, 26, title, "strong"),
        *legend(rows, 22),
    ]
    for tick in axis.ticks():
        parts.append(f'<path d="M{axis.x(tick)} {TOP}V{bottom}" class="{"equal" if tick == 1 else "grid"}"/>')
        parts.append(text(axis.x(tick), bottom + 16, f"{tick:g}×", "faint", "middle"))
    for at, it in enumerate(rows):
        parts += row(it, axis, TOP + ROW_HEIGHT * at + ROW_HEIGHT // 2)
    return "\n".join([*parts, "</svg>\n"])
