#!/usr/bin/env python3
"""Run the load of the whole stack on three members for a long time, and fail if any of their figures keeps growing.

    benches/stack/soak.py [--minutes N] [--valkey FOLDER]
    benches/stack/soak.py --minutes 9 --keep-records     # must fail

Keys are compacted, records are retained and the cache's keys live for a minute, and objects are overwritten. After
each minute the members sweep, which by themselves they do too seldom for a run of half an hour to level off.
The first third of the run is a warm-up. The last third must not exceed the second.
Needs kcat and the example s3-load. Listens on loopback only, and ends what it has started.
"""

import argparse
import contextlib
import dataclasses
import os
import pathlib
import signal
import statistics
import sys
from collections.abc import Callable, Sequence

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from benches.stack import servers
from benches.stack.load import PROTOCOLS, connected
from benches.tables import heading, row, shown
from proof.clients.processes import QUORATE, Failure, program, require, run

ROUND_SECONDS = 60
LEAST_MINUTES = 9


@dataclasses.dataclass(frozen=True)
class Bound:
    """How the rounds of a third are summed up, and by how much the last third may exceed the second."""

    summary: Callable[[Sequence[float]], float]
    factor: float
    addend: float = 0

    def is_exceeded(self, samples: Sequence[float]) -> bool:
        third = len(samples) // 3
        return self.summary(samples[-third:]) > self.factor * self.summary(samples[-2 * third : -third]) + self.addend


# Sizes rise and fall with checkpoints and sweeps, so their peaks are compared. One slow sync can decide a round's p99.
BOUNDS = {
    "memory, MB": Bound(max, 1.05),
    "disk, MB": Bound(max, 1.05),
    "descriptors": Bound(max, 1, addend=3),
    **{f"{protocol}: p99, ms": Bound(statistics.median, 1.5, addend=2) for protocol in PROTOCOLS},
}


def growing(rounds: Sequence[Sequence[float]]) -> list[str]:
    return [name for (name, bound), samples in zip(BOUNDS.items(), zip(*rounds)) if bound.is_exceeded(samples)]


def check_planted_growth() -> None:
    """Each figure in turn grows steadily: a size by a fifth, and a delay twentyfold. The others only rise and fall."""
    for leaking in BOUNDS:
        growth = 2000 if "p99" in leaking else 20
        rounds = [[100 - 5 * (minute % 5) + (name == leaking) * growth * minute / 30 for name in BOUNDS] for minute in range(30)]
        require(growing(rounds) == [leaking], f"a planted growth of `{leaking}` is not found, or not alone")


def allocated_mb(folder: pathlib.Path) -> float:
    total = 0
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            total += 512 * path.stat().st_blocks
    return total / 1e6


def soak(options: argparse.Namespace) -> None:
    rounds = []
    heading("minute", *BOUNDS)
    with servers.quorate(options.program, not options.keep_records) as stack, connected(stack, options.valkey) as load:
        for minute in range(1, options.minutes + 1):
            p99s = load.round(ROUND_SECONDS)
            descriptors = sum(len(os.listdir(f"/proc/{member.pid}/fd")) for member in stack.processes)
            rounds.append([stack.resident_mb(), allocated_mb(stack.keys.folder), descriptors, *p99s.values()])
            row(minute, *map(shown, rounds[-1]))
            run(stack.keys.client_command("files", "sweep"))
    require(not growing(rounds), f"these have kept growing: {'; '.join(growing(rounds))}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", type=program, default=str(QUORATE))
    parser.add_argument("--valkey", default="", help="the folder of Valkey's programs (default: on PATH)")
    parser.add_argument("--minutes", type=int, default=30)
    parser.add_argument("--keep-records", action="store_true", help="a planted bug: the topic has no retention")
    options = parser.parse_args()
    if options.minutes < LEAST_MINUTES:
        parser.error(f"nothing levels off in less than {LEAST_MINUTES} minutes")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        check_planted_growth()
        soak(options)
    except Failure as failure:
        raise SystemExit(str(failure)) from None


if __name__ == "__main__":
    main()
