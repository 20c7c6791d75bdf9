"""The measurements of goals.py that kill nothing."""

import base64
import contextlib
import dataclasses
import http.client
import itertools
import json
import os
import pathlib
import re
import statistics
import time
from collections.abc import Callable, Iterator
from typing import Any

from benches.etcd.keyspaces import Etcds, now_and_then, resident_mb
from proof.clients.kafka.load import LARGE_BATCHES, RECORD_BYTES, PeerTraffic, Producer, fill
from proof.clients.kafka.servers import PARTITIONS, Cluster, Figure, Kafka, Options, Quorate
from proof.clients.processes import counter, cpu_seconds, progress, require, run

WARMUP_SECONDS = 20


def device_written_bytes(folder: pathlib.Path) -> int:
    """A process's own counter will not do: it counts a whole folio, up to megabytes, for each small write to it."""
    device = folder.stat().st_dev
    counters = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    require(counters.exists(), f"{folder} is not on a single block device: set TMPDIR")
    return 512 * int(counters.read_text().split()[6])


def medians(options: Options, what: str, measure: Callable[[], tuple[float, ...]], warmups: int = 0) -> list[float]:
    rounds = []
    for _ in range(warmups + options.rounds):
        rounds.append(measure())
        progress(f"{what}: {', '.join(f'{value:,.2f}' for value in rounds[-1])}")
    return [statistics.median(column) for column in zip(*rounds[warmups:])]


@contextlib.contextmanager
def full_load(cluster: Cluster, topic: str, *settings: str) -> Iterator[Producer]:
    progress(f"{cluster.name}, {topic}: warming up")
    producer = Producer(cluster, topic, *settings)
    producer.run_for(0)
    producer.run_for(cluster.options.essential(WARMUP_SECONDS))
    yield producer
    producer.stop()


def rate_and_cost(producer: Producer, seconds: float) -> tuple[float, float]:
    """Returns the records per second, and the servers' microseconds for each."""
    servers = producer.cluster.servers.values()
    before = producer.run_for(0)
    begun = time.monotonic()
    cpu_before = sum(map(cpu_seconds, servers))
    records = producer.run_for(seconds) - before
    return records / (time.monotonic() - begun), (sum(map(cpu_seconds, servers)) - cpu_before) / records * 1e6


@dataclasses.dataclass
class Production:
    per_second: float
    cpu_us: float
    peak_mb: float
    # These are for each byte produced, over all rounds, because checkpoints and offloads come in bursts.
    written: float
    sent: float


def produce(cluster: Cluster, *settings: str, partitions: int = PARTITIONS, is_synced: bool = True) -> Production:
    topic = "synced" if is_synced else "unsynced"
    cluster.create(topic, partitions, is_synced)
    servers = list(cluster.servers.values())
    traffic = PeerTraffic(cluster) if isinstance(cluster, Quorate) else None

    def totals() -> list[int]:
        written = device_written_bytes(cluster.work) // len(servers)
        return [producer.acknowledged * RECORD_BYTES, traffic.received_bytes() if traffic else 0, written]

    def one_round() -> tuple[float, float]:
        return rate_and_cost(producer, cluster.options.scaled(60))

    with full_load(cluster, topic, *settings) as producer, traffic.sampling() if traffic else contextlib.nullcontext():
        first = totals()
        per_second, cpu_us = medians(cluster.options, "records per second, µs for each", one_round)
        produced, sent, written = (now - was for now, was in zip(totals(), first))
    peak_mb = max(counter(server, "status", "VmHWM") for server in servers) / 1024
    return Production(per_second, cpu_us, peak_mb, written / produced, sent / produced)


def costs(own: Production, max_written: float) -> Iterator[Figure]:
    yield Figure("peak memory of the largest member, MB", own.peak_mb, at_most=512)
    yield Figure("bytes that a member writes for each byte produced", own.written, at_most=max_written)
    yield Figure("bytes that members send each other for each byte produced", own.sent, at_most=2.2)


def throughput(options: Options) -> Iterator[Figure]:
    """Java's default batches into 6 partitions: rate, processor time, memory, bytes written and sent."""
    with Quorate(options).running() as quorate:
        own = produce(quorate)
    yield from costs(own, 2.4)
    with Kafka(options).running() as kafka:
        synced = produce(kafka)
        unsynced = produce(kafka, is_synced=False)
    yield Figure("records per second, beside synced Kafka", own.per_second, synced.per_second, at_least=1.5)
    yield Figure("records per second, beside Kafka without syncs", own.per_second, unsynced.per_second, at_least=0.5)
    yield Figure("processor time for each record, µs, beside synced Kafka", own.cpu_us, synced.cpu_us, at_most=1)


def partitions(options: Options) -> Iterator[Figure]:
    """The same into 1,000 partitions."""
    count = options.essential(1000)
    with Quorate(options).running() as quorate:
        own = produce(quorate, partitions=count)
    yield from costs(own, 4)
    with Kafka(options).running() as kafka:
        synced = produce(kafka, partitions=count)
    what = f"records per second into {count:,} partitions, beside synced Kafka"
    yield Figure(what, own.per_second, synced.per_second, at_least=2)


def in_turn(options: Options, measure: Callable[[Cluster], list[float]]) -> list[tuple[float, float]]:
    """Returns each figure for quorate and for Kafka."""
    with Quorate(options).running() as quorate:
        own = measure(quorate)
    with Kafka(options).running() as kafka:
        return list(zip(own, measure(kafka)))


def batches(options: Options) -> Iterator[Figure]:
    """The rate with batches of 1 MB."""
    [rates] = in_turn(options, lambda cluster: [produce(cluster, *LARGE_BATCHES).per_second])
    yield Figure("records per second, beside synced Kafka", *rates, at_least=0.5)


def evict(folder: pathlib.Path) -> None:
    """Drops the folder's files from the page cache, which needs no privilege and leaves other programs alone."""
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError), open(os.path.join(parent, name), "rb") as file:
                os.fsync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def reading(options: Options) -> Iterator[Figure]:
    """Reading 5 GB that are in no cache."""
    records = options.scaled(5_000_000)

    def read(cluster: Cluster) -> tuple[float, float]:
        def read_bytes() -> int:
            return sum(counter(server, "io", "read_bytes") for server in cluster.servers.values())

        evict(cluster.work)
        before = read_bytes()
        printed = run(cluster.tool("ConsumerPerformance", "cold", "--num-records", str(records), "--timeout", "120000"))
        lines = printed.splitlines()
        result = dict(zip(lines[0].split(", "), lines[-1].split(", ")))
        require(int(result["data.consumed.in.nMsg"]) == records, f"{records} records were written: {printed}")
        return float(result["fetch.nMsg.sec"]), (read_bytes() - before) / records / RECORD_BYTES

    def measure(cluster: Cluster) -> list[float]:
        cluster.create("cold", is_synced=False)
        progress(f"writing {records:,} records")
        fill(cluster, "cold", records, RECORD_BYTES, *LARGE_BATCHES)
        return medians(options, "records per second, share from the disk", lambda: read(cluster), warmups=1)

    rates, from_disk = in_turn(options, measure)
    yield Figure(f"records per second of {records * RECORD_BYTES / 1e9:g} GB, beside Kafka", *rates, at_least=0.8)
    yield Figure("bytes from the disk for each byte read, beside Kafka; below 1 a cache has helped", *from_disk)


def latency(options: Options) -> Iterator[Figure]:
    """One record at a time, from producer to consumer."""
    words = "--num-records", str(options.scaled(20_000)), "--producer-acks", "all", "--record-size", str(RECORD_BYTES)

    def one_round(cluster: Cluster) -> tuple[float, ...]:
        printed = run(cluster.tool("EndToEndLatency", "single", *words))
        found = re.search(r"Avg latency: ([\d.]+) ms\s+Percentiles: 50th = (\d+), 99th = (\d+)", printed)
        assert found, printed
        return tuple(map(float, found.groups()))

    def measure(cluster: Cluster) -> list[float]:
        cluster.create("single")
        return medians(options, "mean, p50, p99 in ms", lambda: one_round(cluster), warmups=1)

    mean, p50, p99 = in_turn(options, measure)
    # The tool rounds percentiles down, so only the mean can tell two close results apart.
    yield Figure("mean, ms, beside synced Kafka", *mean)
    yield Figure("p50, whole ms, beside synced Kafka", *p50, at_most=1)
    yield Figure("p99, whole ms, beside synced Kafka", *p99, at_most=1)


def puts(options: Options) -> Iterator[Figure]:
    """Puts beside the full load of `throughput`, and those of etcd beside synced Kafka."""
    require(options.etcd, "no etcd is found: name one with --etcd")
    version = run([str(options.etcd), "--version"]).split()[2]

    def measure(endpoints: str) -> list[float]:
        def one_round() -> tuple[float, float]:
            words = "bench", "put", *now_and_then(options.scaled(4000)), "--json", "--endpoints", endpoints
            taken = json.loads(run([str(options.program), *words]))["latency_us"]
            return taken["p50"] / 1000, taken["p99"] / 1000

        return medians(options, "p50, p99 in ms", one_round)

    with Quorate(options).running() as quorate:
        quorate.create("synced")
        with full_load(quorate, "synced"):
            before = quorate.leader_changes()
            own = measure(quorate.endpoints(quorate.servers))
            changes = quorate.leader_changes() - before
    yield Figure("changes of leaders that members have seen", changes, at_most=0)
    with Kafka(options).running() as kafka:
        etcds = Etcds(options.etcd, kafka.work, clusters=1, size=3)
        kafka.stack.callback(etcds.stop)
        [endpoints] = etcds.endpoints
        kafka.until(lambda: run([str(options.program), "put", "k", "v", "--endpoints", endpoints]), "etcd")
        kafka.create("synced")
        with full_load(kafka, "synced"):
            other = measure(endpoints)
    yield Figure(f"p50 of a put, ms, beside etcd {version}", own[0], other[0])
    yield Figure(f"p99 of a put, ms, beside etcd {version}", own[1], other[1], at_most=1)


def idle(options: Options) -> Iterator[Figure]:
    """Creating 1,000 topics in one request, and the cost of 10,000 idle partitions."""
    topics = options.essential(1000)
    count = options.essential(10_000)
    seconds = options.essential(30)
    with Quorate(options).running() as cluster:
        cluster.create("first")
        numbers = itertools.count()

        def create() -> tuple[float]:
            names = [f"topic-{next(numbers)}" for _ in range(topics)]
            begun = time.monotonic()
            cluster.create_topics(names, 1, {})
            return (time.monotonic() - begun,)

        [taken] = medians(options, "seconds", create)
        listed = len(json.loads(run(cluster.kcat("-L", "-J", "-m", "60")))["topics"])
        require(listed == 1 + options.rounds * topics, f"{listed} topics are listed")
        yield Figure(f"creating {topics:,} topics in one request, s", taken, at_most=1)

    with Quorate(options).running() as cluster:
        servers = list(cluster.servers.values())

        def idle_percent() -> float:
            progress(f"idling for {1.5 * seconds:.0f} s")
            time.sleep(seconds / 2)
            before = list(map(cpu_seconds, servers))
            time.sleep(seconds)
            return 100 * max(cpu_seconds(server) - was for server, was in zip(servers, before)) / seconds

        cluster.create("first")
        yield Figure("processor time of the busiest member with one idle topic, % of a core", idle_percent())
        memory_before = list(map(resident_mb, servers))
        cluster.create_topics(["wide"], count, {})
        # A partition exists in its shard only from its first record on.
        fill(cluster, "wide", count, 10, "partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner")
        require(cluster.partitions("wide", "end_offset") == [1] * count, "a partition has not exactly one record")
        percent = idle_percent()
        grown = max(resident_mb(server) - was for server, was in zip(servers, memory_before))
        yield Figure(f"memory that {count:,} idle partitions add to a member, MB", grown, at_most=30)
        yield Figure("processor time of the busiest member then, % of a core", percent, at_most=1)


def outbox(options: Options) -> Iterator[Figure]:
    """10,000 transactions over a topic and a key, beside puts."""
    count = max(10, options.scaled(10_000))
    taken: dict[str, list[float]] = {}

    def timed(what: str, call: Callable[..., object], *arguments: Any, **named: Any) -> None:
        begun = time.perf_counter()
        call(*arguments, **named)
        taken.setdefault(what, []).append(1000 * (time.perf_counter() - begun))

    def post(link: http.client.HTTPConnection, path: str, body: object) -> None:
        link.request("POST", path, json.dumps(body).encode())
        response = link.getresponse()
        answer = json.loads(response.read())
        require(response.status == 200 and (answer.get("succeeded") or path.endswith("put")), f"{path}: {answer}")

    with Quorate(options).running() as cluster:
        cluster.create("events")
        links = [http.client.HTTPConnection("127.0.0.1", cluster.client_port(at), 60) for at in cluster.servers]
        keys = [f"order/{number:08}" for number in range(count + count // 10)]
        progress(f"{count:,} puts and transactions over HTTP, in turn")
        for key, link, what in zip(keys[:count], itertools.cycle(links), itertools.cycle(["txn", "outcome"])):
            encoded = base64.b64encode(key.encode()).decode()
            pair = {"key": encoded, "value": encoded}
            parts = [
                {"keyspace": "default", "success": [{"request_put": pair}]},
                {"keyspace": "topic/events", "success_records": [pair]},
            ]
            timed("put", post, link, "/v3/kv/put", {"key": "a2V5", "value": encoded})
            timed(what, post, link, "/v3/transaction/commit", {"parts": parts, "outcome_only": what == "outcome"})
        progress(f"{count // 10:,} of each as commands")
        for key, at in zip(keys[count:], itertools.cycle(cluster.servers)):
            text = f"\nput {key} {key}\n@topic/events\nwrite {key} --record-key {key}\n\n\n"
            timed("put command", cluster.command, "put", "key", key, through=[at])
            timed("txn command", cluster.command, "txn", through=[at], text=text)
        stored = cluster.command("get", "order/", "--prefix", "--print-value-only").split()
        require(stored == keys, "the keys are not those of the transactions")
        require(sorted(run(cluster.kcat("-C", "-e", "-t", "events")).split()) == keys, "a record is lost or repeated")
    p50 = {what: statistics.median(times) for what, times in taken.items()}
    yield Figure("p50 of a transaction over HTTP, ms, beside a put", p50["txn"], p50["put"], at_most=2)
    yield Figure("the same with `outcome_only`", p50["outcome"], p50["put"], at_most=2)
    yield Figure("p50 of `quorate txn`, ms, beside `quorate put`", p50["txn command"], p50["put command"], at_most=2)
