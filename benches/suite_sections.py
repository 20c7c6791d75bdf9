"""The measurements of suite.py. Each records samples under the keys that suite_rows.py describes."""

import argparse
import contextlib
import dataclasses
import io
import json
import os
import pathlib
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TypeVar

from benches.etcd import keyspaces, recovery
from benches.etcd.side_by_side import ROUND_SECONDS, Report, Store, both
from benches.kafka.speed import rate_and_cost
from benches.mirror import speed as mirror
from benches.redis import speed as cache
from benches.s3 import speed as files
from proof.clients.kafka import servers as kafka
from proof.clients.kafka.load import Producer
from proof.clients.mirror.network import LOOPBACK, isolate, new_host
from proof.clients.mirror.servers import Nginx, Site
from proof.clients.processes import progress
from proof.clients.s3 import servers as files_servers

OURS, THEIRS = range(2)
ROUNDS = 5
FEWEST_ROUNDS = 3

T = TypeVar("T")


class Options(argparse.Namespace):
    program: str
    etcd: str
    minio: str
    valkey: str
    jars: pathlib.Path
    quick: bool


@dataclasses.dataclass
class Run:
    """The run of one section."""

    options: Options
    samples: pathlib.Path
    # After this time, rounds beyond the fewest are left out.
    deadline: float

    def size(self, full: T, quick: T) -> T:
        return quick if self.options.quick else full

    @property
    def seconds(self) -> float:
        return self.size(ROUND_SECONDS, 0.2)

    def rounds(self, count: int = ROUNDS) -> Iterator[int]:
        for number in range(self.size(count, 1)):
            if number >= FEWEST_ROUNDS and time.monotonic() > self.deadline:
                progress(f"out of time after {number} rounds")
                return
            yield number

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


def puts_and_reads(run: Run) -> None:
    keys = run.size(100_000, 1000)
    with both(run.options.program, run.options.etcd) as stores:
        for store in stores:
            store.fill(keys)
        # Memory comes first, while both have done the same work.
        for side, store in run.turns(stores):
            store.reset_peak()
            store.bench("mix", clients=1000, key_space=keys, total=keys // 5, puts=50)
            run.record(side, "memory", peak=store.peak_mb(), anonymous=store.memory_mb("RssAnon"))
        for store in stores:
            store.compact()
        for load in "put", "range":
            for clients in 64, 1000:
                for side, store in run.turns(stores):
                    report = store.timed(load, run.seconds, clients=clients, key_space=keys)
                    run.record_calls(side, f"{load}-{clients}", report)


def updates(run: Run) -> None:
    flags = {"clients": 256, "key_space": run.size(10_000, 1000)}
    with both(run.options.program, run.options.etcd) as stores:
        for store in stores:
            store.round("kubernetes update", total=1000, **flags)
        for side, store in run.turns(stores):
            run.record_calls(side, "update", store.timed("kubernetes update", run.seconds, **flags))


def watches(run: Run) -> None:
    watchers = 1000

    def watch(store: Store, updates: float, **flags: object) -> Report:
        total = max(round(updates), 10)
        return store.round("kubernetes watch", watchers=watchers, clients=16, key_space=1000, total=total, **flags)["watch"]

    with both(run.options.program, run.options.etcd) as stores:
        # Updates outrun their events, so a round is sized by the rate of the one before, and not ended by a clock.
        rates = [[watch(store, run.size(100, 10))["events_per_second"] / watchers] for store in stores]
        for side, store in run.turns(stores):
            report = watch(store, rates[side][-1] * run.seconds)
            rates[side].append(report["events_per_second"] / watchers)
            run.record(side, "events", rate=report["events_per_second"], cpu=report["server_cpu_us_per_event"])
        half = max(round(statistics.median(rates[THEIRS][1:]) / 2), 1)
        for side, store in run.turns(stores):
            delay = watch(store, half * run.seconds, rate=half)["delay_us"]
            run.record(side, "delay", p50=delay["p50"] / 1e3, p99=delay["p99"] / 1e3)


def lists(run: Run) -> None:
    pods = run.size(100_000, 2000)
    with both(run.options.program, run.options.etcd) as stores:
        for store in stores:
            progress(f"writing {pods:,} pods")
            store.round("kubernetes update", key_space=pods, total=1)
        for side, store in run.turns(stores):
            report = store.bench("kubernetes list", key_space=pods, total=1, limit=500)
            run.record(side, "list", cpu=report["cpu_us"] / 1e6, seconds=report["seconds"])


def scale(run: Run) -> None:
    program = run.options.program
    with Store([program, "serve"], program) as large, Store([program, "serve"], program) as small:
        sides = list(zip((large, small), run.size((1_000_000, 100_000), (10_000, 1000))))
        for store, keys in sides:
            store.fill(keys)
            store.compact()
        for load in "put", "range":
            for side, (store, keys) in run.turns(sides):
                store.warm_page_cache()
                before = store.read_from_disk_mb()
                report = store.timed(load, run.seconds, clients=1000, key_space=keys)
                disk_mb = store.read_from_disk_mb() - before
                run.record(side, load, cpu=report["cpu_us"], rate=report["per_second"], disk_mb=disk_mb)


def idle_keyspaces(run: Run) -> None:
    count = run.size(1000, 10)
    seconds = run.size(15, 0.3)

    def measure(cluster: keyspaces.Cluster) -> None:
        begun = time.monotonic()
        keyspaces.create_idle(cluster, count)
        run.record(OURS, "create", seconds=time.monotonic() - begun)
        time.sleep(seconds)
        memory, cpu = keyspaces.idle(cluster.members, seconds)
        run.record(OURS, "idle", memory=memory, cpu=cpu)
        for _ in run.rounds():
            run.record(OURS, "restart", seconds=keyspaces.restart(cluster, count))

    keyspaces.with_cluster(measure, run.options.program)


def objects(run: Run) -> None:
    sides = [(files_servers.Quorate, run.options.program), (files_servers.Minio, run.options.minio)]
    for cell, seconds in (files.large, 3), (files.small, 2):
        for side, (kind, program) in run.turns(sides):
            with kind(program) as servers:
                figures = (value for _, value in cell(servers, argparse.Namespace(seconds=run.size(seconds, 1))))
                for method in "put", "get":
                    run.record(side, f"{method}-{cell.__name__}", rate=next(figures), cpu=next(figures))


def topics(run: Run) -> None:
    options = kafka.Options(run.options.jars, pathlib.Path(run.options.program), etcd=None, heap="1g", rounds=ROUNDS, scale=1)

    def produce(cluster: kafka.Cluster, topic: str, warmup_seconds: int) -> Iterator[tuple[float, float]]:
        os.sync()
        cluster.create(topic, is_synced=topic == "synced")
        progress(f"{cluster.name}, {topic}: warming up")
        producer = Producer(cluster, topic)
        producer.run_for(0)
        producer.run_for(run.size(warmup_seconds, 0))
        for _ in run.rounds():
            yield rate_and_cost(producer, run.size(4, 0.5))
        producer.stop()

    with kafka.Quorate(options).running() as ours:
        for rate, cpu in produce(ours, "synced", 15):
            for topic in "synced", "unsynced":
                run.record(OURS, topic, rate=rate, cpu=cpu)
    with kafka.Kafka(options).running() as theirs:
        # Without syncs the brokers serve more requests, so their JVMs finish compiling sooner.
        for topic, warmup_seconds in ("unsynced", 60), ("synced", 15):
            for rate, cpu in produce(theirs, topic, warmup_seconds):
                run.record(THEIRS, topic, rate=rate, cpu=cpu)


def caches(run: Run) -> None:
    options = argparse.Namespace(binary=run.options.program, valkey=run.options.valkey)
    for name in "get-sync", "get-relayed", "set-none", "set-relayed", "set-sync", "set-async":
        case = cache.CASES[name]
        with cache.Quorate(options, case) as ours, cache.Valkey(options, case.appendfsync) as theirs:
            for pipeline, requests in zip(cache.PIPELINES, run.size((20_000, 100_000), (1000, 4000))):
                for side, servers in run.turns([ours, theirs]):
                    sample = servers.benchmark(case.command, requests, "-P", str(pipeline))
                    run.record(side, f"{name}-{pipeline}", rate=sample.per_second)


def mirrors(run: Run) -> None:
    isolate()
    options = mirror.Options(program=run.options.program)
    for name, mebibytes, host in ("links", 8, lambda: new_host(mirror.LINK_MEGABITS)), ("loopback", 32, lambda: LOOPBACK):
        hosts = [host() for _ in range(run.size(16, 4))]
        for _ in run.rounds(FEWEST_ROUNDS):
            # The rows that benches/mirror/speed.py prints have the goals of a larger ring.
            with Site() as site, contextlib.redirect_stdout(io.StringIO()):
                file = mirror.File(site, run.size(mebibytes, 1))
                origin = Nginx(site, host())
                run.record(OURS, name, seconds=mirror.through_ring(options, name, hosts, origin, file))
                run.record(THEIRS, name, seconds=mirror.through_nginx(site, host(), hosts, origin, file))


def failures(run: Run) -> None:
    with contextlib.ExitStack() as stack:
        work = stack.enter_context(tempfile.TemporaryDirectory())
        commands = [run.options.program, "serve"], [run.options.etcd]
        clusters = [recovery.Cluster(command, f"{work}/{at}") for at, command in enumerate(commands)]
        for cluster in clusters:
            cluster.start()
            stack.callback(cluster.kill)
        for failure in recovery.Cluster.restart, recovery.Cluster.hang:
            for _ in run.rounds():
                for cluster in clusters:
                    cluster.leader()
                # Each cluster also rests during the other's turn.
                for side, cluster in enumerate(clusters):
                    time.sleep(recovery.SETTLE / 2)
                    run.record(side, failure.__name__, seconds=failure(cluster))


@dataclasses.dataclass(frozen=True)
class Section:
    measure: Callable[[Run], None]
    peer: str | None
    # The expected duration on two slow cores.
    seconds: int


SECTIONS = {
    "etcd": Section(puts_and_reads, "etcd", 200),
    "updates": Section(updates, "etcd", 55),
    "watches": Section(watches, "etcd", 75),
    "lists": Section(lists, "etcd", 110),
    "scale": Section(scale, None, 120),
    "keyspaces": Section(idle_keyspaces, None, 90),
    "s3": Section(objects, "MinIO", 140),
    "kafka": Section(topics, "Kafka", 210),
    "cache": Section(caches, "Valkey", 100),
    "mirror": Section(mirrors, "nginx", 70),
    "recovery": Section(failures, "etcd", 45),
}
