"""The measurements of suite.py. Each records samples under the keys that suite_rows.py describes."""

import argparse
import contextlib
import dataclasses
import io
import math
import pathlib
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence

from benches import members, tenfold
from benches.amqp import speed as amqp
from benches.compute import tpch
from benches.etcd import keyspaces, recovery
from benches.etcd.side_by_side import Report, Store, both
from benches.kafka import speed as kafka_speed
from benches.kafka import sustained
from benches.mirror import speed as mirror
from benches.redis import loads as cache_loads
from benches.redis import servers as cache_servers
from benches.redis import speed as cache
from benches.s3 import speed as files
from benches.stack import load as stack_load
from benches.stack import servers as stacks
from benches.suite_run import OURS, ROUNDS, THEIRS, Run
from proof.clients.amqp import servers as brokers
from proof.clients.kafka import servers as kafka
from proof.clients.mirror.network import LOOPBACK, isolate, new_host
from proof.clients.mirror.servers import Nginx, Site
from proof.clients.processes import SERVERS, progress
from proof.clients.s3 import servers as files_servers

# Servers are replaced by new ones before they hold more than this.
MOST_STORED_BYTES = 27 * 10**9
MOST_OBJECTS = 400_000


def whole_stack(run: Run) -> None:
    isolate()
    options = run.options
    starts = [
        lambda: stacks.quorate(options.program),
        lambda: stacks.peers(options.program, options.etcd, options.minio, options.jars, options.valkey),
    ]
    for side, start in enumerate(starts):
        begun = time.monotonic()
        with start() as stack:
            run.record(side, "start", seconds=time.monotonic() - begun)
            with stack_load.connected(stack, options.valkey) as load:
                # Kafka's JVMs need minutes to compile its code, and memory needs as long to level off.
                load.round(run.size(180, 1))
                for _ in run.rounds():
                    p99s, percent = stack.busy_with(lambda: load.round(run.long_seconds))
                    run.record(side, "load", memory=stack.resident_mb(), cpu=percent)
                    run.record(side, "p99", **p99s)
            time.sleep(run.size(stacks.RETENTION_SECONDS + 5, 0))
            for _ in run.rounds():
                run.record(side, "idle", cpu=stack.busy_with(lambda: time.sleep(run.size(10, 2)))[1])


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
        for load, clients in ("put", 64), ("range", 64), ("range", 1000):
            for side, store in run.turns(stores):
                report = store.timed(load, run.seconds, clients=clients, key_space=keys)
                run.record_calls(side, f"{load}-{clients}", report)
        run.sustain(stores, "put-1000", "put", clients=1000, key_space=keys)


def large_puts(run: Run) -> None:
    flags = {"clients": 256, "key_space": run.size(10_000, 1000), "value_bytes": 2048}
    with both(run.options.program, run.options.etcd) as stores:
        for store in stores:
            store.round("put", total=1000, **flags)
        run.sustain(stores, "put", "put", run.size(45, 1), **flags)


def updates(run: Run) -> None:
    flags = {"clients": 256, "key_space": run.size(10_000, 1000)}
    with both(run.options.program, run.options.etcd) as stores:
        for store in stores:
            store.round("kubernetes update", total=1000, **flags)
        run.sustain(stores, "update", "kubernetes update", **flags)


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


def cluster_sizes(run: Run) -> None:
    for side, size in (THEIRS, 3), (OURS, 9):
        with members.Cluster(run.options.program, size, run.options.valkey) as cluster:
            for load in "cache", "keyspaces", "objects", "large_objects", "topic":
                for percents in members.rounds(cluster, load, len(run.rounds()), run.size(6, 1)):
                    run.record(side, load, busiest=max(percents), total=sum(percents))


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


@dataclasses.dataclass(frozen=True)
class Objects:
    """A load of the object store."""

    name: str
    clients: int
    size_bytes: int

    def figures(self, reports: Sequence[Report]) -> dict[str, float]:
        """Large objects are counted in MiB and ms, and small ones in requests and µs."""
        count, seconds, cpu_seconds = (sum(it[field] for it in reports) for field in ("count", "seconds", "cpu_seconds"))
        is_large = self.size_bytes >= files.MIB
        return {
            "rate": count / seconds * (self.size_bytes / files.MIB if is_large else 1),
            "cpu": cpu_seconds / count * (1e3 if is_large else 1e6),
            "slowest": max(it["slowest_us"] for it in reports) / 1e3,
        }

    def put(self, start: Callable[[], files_servers.S3Servers], seconds: int) -> dict[str, float]:
        """Writes for that long in all, with new servers whenever the last ones are full."""
        most = min(MOST_OBJECTS, MOST_STORED_BYTES // (SERVERS * self.size_bytes))
        reports: list[Report] = []
        while (left := seconds - sum(it["seconds"] for it in reports)) > 0:
            with start() as servers:
                reports.append(servers.load("put", self.clients, self.size_bytes, most, math.ceil(left)))
        return self.figures(reports)


def objects(run: Run) -> None:
    starts = [lambda: files_servers.Quorate(run.options.program), lambda: files_servers.Minio(run.options.minio)]
    small = Objects("small", files.SMALL_CLIENTS, files.SMALL_BYTES)
    large = Objects("large", files.LARGE_CLIENTS, files.LARGE_BYTES)
    for load, count in (small, run.size(1000, 50)), (large, run.size(32, 2)):
        with starts[OURS]() as ours, starts[THEIRS]() as theirs:
            for servers in ours, theirs:
                servers.load("put", load.clients, load.size_bytes, count, 600)
                servers.load("get", load.clients, load.size_bytes, count, run.size(4, 1))
            for side, servers in run.turns([ours, theirs]):
                report = servers.load("get", load.clients, load.size_bytes, count, run.size(2, 1))
                run.record(side, f"get-{load.name}", **load.figures([report]))
    for load, rounds in (small, run.long_rounds), (large, 1):
        for side, start in run.turns(starts, rounds):
            run.record(side, f"put-{load.name}", **load.put(start, run.long_seconds))


def erasure_coding(run: Run) -> None:
    load = Objects("large", files.LARGE_CLIENTS, files.LARGE_BYTES)
    count = run.size(16, 2)
    with files_servers.Quorate(run.options.program, 6) as ours, files_servers.CodedMinio(run.options.minio) as theirs:
        sides: list[files_servers.S3Servers] = [ours, theirs]

        def get(name: str) -> None:
            words = ["get", load.clients, load.size_bytes, count, run.size(2, 1)]
            for servers in sides:
                servers.until_success(*servers.load_command(*words))
            for side, servers in run.turns(sides):
                run.record(side, name, **load.figures([servers.load(*words)]))

        ours.until_success(*ours.client_command("replicas", "3"))
        for servers in sides:
            servers.load("put", load.clients, load.size_bytes, count, 600)
        get("copies")
        ours.until_success(*ours.client_command("files", "erasure", "4+2", "--rate", "1GB"))
        ours.until_success(*ours.client_command("files", "sweep", "--code"))
        for side, pattern in (OURS, "*/files/pack-*"), (THEIRS, f"disk*/{files_servers.BUCKET}/**/*"):
            allocated = sum(512 * path.stat().st_blocks for path in sides[side].folder.glob(pattern))
            run.record(side, "space", percent=100 * allocated / (count * load.size_bytes))
        get("coded")
        ours.kill(5)
        ours.s3_ports.pop()
        theirs.lose_disk()
        get("degraded")


def topics(run: Run) -> None:
    options = kafka.Options(run.options.jars, pathlib.Path(run.options.program), etcd=None, heap="1g", rounds=ROUNDS, scale=1)
    seconds = run.long_seconds

    def ours(topic: str, rounds: int, warmup_seconds: int) -> Iterator[dict[str, float]]:
        left = len(run.rounds(rounds))
        while left:
            with (
                kafka.Quorate(options).running() as cluster,
                sustained.producing(cluster, topic, run.size(warmup_seconds, 0)) as producer,
            ):
                while left:
                    figures = sustained.one_round(producer, seconds)
                    yield figures
                    left -= 1
                    if sustained.stored_bytes(producer.acknowledged + figures["rate"] * seconds) > MOST_STORED_BYTES:
                        break

    for figures in ours("synced", run.long_rounds, 30):
        for topic in "synced", "unsynced":
            run.record(OURS, topic, **figures)
    for figures in ours("batches", 1, 10):
        run.record(OURS, "batches", **figures)
    with sustained.BoundedKafka(options).running() as theirs:
        # Without syncs the brokers serve more requests, so their JVMs finish compiling sooner.
        with sustained.producing(theirs, "unsynced", 0) as producer:
            begun = time.monotonic()
            is_warm = sustained.warm_up(producer, run.size(sustained.WINDOW_SECONDS, 0))
            run.record(THEIRS, "warmup", seconds=time.monotonic() - begun, is_capped=not is_warm)
            for _ in run.rounds(run.long_rounds):
                run.record(THEIRS, "unsynced", **sustained.one_round(producer, seconds))
        for topic, rounds, warmup_seconds in ("synced", run.long_rounds, 30), ("batches", 1, 10):
            with sustained.producing(theirs, topic, run.size(warmup_seconds, 0)) as producer:
                for _ in run.rounds(rounds):
                    run.record(THEIRS, topic, **sustained.one_round(producer, seconds))


def bulk_records(run: Run) -> None:
    program = pathlib.Path(run.options.program)
    options = kafka.Options(run.options.jars, program, etcd=None, heap="1g", rounds=len(run.rounds()), scale=run.size(0.4, 0.01))
    for side, (start, warmup_seconds) in enumerate([(kafka.Quorate, 10), (sustained.BoundedKafka, 60)]):
        with start(options).running() as cluster, sustained.producing(cluster, "synced-batches", run.size(warmup_seconds, 0)) as producer:
            run.record(side, "batches", **sustained.one_round(producer, run.long_seconds))
    reading = next(kafka_speed.reading(options))
    for side, rate in enumerate((reading.value, reading.beside or 0)):
        run.record(side, "reading", rate=rate)


def caches(run: Run) -> None:
    options = argparse.Namespace(binary=run.options.program, valkey=run.options.valkey)
    for name in "get-sync", "get-relayed", "set-none", "set-relayed", "set-sync", "set-async":
        case = cache.CASES[name]
        with cache.Quorate(options, case) as ours, cache.Valkey(options, case.appendfsync) as theirs:
            for pipeline, requests in zip(cache.PIPELINES, run.size((50_000, 100_000), (1000, 4000))):
                is_long = name == "set-sync" and pipeline == 1
                seconds = run.long_seconds if is_long else 0
                for side, servers in run.turns([ours, theirs], run.long_rounds if is_long else ROUNDS):
                    sample = servers.benchmark(case.command, requests, "-P", str(pipeline), seconds=seconds)
                    run.record(side, f"{name}-{pipeline}", rate=sample.per_second, slowest=sample.slowest_ms)


def large_values(run: Run) -> None:
    options = cache_servers.Options(binary=run.options.program, valkey=run.options.valkey)
    starts = [lambda: cache_servers.Cluster(options, members=1), lambda: cache_servers.Valkey(options)]
    for side, start in run.turns(starts):
        with start() as servers:
            for name, cpu in cache_loads.edits(options, servers, *run.size((1_000_000, 400_000), (50_000, 50_000))):
                run.record(side, name, cpu=cpu)


def key_memory(run: Run) -> None:
    options = cache_servers.Options(binary=run.options.program, valkey=run.options.valkey)
    for side, start in run.turns([lambda: cache_servers.Cluster(options), lambda: cache_servers.Valkey(options)]):
        with start() as servers:
            run.record(side, "key", memory=cache_loads.bytes_per_key(options, servers, *run.size((1_000_000, 15), (50_000, 0))))


def jobs(run: Run) -> None:
    options = argparse.Namespace(binary=run.options.program, valkey=run.options.valkey)
    with cache.Quorate(options, cache.CASES["set-sync"]) as ours, cache.Valkey(options, "always") as theirs:
        for side, servers in run.turns([ours, theirs], run.long_rounds):
            before = servers.cpu_seconds()
            begun = time.monotonic()
            rate = cache_loads.jobs_per_second(ours.leader_port() if side == OURS else theirs.port, run.long_seconds)
            run.record(side, "jobs", rate=rate, cpu=1e6 * (servers.cpu_seconds() - before) / rate / (time.monotonic() - begun))


def queues(run: Run) -> None:
    amqp.load_clients()
    options = amqp.Options(queues=run.size(amqp.FULL_QUEUES, 10), warm_up=run.size(10, 1))

    def record(case: str, side: amqp.Side, peers: Sequence[str]) -> None:
        """Quorate's figures are recorded once for each of RabbitMQ's types of queues in `peers`."""
        figures = side.measure(case)
        is_ours = isinstance(side.servers, brokers.Quorate)
        for queue_type in peers if is_ours else [side.queue_type]:
            run.record(OURS if is_ours else THEIRS, f"{case}-{queue_type}", **figures)

    with brokers.Quorate(run.options.program) as ours, brokers.RabbitMQ(run.options.rabbitmq) as theirs:
        sides = [amqp.Side(options, ours, "classic"), amqp.Side(options, theirs, "quorum"), amqp.Side(options, theirs, "classic")]
        for case, compared, rounds, seconds in (
            ("idle", sides[:2], 1, 0),
            ("one", sides, run.long_rounds, run.long_seconds),
            ("hundred", sides, ROUNDS, run.size(10, 1)),
            ("lone", sides[:2], ROUNDS, run.size(8, 1)),
            ("declare", sides[:2], ROUNDS, 0),
        ):
            options.seconds = seconds
            for side in amqp.in_turn(compared, len(run.rounds(rounds))):
                record(case, side, [peer.queue_type for peer in compared[1:]])


def backlog(run: Run) -> None:
    amqp.load_clients()
    options = amqp.Options(backlog=run.size(amqp.FULL_BACKLOG, 1000))
    with brokers.Quorate(run.options.program) as ours:
        run.record(OURS, "backlog", **amqp.Side(options, ours, "classic").measure("backlog"))
    with brokers.RabbitMQ(run.options.rabbitmq) as theirs:
        run.record(THEIRS, "backlog", **amqp.Side(options, theirs, "quorum").measure("backlog"))


def mirrors(run: Run) -> None:
    isolate()
    options = mirror.Options(program=run.options.program)
    for name, mebibytes, host in ("links", 8, lambda: new_host(mirror.LINK_MEGABITS)), ("loopback", 32, lambda: LOOPBACK):
        hosts = [host() for _ in range(run.size(16, 4))]
        for _ in run.rounds():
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
    # Several peers are separated by spaces.
    peer: str | None
    # The expected duration on two slow cores.
    seconds: int
    # What it saves by leaving out the last of its long rounds.
    spare_seconds: int = 0
    disk_gb: int = 10

    @property
    def peers(self) -> list[str]:
        return (self.peer or "").split()


# The sections that can save time come last, when it is known whether they must.
SECTIONS = {
    "watches": Section(watches, "etcd", 45),
    "lists": Section(lists, "etcd", 65),
    "scale": Section(scale, None, 80),
    "tenfold": Section(tenfold.measure, None, 330, disk_gb=25),
    "keyspaces": Section(idle_keyspaces, None, 75),
    "members": Section(cluster_sizes, None, 360),
    "mirror": Section(mirrors, "nginx", 65),
    "recovery": Section(failures, "etcd", 25),
    "collections": Section(large_values, "Valkey", 180),
    "memory": Section(key_memory, "Valkey", 130),
    "tpch": Section(tpch.in_one_process, "DuckDB", 400),
    "spark": Section(tpch.on_a_cluster, "Spark", 1200, disk_gb=25),
    "stack": Section(whole_stack, "etcd MinIO Kafka Valkey", 810),
    "bulk": Section(bulk_records, "Kafka", 400, disk_gb=25),
    "backlog": Section(backlog, "RabbitMQ", 200),
    "kafka": Section(topics, "Kafka", 810, 90, disk_gb=35),
    "queues": Section(queues, "RabbitMQ", 870, 130),
    "etcd": Section(puts_and_reads, "etcd", 280, 65),
    "updates": Section(updates, "etcd", 200, 65),
    "values": Section(large_puts, "etcd", 300, 100),
    "jobs": Section(jobs, "Valkey", 230, 70),
    "cache": Section(caches, "Valkey", 240, 60),
    "erasure": Section(erasure_coding, "MinIO", 90),
    "s3": Section(objects, "MinIO", 315, 65, disk_gb=35),
}
