"""The processor time of edits in a large hash and a large sorted set, the memory of a key, and BullMQ's jobs."""

import os
import subprocess
import time
from collections.abc import Iterator

from benches.redis.servers import Options, key_count, resident
from benches.redis.speed import CLIENTS, VALUE_BYTES
from proof.clients.processes import require, run
from proof.clients.redis.jobs import Cache
from proof.clients.redis.kits import Link, started

PIPELINE = 16
NUMBER = "__rand_int__"
NAME = f"element:{NUMBER}"
HSET = "HSET", "hash", NAME, "0123456789"
ZINCRBY = "ZINCRBY", "sorted", NUMBER, NAME


def edits(options: Options, servers: Cache, elements: int, requests: int) -> Iterator[tuple[str, float]]:
    """Yields the name of each load, and the microseconds of processor time for one of its requests."""
    port = servers.ports[servers.leader()]

    def cost(count: int, *words: object) -> float:
        before = servers.cpu_seconds()
        run(options.load(port, "-n", count, "-r", elements, "-c", CLIENTS, "-P", PIPELINE, *words))
        return 1e6 * (servers.cpu_seconds() - before) / count

    def in_script(command: str, key: str, *arguments: str) -> list[object]:
        with Link(port) as link:
            digest = link.call("SCRIPT", "LOAD", f"return redis.call('{command}', KEYS[1], ARGV[1], ARGV[2])")
        return ["EVALSHA", digest.decode(), 1, key, *arguments]

    yield "fill-hash", cost(elements, "--sequential", *HSET)
    # Unlike NUMBER, this placeholder is the same number each time that it appears in a request.
    yield "fill-sorted", cost(elements, "--sequential", "ZADD", "sorted", "__rand_1st__", "element:__rand_1st__")
    with Link(port) as link:
        lengths = int(link.call("HLEN", "hash")), int(link.call("ZCARD", "sorted"))
    require(min(lengths) >= 0.99 * elements, f"the values have {lengths} elements instead of {elements}")
    for command in HSET, ZINCRBY:
        yield command[0].lower(), cost(requests, *command)
        yield f"{command[0].lower()}-script", cost(requests, *in_script(*command))
    yield "zpopmin", cost(elements // 2, "ZPOPMIN", "sorted")


def bytes_per_key(options: Options, servers: Cache, keys: int, rest_seconds: float) -> float:
    """The growth of the leader's resident memory, since each server counts `used_memory` in its own way."""
    at = servers.leader()
    before = resident(servers, at)
    options.fill(servers.ports[at], keys, VALUE_BYTES)
    require(key_count(servers.ports[at]) >= 0.99 * keys, "keys are missing")
    time.sleep(rest_seconds)
    return (resident(servers, at) - before) / key_count(servers.ports[at])


def jobs_per_second(port: int, seconds: float) -> float:
    os.sync()
    with started("bullmq", ["rate", str(seconds)], f"redis://127.0.0.1:{port}", "bench", stdout=subprocess.PIPE) as client:
        printed, _ = client.communicate(timeout=2 * seconds + 60)
    require(client.returncode == 0, "BullMQ has failed")
    return float(printed)
