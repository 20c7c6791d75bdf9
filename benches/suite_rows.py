"""What the samples of suite.py mean: the rows of each section, their goals, and the arithmetic on their rounds."""

import dataclasses
import statistics

from benches.redis.speed import CASES, PIPELINES


@dataclasses.dataclass(frozen=True)
class Row:
    key: str
    label: str
    # A bound for the ratio, or for the figure itself in a section without a peer.
    goal: float | None = None
    is_in_readme: bool = False

    @property
    def is_rate(self) -> bool:
        """A rate should be high. All other figures are costs."""
        return self.key.endswith(".rate")

    @property
    def is_detail(self) -> bool:
        """A detail belongs to the row above it, and is not plotted."""
        return self.label.startswith("…")


@dataclasses.dataclass(frozen=True)
class Measured:
    row: Row
    ours: list[float]
    theirs: list[float]

    @property
    def value(self) -> float:
        """The ratio of the medians, or our median if there is no peer."""
        return statistics.median(self.ours) / statistics.median(self.theirs or [1])

    @property
    def rounds(self) -> list[float]:
        return [own / other for own, other in zip(self.ours, self.theirs)] or self.ours

    @property
    def is_missed(self) -> bool:
        goal = self.row.goal
        return goal is not None and (self.value < goal if self.row.is_rate else self.value > goal)


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 99.95 else f"{value:#.3g}"


def rate(load: str, label: str, goal: float | None = None, is_in_readme: bool = False, unit: str = "µs") -> list[Row]:
    return [Row(f"{load}.rate", label, goal, is_in_readme), Row(f"{load}.cpu", f"… processor time for each, {unit}")]


def calls(load: str, label: str, goal: float, is_in_readme: bool = False) -> list[Row]:
    return [*rate(load, label, goal, is_in_readme), Row(f"{load}.p99", "… p99, ms")]


CACHE_LABELS = {
    "get-sync": "GETs per second",
    "get-relayed": "GETs per second at a follower",
    "set-none": "SETs per second under `none`",
    "set-relayed": "SETs per second under `none` at a follower",
    "set-sync": "SETs per second under `sync`",
    "set-async": "SETs per second under `async`",
}

ROWS = {
    "etcd": [
        *calls("put-64", "puts per second, 64 clients", 4),
        *calls("put-1000", "puts per second, 1,000 clients", 5, is_in_readme=True),
        *calls("range-64", "linearizable reads per second, 64 clients", 5),
        *calls("range-1000", "linearizable reads per second, 1,000 clients", 5, is_in_readme=True),
        Row("memory.peak", "memory of a member under load, MB", 0.33, is_in_readme=True),
        Row("memory.anonymous", "… right afterwards, without mapped files, MB"),
    ],
    "updates": calls("update", "Kubernetes' updates per second, 256 clients", 5, is_in_readme=True),
    "watches": [
        Row("events.rate", "events per second to 1,000 watchers", 5, is_in_readme=True),
        Row("events.cpu", "the servers' processor time for an event, µs"),
        Row("delay.p99", "p99 of an event's delay at half of etcd's peak, ms", 0.25),
        Row("delay.p50", "… p50, ms"),
    ],
    "lists": [Row("list.cpu", "processor time for a list of 100,000 pods, s", 0.333), Row("list.seconds", "… duration, s")],
    "scale": [
        Row("put.cpu", "processor time of a put, µs", 1.3),
        Row("put.rate", "… puts per second"),
        Row("range.cpu", "processor time of a linearizable read, µs", 1.3),
        Row("range.rate", "… reads per second"),
    ],
    "keyspaces": [
        Row("create.seconds", "creating 1,000 keyspaces, 8 at a time, s"),
        Row("idle.memory", "memory of a member while they are idle, MiB", 60),
        Row("idle.cpu", "its processor time, % of a core", 0.3),
        Row("restart.seconds", "restart of all members, s", 2),
    ],
    "s3": [
        *rate("put-small", "PUTs of 4 KiB per second, 32 clients", is_in_readme=True),
        *rate("get-small", "GETs of 4 KiB per second, 32 clients"),
        *rate("put-large", "PUTs of 16 MiB, 4 clients, MiB per second", 1, is_in_readme=True, unit="ms"),
        *rate("get-large", "GETs of 16 MiB, 4 clients, MiB per second", unit="ms"),
    ],
    "kafka": [
        *rate("synced", "records per second, if Kafka syncs too", 1.5, is_in_readme=True),
        *rate("unsynced", "records per second, if only Quorate syncs", 0.5, is_in_readme=True),
    ],
    "cache": [
        Row(f"{name}-{pipeline}.rate", label if pipeline == 1 else f"{label}, pipelined", goal,
            is_in_readme=pipeline == 1 and name.endswith("-sync"))
        for name, label in CACHE_LABELS.items() for pipeline, goal in zip(PIPELINES, CASES[name].goals)
    ],
    "mirror": [
        Row("links.seconds", "16 downloads of 8 MiB over links of 100 Mbit/s, s", is_in_readme=True),
        Row("loopback.seconds", "16 downloads of 32 MiB over loopback, s"),
    ],
    "recovery": [
        Row("restart.seconds", "all members are killed and started again, s"),
        Row("hang.seconds", "the leader hangs with its connections open, s"),
    ],
}

# The sections in each plot.
PLOTS = {
    "etcd": ["etcd"],
    "kubernetes": ["updates", "watches", "lists"],
    **{name: [name] for name in ("scale", "s3", "kafka", "cache", "mirror", "recovery")},
}
