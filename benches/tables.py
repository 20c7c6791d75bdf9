"""The rows of the Markdown tables that the benchmarks print."""


def row(*cells: object) -> None:
    print("|", " | ".join(map(str, cells)), "|", flush=True)


def heading(*cells: str) -> None:
    print()
    row(*cells)
    row(*["---"] * len(cells))


def shown(figure: float | None) -> str:
    return "" if figure is None else f"{figure:,.0f}" if abs(figure) >= 100 else f"{figure:.3g}"


def at_most(what: str, figure: float, goal: float, valkey: float | None = None) -> None:
    row(what, shown(figure), shown(valkey), f"at most {shown(goal)}", "met" if figure <= goal else "missed")


def note(what: str, figure: float, valkey: float | None = None) -> None:
    row(what, shown(figure), shown(valkey), "none", "")
