"""The stored results of suite.py, and the parts of the documents that are written from them.

A document marks such a part with the lines `<!-- suite: NAME -->` and `<!-- end -->`.
"""

import json
import pathlib
import re
from collections.abc import Iterable, Iterator
from typing import Any

from benches.suite_plots import plot
from benches.suite_rows import PLOTS, ROWS, Measured, number, ratio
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
    if name == "tenfold":
        return ["this much data", "a tenth of it"]
    if name == "stack":
        return ["Quorate", "four systems"]
    if name == "members":
        return ["nine members", "three members"]
    return ["Quorate", result["peer"]] if result["peer"] else ["Quorate"]


def measured(name: str, result: Result) -> list[Measured]:
    """Returns the rows that have a ratio, or that need none."""
    rows = [Measured(row, *result["rounds"].get(row.key, ([], []))) for row in ROWS[name]]
    return [it for it in rows if it.ours and (len(sides(name, result)) == 1 or (it.theirs and min(it.ours + it.theirs) > 0))]


def markdown(heading: list[str], alignment: str, rows: Iterable[list[str]]) -> str:
    rule = ["---:" if side == ">" else "---" for side in alignment]
    lines = [f"| {' | '.join(cells)} |" for cells in (heading, rule, *rows)]
    return "\n".join(lines) if len(lines) > 2 else MISSING


def figures(it: Measured) -> list[str]:
    cells = list(map(number, it.figures))
    if it.theirs:
        text = ratio(it.value)
        cells.append(f"**{text}**" if text.startswith("0") else text)
    return cells


def cells(it: Measured) -> list[str]:
    rounds = it.rounds
    shown = ratio if it.theirs else number
    spread = f"{shown(min(rounds))} to {shown(max(rounds))} " if len(rounds) > 1 else ""
    return [it.row.label, *figures(it), f"{spread}({len(rounds)})"]


def warnings(name: str, result: Result) -> Iterator[str]:
    """Yields what a reader must know in order to judge the figures, also in the README."""
    if not result["is_complete"]:
        yield f"The measurement `{name}` failed before its end."
    for key, samples in result["rounds"].items():
        for side, values in zip(sides(name, result), samples):
            if key.endswith(".failed") and any(values):
                yield f"In `{name}`, {sum(values):,.0f} writes to {side} failed. Rates and latencies leave them out."
            if key == "warmup.is_capped" and any(values):
                yield f"{side} was still getting faster when its warm-up ended, so the ratios beside it may be too high."


def table(name: str, result: Result) -> str:
    columns = sides(name, result)
    columns += ["ratio", "range (rounds)"] if len(columns) > 1 else ["range (rounds)"]
    parts = [markdown(["", *columns], f"<{'>' * len(columns)}", map(cells, measured(name, result)))]
    _, warmups = result["rounds"].get("warmup.seconds", ([], []))
    parts += [f"{result['peer']} warmed up for {seconds:.0f} seconds." for seconds in warmups]
    if name == "stack":
        parts.append(f"The four systems are {result['peer']}.")
    return "\n\n".join([*parts, *warnings(name, result)])


def runs(results: dict[str, Result]) -> str:
    names: dict[tuple[str, ...], list[str]] = {}
    for name, result in results.items():
        names.setdefault((result["date"], result["commit"], result["machine"]), []).append(f"`{name}`")
    return markdown(["sections", "date", "commit", "machine"], "<<<<", ([", ".join(it), *run] for run, it in names.items()))


def headline_rows(name: str, result: Result) -> Iterator[list[str]]:
    rows = {it.row.key: it for it in measured(name, result)}
    for key, it in rows.items():
        if it.row.is_in_readme:
            slowest = rows.get(f"{key.partition('.')[0]}.slowest")
            label = it.row.label + (" (one round)" if len(it.theirs) == 1 else "")
            yield [result["peer"], label, *figures(it), " / ".join(map(number, slowest.figures)) if slowest else ""]


def headlines(results: dict[str, Result]) -> str:
    rows = (row for name, result in results.items() if result["is_complete"] for row in headline_rows(name, result))
    text = markdown(["beside", "", "Quorate", "peer", "ratio", "slowest write, ms: Quorate / peer"], "<<>>>>", rows)
    return "\n\n".join([text, *(warning for section in results.items() for warning in warnings(*section))])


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
            title = " beside ".join(sides(*present[0])) + ": more is better"
            texts[ROOT / f"docs/figures/bench-{name}.svg"] = plot(title, rows)
            blocks[f"plot of {name}"] = f"![{title}](figures/bench-{name}.svg)"
    of_readme = {"headlines": headlines(results), "plot of stack": blocks["plot of stack"].replace("(figures/", "(docs/figures/")}
    for page, parts in ("docs/benchmarks.md", blocks), ("README.md", of_readme):
        texts[ROOT / page] = filled(ROOT / page, parts)
    return {path: text for path, text in texts.items() if not path.exists() or path.read_text() != text}


def write() -> None:
    for path, text in outdated().items():
        path.write_text(text)
