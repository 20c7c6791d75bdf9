"""The run of one section of suite.py: its sizes, the order of its rounds, and where its samples go."""

import argparse
import dataclasses
import json
import pathlib
from collections.abc import Iterator, Sequence
from typing import TypeVar

from benches.etcd.side_by_side import ROUND_SECONDS, Report, Store
from proof.clients.processes import progress

OURS, THEIRS = range(2)
ROUNDS = 3
LONG_SECONDS = 30

T = TypeVar("T")


class Options(argparse.Namespace):
    program: str
    etcd: str
    minio: str
    valkey: str
    jars: pathlib.Path
    rabbitmq: pathlib.Path
    tpch: pathlib.Path
    quick: bool


@dataclasses.dataclass
class Run:
    """The run of one section."""

    options: Options
    samples: pathlib.Path
    long_rounds: int

    def size(self, full: T, quick: T) -> T:
        return quick if self.options.quick else full

    @property
    def seconds(self) -> float:
        return self.size(ROUND_SECONDS, 0.2)

    @property
    def long_seconds(self) -> int:
        return self.size(LONG_SECONDS, 1)

    def rounds(self, count: int = ROUNDS) -> range:
        return range(self.size(count, 1))

    def turns(self, sides: Sequence[T], count: int = ROUNDS) -> Iterator[tuple[int, T]]:
        """Yields both sides in each round. They take turns at going first."""
        for number in self.rounds(count):
            for side in number % 2, 1 - number % 2:
                yield side, sides[side]

    def record(self, side: int, load: str, **figures: float) -> None:
        progress(f"{load}, {('quorate', 'peer')[side]}: " + ", ".join(f"{name} {it:,.2f}" for name, it in figures.items()))
        with self.samples.open("a") as file:
            for name, value in figures.items():
                print(json.dumps([f"{load}.{name}", side, float(f"{value:.7g}")]), file=file)

    def record_calls(self, side: int, load: str, report: Report) -> None:
        self.record(side, load, rate=report["per_second"], cpu=report["cpu_us"], p99=report["latency_us"]["p99"] / 1e3)

    def sustain(self, stores: Sequence[Store], name: str, load: str, seconds: int = 0, **flags: object) -> None:
        for side, store in self.turns(stores, self.long_rounds):
            report = store.sustained(load, seconds or self.long_seconds, **flags)
            self.record_calls(side, name, report)
            self.record(side, name, slowest=report["latency_us"]["max"] / 1e3, failed=sum(report["errors"].values()),
                        compactions=report["compactions"])
