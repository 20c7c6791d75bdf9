"""What the samples of suite.py mean: the rows of each section, and the arithmetic on their rounds."""

import dataclasses
import statistics

from benches.redis.speed import PIPELINES


@dataclasses.dataclass(frozen=True)
class Row:
    key: str
    label: str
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
    def figures(self) -> list[float]:
        """The median of each side. The slowest request is that of all rounds, since a median would hide a stall."""
        is_slowest = self.row.key.endswith(".slowest")
        return [max(side) if is_slowest else statistics.median(side) for side in (self.ours, self.theirs) if side]

    def advantage(self, own: float, other: float) -> float:
        """The ratio in which more is better."""
        return own / other if self.row.is_rate else other / own

    @property
    def value(self) -> float:
        return self.advantage(*self.figures)

    @property
    def rounds(self) -> list[float]:
        """The ratio in each round, or our figures if there is no peer. A single round of the peer gives one ratio."""
        if len(self.theirs) == 1:
            return [self.value]
        return list(map(self.advantage, self.ours, self.theirs)) or self.ours


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 99.95 else f"{value:#.3g}"


def ratio(value: float) -> str:
    """Two significant digits: rounds differ too much for a third."""
    rounded = float(f"{value:.2g}")
    return f"{rounded:,.0f}" if rounded >= 10 else f"{rounded:#.2g}"


def rate(load: str, label: str, is_in_readme: bool = False, unit: str = "µs") -> list[Row]:
    return [Row(f"{load}.rate", label, is_in_readme), Row(f"{load}.cpu", f"… processor time for each, {unit}")]


def calls(load: str, label: str, is_in_readme: bool = False) -> list[Row]:
    return [*rate(load, label, is_in_readme), Row(f"{load}.p99", "… p99, ms")]


def slowest(load: str) -> Row:
    """Each load with long rounds has this row, if its tool reports the figure."""
    return Row(f"{load}.slowest", "… slowest request, ms")


def commands(name: str, label: str) -> list[Row]:
    single, pipelined = (f"{name}-{pipeline}" for pipeline in PIPELINES)
    return [
        Row(f"{single}.rate", label, is_in_readme=name in ("get-sync", "get-relayed", "set-sync")),
        *([slowest(single)] if name == "set-sync" else []),
        Row(f"{pipelined}.rate", f"{label}, pipelined"),
    ]


def busiest(load: str, label: str) -> list[Row]:
    return [Row(f"{load}.busiest", f"{label}: the busiest member, % of a core"), Row(f"{load}.total", "… all members together")]


CACHE_LABELS = {
    "get-sync": "GETs per second at the leader",
    "get-relayed": "GETs per second at a follower",
    "set-none": "SETs per second under `none`",
    "set-relayed": "SETs per second under `none` at a follower",
    "set-sync": "SETs per second under `sync`",
    "set-async": "SETs per second under `async`",
}

ROWS = {
    "stack": [
        Row("load.memory", "memory of all servers under load, MB"),
        Row("load.cpu", "processor time under load, % of a core"),
        Row("idle.cpu", "processor time without load, % of a core"),
        Row("start.seconds", "from the start until all protocols are served, s"),
        Row("p99.keys", "p99 of keys, ms"),
        Row("p99.objects", "p99 of objects, ms"),
        Row("p99.records", "p99 of a record's way to its consumer, ms"),
        Row("p99.cache", "p99 of the cache, ms"),
    ],
    "etcd": [
        *calls("put-64", "puts per second, 64 clients, without compaction"),
        *calls("put-1000", "puts per second, 1,000 clients", is_in_readme=True),
        slowest("put-1000"),
        *calls("range-64", "linearizable reads per second, 64 clients"),
        *calls("range-1000", "linearizable reads per second, 1,000 clients", is_in_readme=True),
        Row("memory.peak", "memory of a member under load, MB", is_in_readme=True),
        Row("memory.anonymous", "… right afterwards, without mapped files, MB"),
    ],
    "values": [*calls("put", "puts of 2 KiB per second, 256 clients"), slowest("put")],
    "updates": [*calls("update", "Kubernetes' updates per second, 256 clients", is_in_readme=True), slowest("update")],
    "watches": [
        Row("events.rate", "events per second to 1,000 watchers", is_in_readme=True),
        Row("events.cpu", "the servers' processor time for an event, µs"),
        Row("delay.p99", "p99 of an event's delay at half of etcd's peak, ms"),
        Row("delay.p50", "… p50, ms"),
    ],
    "lists": [Row("list.cpu", "processor time for a list of 100,000 pods, s"), Row("list.seconds", "… duration, s")],
    "scale": [
        Row("put.cpu", "processor time of a put, µs"),
        Row("put.rate", "… puts per second"),
        Row("range.cpu", "processor time of a linearizable read, µs"),
        Row("range.rate", "… reads per second"),
    ],
    "tenfold": [
        Row("put.cpu", "a put of 2 KiB among 100,000 keys, µs"),
        Row("update.cpu", "Kubernetes' update among 100,000 keys, µs"),
        Row("put-large.cpu", "a PUT of 16 MiB among 160 objects, ms"),
        Row("get-large.cpu", "a GET of one of the first 16, ms"),
        Row("batches.cpu", "a record in batches of 1 MB, beside 4 GB of others, µs"),
        Row("reading.cpu", "reading one of the oldest 400,000 records from the disk, µs"),
        Row("set.cpu", "a pipelined `SET` under `none` among a million keys, µs"),
        Row("jobs.cpu", "a job of BullMQ beside a million keys, µs"),
        Row("hset.cpu", "`HSET` among a million fields, µs"),
        Row("hset-script.cpu", "the same in a script, µs"),
        Row("zincrby.cpu", "`ZINCRBY` among a million members, µs"),
        Row("zincrby-script.cpu", "the same in a script, µs"),
        Row("zpopmin.cpu", "`ZPOPMIN`, µs"),
    ],
    "keyspaces": [
        Row("create.seconds", "creating 1,000 keyspaces, 8 at a time, s"),
        Row("idle.memory", "memory of a member while they are idle, MiB"),
        Row("idle.cpu", "its processor time, % of a core"),
        Row("restart.seconds", "restart of all members, s"),
    ],
    "members": [
        *busiest("cache", "a sharded cache"),
        *busiest("topic", "a topic"),
        *busiest("objects", "objects of 1 MiB"),
        *busiest("large_objects", "objects of 4 MiB"),
        *busiest("keyspaces", "30 keyspaces"),
    ],
    "s3": [
        *rate("put-small", "PUTs of 4 KiB per second, 32 clients", is_in_readme=True),
        slowest("put-small"),
        *rate("get-small", "GETs of 4 KiB per second, 32 clients"),
        *rate("put-large", "PUTs of 16 MiB, 4 clients, MiB per second", is_in_readme=True, unit="ms"),
        slowest("put-large"),
        *rate("get-large", "GETs of 16 MiB, 4 clients, MiB per second", unit="ms"),
    ],
    "erasure": [
        Row("space.percent", "space, % of the objects' size"),
        *rate("coded", "GETs of 16 MiB, 4 clients, MiB per second", unit="ms"),
        *rate("degraded", "the same without one member or folder", unit="ms"),
        *rate("copies", "the same while Quorate still has copies", unit="ms"),
    ],
    "kafka": [
        *rate("synced", "records per second, if Kafka syncs too", is_in_readme=True),
        slowest("synced"),
        *rate("unsynced", "records per second, if only Quorate syncs", is_in_readme=True),
        slowest("unsynced"),
        *rate("batches", "records per second in batches of 1 MB, if only Quorate syncs", is_in_readme=True),
        slowest("batches"),
    ],
    "bulk": [
        *rate("batches", "records per second in batches of 1 MB, if Kafka syncs too"),
        slowest("batches"),
        Row("reading.rate", "records per second of a backlog on the disk"),
    ],
    "cache": [row for name, label in CACHE_LABELS.items() for row in commands(name, label)],
    "collections": [
        Row("fill-hash.cpu", "`HSET` of a new field, µs"),
        Row("hset.cpu", "`HSET` of a field that exists, µs"),
        Row("hset-script.cpu", "the same in a script, µs"),
        Row("fill-sorted.cpu", "`ZADD` of a new member, µs"),
        Row("zincrby.cpu", "`ZINCRBY`, µs"),
        Row("zincrby-script.cpu", "the same in a script, µs"),
        Row("zpopmin.cpu", "`ZPOPMIN`, µs"),
    ],
    "memory": [Row("key.memory", "memory for a key under `sync`, bytes")],
    "jobs": rate("jobs", "BullMQ's jobs per second"),
    "queues": [
        *rate("one-quorum", "messages per second through a queue, beside a quorum queue", is_in_readme=True),
        *rate("one-classic", "the same beside a classic queue, which has one copy"),
        *rate("hundred-quorum", "messages per second through 100 queues, beside quorum queues"),
        *rate("hundred-classic", "the same beside 100 classic queues"),
        Row("lone-quorum.p99", "p99 of a lone message's delay, ms"),
        Row("lone-quorum.p50", "… p50, ms"),
        Row("declare-quorum.seconds", "declaring 1,000 queues, s"),
        Row("idle-quorum.memory", "memory of an idle member, MB"),
    ],
    "backlog": [
        Row("backlog.memory", "memory of a member while a million messages wait, MB"),
        Row("backlog.peak", "… its peak, MB"),
    ],
    "mirror": [
        Row("links.seconds", "16 downloads of 8 MiB over links of 100 Mbit/s, s", is_in_readme=True),
        Row("loopback.seconds", "16 downloads of 32 MiB over loopback, s", is_in_readme=True),
    ],
    "recovery": [
        Row("restart.seconds", "all members are killed and started again, s"),
        Row("hang.seconds", "the leader hangs with its connections open, s"),
    ],
    "tpch": [
        Row("scale-1.seconds", "the 22 queries of TPC-H at scale 1, s"),
        Row("scale-10.seconds", "the 22 queries of TPC-H at scale 10, s", is_in_readme=True),
        Row("scale-10.memory", "… peak memory, MB"),
    ],
    "spark": [
        Row("scale-1.seconds", "TPC-H on a cluster at scale 1, s"),
        Row("scale-10.seconds", "TPC-H on a cluster at scale 10, s", is_in_readme=True),
    ],
}

# The sections in each plot.
PLOTS = {
    "etcd": ["etcd"],
    "queues": ["queues", "backlog"],
    "kubernetes": ["updates", "watches", "lists"],
    **{name: [name] for name in ("stack", "scale", "members", "s3", "kafka", "cache", "mirror", "recovery")},
}
