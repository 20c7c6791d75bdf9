"""The stored results of suite.py, and the parts of the documents that are written from them.

A document marks such a part with the lines `<!-- suite: NAME -->` and `<!-- end -->`.
"""

import json
import pathlib
import re
import statistics
from collections.abc import Iterable
from typing import Any

from benches.suite_plots import plot
from benches.suite_rows import PLOTS, ROWS, Measured, number
from proof.clients.processes import ROOT

RESULTS = ROOT / "docs/benchmarks.json"
MISSING = "Not measured yet."

Result = dict[str, Any]


def load() -> dict[str, Result]:
    return json.loads(RESULTS.read_text())


def store(name: str, result: Result) -> None:
    """Keeps what a failed section has measured, too, unless that would replace a complete result."""
    results = load()
    if result["is_complete"] or not results.get(name, {}).get("is_complete"):
        results[name] = result
    text = json.dumps({name: results[name] for name in ROWS if name in results}, indent=1)
    # The rounds of a row go on one line.
    RESULTS.write_text(re.sub(r"\[\n[][\s\d.,e+-]*\]", lambda rounds: json.dumps(json.loads(rounds[0])), text) + "\n")


def sides(name: str, result: Result) -> list[str]:
    if name == "scale":
        return ["a million keys", "100,000 keys"]
    return ["Quorate", result["peer"]] if result["peer"] else ["Quorate"]


def measured(name: str, result: Result) -> list[Measured]:
    """Returns the rows that have a ratio, or that need none."""
    rows = [Measured(row, *result["rounds"].get(row.key, ([], []))) for row in ROWS[name]]
    return [it for it in rows if it.ours and (len(sides(name, result)) == 1 or min(it.theirs, default=0) > 0)]


def markdown(heading: list[str], alignment: str, rows: Iterable[list[str]]) -> str:
    rule = ["---:" if side == ">" else "---" for side in alignment]
    lines = [f"| {' | '.join(cells)} |" for cells in (heading, rule, *rows)]
    return "\n".join(lines) if len(lines) > 2 else MISSING


def figures(it: Measured) -> list[str]:
    medians = [statistics.median(it.ours), statistics.median(it.theirs)] if it.theirs else []
    return list(map(number, [*medians, it.value]))


def cells(it: Measured) -> list[str]:
    rounds = it.rounds
    spread = f"{number(min(rounds))} to {number(max(rounds))} ({len(rounds)})" if len(rounds) > 1 else ""
    goal = ""
    if it.row.goal is not None:
        goal = f"{'≥' if it.row.is_rate else '≤'} {it.row.goal:g}: {'**missed**' if it.is_missed else 'met'}"
    return [it.row.label, *figures(it), spread, goal]


def table(name: str, result: Result) -> str:
    columns = sides(name, result)
    columns += ["ratio", "range (rounds)"] if len(columns) > 1 else ["range (rounds)"]
    text = markdown(["", *columns, "goal"], f"<{'>' * len(columns)}<", map(cells, measured(name, result)))
    return text if result["is_complete"] else f"{text}\n\nThis measurement failed before its end."


def runs(results: dict[str, Result]) -> str:
    names: dict[tuple[str, ...], list[str]] = {}
    for name, result in results.items():
        names.setdefault((result["date"], result["commit"], result["machine"]), []).append(f"`{name}`")
    return markdown(["sections", "date", "commit", "machine"], "<<<<", ([", ".join(it), *run] for run, it in names.items()))


def headlines(results: dict[str, Result]) -> str:
    rows = ([result["peer"], it.row.label, *figures(it)] for name, result in results.items() if result["is_complete"]
            for it in measured(name, result) if it.row.is_in_readme)
    return markdown(["beside", "", "Quorate", "peer", "ratio"], "<<>>>", rows)


def filled(page: pathlib.Path, blocks: dict[str, str]) -> str:
    text = page.read_text()
    for name, block in blocks.items():
        before, start, rest = text.partition(f"<!-- suite: {name} -->\n")
        old, end, after = rest.partition("<!-- end -->\n")
        if not end or "<!--" in old:
            raise SystemExit(f"{page} lacks a marker of the block `{name}`")
        text = before + start + (f"\n{block}\n\n" if block else "") + end + after
    return text


def outdated() -> dict[pathlib.Path, str]:
    """Returns the files that do not agree with the results, each with the text that it should have."""
    results = load()
    texts = {}
    blocks = {name: table(name, results[name]) if name in results else MISSING for name in ROWS} | {"runs": runs(results)}
    for name, sections in PLOTS.items():
        present = [(section, results[section]) for section in sections if section in results]
        blocks[f"plot of {name}"] = ""
        if rows := [it for section in present for it in measured(*section) if not it.row.is_detail]:
            title = "Ratio of " + " to ".join(sides(*present[0]))
            texts[ROOT / f"docs/figures/bench-{name}.svg"] = plot(title, rows)
            blocks[f"plot of {name}"] = f"![{title}](figures/bench-{name}.svg)"
    for page, parts in ("docs/benchmarks.md", blocks), ("README.md", {"headlines": headlines(results)}):
        texts[ROOT / page] = filled(ROOT / page, parts)
    return {path: text for path, text in texts.items() if not path.exists() or path.read_text() != text}


def write() -> None:
    for path, text in outdated().items():
        path.write_text(text)
