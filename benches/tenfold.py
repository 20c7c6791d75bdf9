"""The processor time of each service's operations with ten times the data, beside that with the original amount.

Each load gets the factor of its data, starts new servers, and yields the name and the cost of each of its rounds.
"""

import os
import pathlib
import time
from collections.abc import Iterator

from benches.etcd.side_by_side import Store
from benches.kafka import speed as kafka_speed
from benches.kafka import sustained
from benches.redis import loads as cache_loads
from benches.redis import servers as cache_servers
from benches.redis import speed as cache
from benches.s3 import speed as files
from benches.suite_run import OURS, THEIRS, Run
from proof.clients import processes
from proof.clients.kafka import load as kafka_load
from proof.clients.kafka import servers as kafka
from proof.clients.s3 import servers as files_servers

Costs = Iterator[tuple[str, float]]


def keys(run: Run, factor: int) -> Costs:
    """The tool's own figure leaves out its listing of all keys before a round."""
    program = run.options.program
    count = factor * run.size(10_000, 100)
    loads: list[tuple[str, str, dict[str, object]]] = [("put", "put", {"value_bytes": 2048}), ("update", "kubernetes update", {})]
    for name, load, flags in loads:
        with Store([program, "serve"], program) as store:
            store.round(load, clients=256, key_space=count, total=count, **flags | ({"keys": "sequential"} if flags else {}))
            for _ in run.rounds():
                yield name, store.sustained(load, run.size(4, 1), clients=256, key_space=count, **flags)["server_cpu_us_per_op"]


def objects(run: Run, factor: int) -> Costs:
    """All requests go to the first objects, so that the page cache can hold them on both sides."""
    count = run.size(16, 2)
    with files_servers.Quorate(run.options.program) as servers:

        def cost(verb: str, objects: int, seconds: int) -> float:
            report = servers.load(verb, files.LARGE_CLIENTS, files.LARGE_BYTES, objects, seconds)
            return 1e3 * report["cpu_seconds"] / report["count"]

        cost("put", factor * count, 600)
        cost("get", count, run.size(3, 1))
        for _ in run.rounds():
            yield "get-large", cost("get", count, run.size(2, 1))
        for _ in run.rounds():
            yield "put-large", cost("put", count, 600)


def records(run: Run, factor: int) -> Costs:
    """Each reading begins at the oldest records, and takes the same number of them."""
    count = run.size(400_000, 1000)
    options = kafka.Options(run.options.jars, pathlib.Path(run.options.program), etcd=None, heap="1g", rounds=1, scale=1)
    with kafka.Quorate(options).running() as cluster:
        cluster.create("stored")
        kafka_load.fill(cluster, "stored", factor * count, kafka_load.RECORD_BYTES, *kafka_load.LARGE_BATCHES)
        for _ in run.rounds():
            kafka_speed.evict(cluster.work)
            before = sum(map(processes.cpu_seconds, cluster.servers.values()))
            processes.run(cluster.tool("ConsumerPerformance", "stored", "--num-records", str(count)))
            yield "reading", 1e6 * (sum(map(processes.cpu_seconds, cluster.servers.values())) - before) / count
        with sustained.producing(cluster, "batches", run.size(2, 0)) as producer:
            for _ in run.rounds():
                yield "batches", sustained.one_round(producer, run.size(2, 1))["cpu"]


def cache_values(run: Run, factor: int) -> Costs:
    options = cache_servers.Options(binary=run.options.program, valkey=run.options.valkey)
    for _ in run.rounds():
        with cache_servers.Cluster(options, members=1) as servers:
            yield from cache_loads.edits(options, servers, factor * run.size(100_000, 20_000), run.size(200_000, 20_000))


def cache_keys(run: Run, factor: int) -> Costs:
    """BullMQ shares its cache with the keys."""
    options = cache_servers.Options(binary=run.options.program, valkey=run.options.valkey)
    count = factor * run.size(100_000, 1000)
    requests = run.size(1_000_000, 100_000)
    for durability in "none", "sync":
        with cache_servers.Cluster(options, durability) as servers:
            port = servers.ports[servers.leader()]
            options.fill(port, count, cache.VALUE_BYTES)
            os.sync()
            for _ in run.rounds():
                before = servers.cpu_seconds()
                if durability == "none":
                    flags = "-t", "set", "-n", requests, "-r", count, "-d", cache.VALUE_BYTES, "-P", cache_loads.PIPELINE
                    processes.run(options.load(port, *flags))
                    yield "set", 1e6 * (servers.cpu_seconds() - before) / requests
                else:
                    begun = time.monotonic()
                    done = cache_loads.jobs_per_second(port, run.size(3, 1)) * (time.monotonic() - begun)
                    yield "jobs", 1e6 * (servers.cpu_seconds() - before) / done


def measure(run: Run) -> None:
    for load in keys, objects, records, cache_values, cache_keys:
        for side, factor in (THEIRS, 1), (OURS, 10):
            for name, cost in load(run, factor):
                run.record(side, name, cpu=cost)
