"""One fixed, modest load of keys, objects, records and cache calls."""

import concurrent.futures
import contextlib
import csv
import json
import os
import subprocess
import threading
import time
from collections.abc import Iterator

from benches.members import paced
from benches.redis.servers import p99
from benches.stack.servers import RETENTION_SECONDS, TOPIC, Stack
from proof.clients.processes import program, require, run, until

# A fifth of these are puts, and the others linearizable reads.
KEY_CALLS_PER_SECOND = 500
KEYS = 10_000
OBJECT_PUTS_PER_SECOND = 5
OBJECT_GETS_PER_SECOND = 20
OBJECT_BYTES = 64 << 10
READ_OBJECTS = 20
RECORDS_PER_SECOND = 500
RECORD_BYTES = 1000
CACHE_SETS_PER_SECOND = 500
CACHE_GETS_PER_SECOND = 1500
CACHE_KEYS = 100_000
CACHE_VALUE_BYTES = 100

CLIENTS = 6
PROTOCOLS = "keys", "objects", "records", "cache"
# The time in which a consumer must have joined its group, or have got the last record.
DELIVERY_SECONDS = 60


class Topic:
    """A producer and a consumer in a group. Each record carries the time at which it was handed to the producer."""

    def __init__(self, stack: contextlib.ExitStack, brokers: str) -> None:
        kcat = [program("kcat"), "-q", "-b", brokers]
        reader = [*kcat, "-u", "-G", "bench", "-Xauto.offset.reset=earliest", "-f", r"%k\n", TOPIC]
        self.consumer = stack.enter_context(subprocess.Popen(reader, stdout=subprocess.PIPE))
        self.producer = stack.enter_context(subprocess.Popen([*kcat, "-P", "-K:", "-t", TOPIC], stdin=subprocess.PIPE, bufsize=0))
        stack.callback(self.consumer.kill)
        stack.callback(self.producer.kill)
        self.delays_ms: list[float] = []
        self.sent = 0
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        assert self.consumer.stdout
        for line in self.consumer.stdout:
            self.delays_ms.append(1e3 * (time.monotonic() - float(line)))

    def run(self, seconds: int) -> float:
        assert self.producer.stdin
        first = self.sent
        for _ in paced(RECORDS_PER_SECOND, seconds):
            # kcat reads whole blocks of 1,024 bytes, so a line of another length would wait for the next.
            line = b"%.6f:%s" % (time.monotonic(), os.urandom(RECORD_BYTES // 2).hex().encode())
            self.producer.stdin.write(line.ljust(1023) + b"\n")
            self.sent += 1
        until(lambda: len(self.delays_ms) >= self.sent, "the last record", DELIVERY_SECONDS)
        return p99(self.delays_ms[first:])


class Load:
    def __init__(self, stack: Stack, topic: Topic, valkey: str) -> None:
        self.stack = stack
        self.topic = topic
        self.benchmark = program(os.path.join(valkey, "valkey-benchmark"))

    def keys(self, seconds: int) -> float:
        flags = f"--clients {CLIENTS} --connections {CLIENTS} --key-space {KEYS} --rate {KEY_CALLS_PER_SECOND} --duration {seconds}"
        report = json.loads(run(self.stack.keys.client_command("bench", "mix", "--json", *flags.split())))
        require(not report["errors"], f"calls of keys have failed: {report['errors']}")
        return report["latency_us"]["p99"] / 1e3

    def objects(self, verb: str, count: int, rate: int, seconds: int) -> float:
        """A PUT overwrites an object of the round before."""
        return self.stack.objects.load(verb, CLIENTS, OBJECT_BYTES, count, seconds, rate)["p99_us"] / 1e3

    def cache(self, rate: int, seconds: int, *command: object) -> float:
        flags = f"-h 127.0.0.1 -p {self.stack.cache_port} --csv -c {CLIENTS} -r {CACHE_KEYS} --rps {rate} --duration {seconds}"
        lines = run([self.benchmark, *flags.split(), *map(str, command)]).splitlines()
        return float(next(csv.DictReader(line for line in lines if line.startswith('"')))["p99_latency_ms"])

    def round(self, seconds: int) -> dict[str, float]:
        """Returns each protocol's p99 in ms. Where reads and writes have their own tools, it is the greater one."""
        key = "key:__rand_int__"
        with concurrent.futures.ThreadPoolExecutor(2 * len(PROTOCOLS)) as pool:
            keys = [pool.submit(self.keys, seconds)]
            objects = [
                pool.submit(self.objects, "put", OBJECT_PUTS_PER_SECOND * seconds, OBJECT_PUTS_PER_SECOND, seconds),
                pool.submit(self.objects, "get", READ_OBJECTS, OBJECT_GETS_PER_SECOND, seconds),
            ]
            records = [pool.submit(self.topic.run, seconds)]
            cache = [
                pool.submit(self.cache, CACHE_SETS_PER_SECOND, seconds, "SET", key, "v" * CACHE_VALUE_BYTES, "EX", RETENTION_SECONDS),
                pool.submit(self.cache, CACHE_GETS_PER_SECOND, seconds, "GET", key),
            ]
        return {name: max(it.result() for it in parts) for name, parts in zip(PROTOCOLS, (keys, objects, records, cache))}


@contextlib.contextmanager
def connected(stack: Stack, valkey: str) -> Iterator[Load]:
    """`valkey` is the folder of Valkey's programs."""
    with contextlib.ExitStack() as clients:
        load = Load(stack, Topic(clients, stack.brokers), valkey)
        load.objects("put", READ_OBJECTS, 0, DELIVERY_SECONDS)
        load.topic.run(1)
        yield load
