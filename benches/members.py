#!/usr/bin/env python3
"""Measure what the busiest member spends under the same loads, in clusters of different sizes on this machine.

    benches/members.py --valkey FOLDER [--members 3 9 24] [LOAD ...]

Each load has a fixed rate and goes to all members. The rates must leave the machine idle time, because the members of a
saturated machine only divide its cores among them. Prints a Markdown table.
Needs kcat and the example s3-load. Listens on loopback only, and ends what it has started.
"""

import argparse
import concurrent.futures
import json
import os
import pathlib
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from benches.tables import heading, row, shown
from proof.clients.processes import (
    QUORATE,
    counter,
    cpu_seconds,
    free_ports,
    program,
    progress,
    require,
    run,
    until,
    url,
)
from proof.clients.s3.servers import Quorate

SETS_PER_SECOND = 700
RECORDS_PER_SECOND = 3000
RECORD_BYTES = 1000
PARTITIONS = 72
OBJECTS_PER_SECOND = 30
OBJECT_BYTES = 1 << 20
LARGE_OBJECTS_PER_SECOND = 12
LARGE_OBJECT_BYTES = 4 << 20
KEYSPACES = 30
PUTS_PER_SECOND = 450
DEFAULT_PUTS_PER_SECOND = 50

# A multiple of each size that is measured, so that all members get as many.
CLIENTS = 72
LEAST_SHARDS = 9

# The placement counts as settled when it has not changed for this long.
QUIET_SECONDS = 10
# A load has missed its rate if it takes this much longer than planned.
LATE_SECONDS = 3


class Cluster(Quorate):
    """Members with all four services, and the loads on them. Each load returns when its last write is acknowledged."""

    def __init__(self, quorate: str, members: int, valkey: str) -> None:
        super().__init__(quorate, members)
        self.valkey = valkey
        self.kafka_ports = free_ports(members)
        self.cache_port = free_ports(members)[0]
        first_port = self.endpoints.split(",")[0].rpartition(":")[2]
        for command, port in zip(self.commands, self.kafka_ports):
            command += [f"--listen-kafka-urls={url(port)}", f"--first-client-port={first_port}"]

    def operate(self, line: str) -> str:
        return run(self.client_command(*line.split(), "--command-timeout=120s"))

    def prepare(self) -> None:
        super().prepare()
        self.operate("replicas 3")
        shards = max(len(self.commands), LEAST_SHARDS)
        self.operate(f"cache create bench --memory 1GB --no-password --port {self.cache_port} --shards {shards}")
        self.operate(f"topic create bench --partitions {PARTITIONS}")
        for number in range(KEYSPACES):
            self.operate(f"keyspace create k{number}")
        self.await_placement()

    def await_placement(self) -> None:
        seen: list[object] = [None]

        def is_settled() -> bool:
            nodes = json.loads(self.operate("node list -w json"))["nodes"]
            seen.append([(node["replicas"], node["leads"]) for node in nodes])
            return seen[-1] == seen[-2] and not any(node["moving"] for node in nodes)

        until(is_settled, "the placement", 600, QUIET_SECONDS, check=self.check_servers)

    def cache(self, seconds: int) -> None:
        flags = f"-h 127.0.0.1 -p {self.cache_port} --cluster -q -t set -d 100 -r 10 -c {CLIENTS}"
        pace = f"--rps {SETS_PER_SECOND} -n {SETS_PER_SECOND * seconds}"
        run([program(os.path.join(self.valkey, "valkey-benchmark")), *flags.split(), *pace.split()])

    def topic(self, seconds: int) -> None:
        command = [program("kcat"), "-P", "-b", f"127.0.0.1:{self.kafka_ports[0]}", "-t", "bench", "-K:", "-Xlinger.ms=100"]
        value = os.urandom(RECORD_BYTES // 2).hex().encode()
        with subprocess.Popen(command, stdin=subprocess.PIPE) as producer:
            assert producer.stdin
            for number in paced(RECORDS_PER_SECOND, seconds):
                producer.stdin.write(b"%d:%s\n" % (number, value))
        require(producer.returncode == 0, "kcat has not delivered all records")

    def put_objects(self, size: int, rate: int, seconds: int) -> None:
        self.load("put", len(self.commands), size, rate * seconds, 3600, rate)

    def objects(self, seconds: int) -> None:
        self.put_objects(OBJECT_BYTES, OBJECTS_PER_SECOND, seconds)

    def large_objects(self, seconds: int) -> None:
        self.put_objects(LARGE_OBJECT_BYTES, LARGE_OBJECTS_PER_SECOND, seconds)

    def put_keys(self, keyspace: str, rate: int, seconds: int) -> None:
        members = len(self.commands)
        flags = f"--clients {members} --connections {members} --rate {rate} --total {rate * seconds} --pids {os.getpid()}"
        report = json.loads(self.operate(f"bench put --json --keyspace {keyspace} {flags}"))
        require(not report["errors"], f"puts to {keyspace} have failed: {report['errors']}")

    def keyspaces(self, seconds: int) -> None:
        with concurrent.futures.ThreadPoolExecutor(KEYSPACES) as pool:
            list(pool.map(lambda number: self.put_keys(f"k{number}", PUTS_PER_SECOND // KEYSPACES, seconds), range(KEYSPACES)))

    def default(self, seconds: int) -> None:
        self.put_keys("default", DEFAULT_PUTS_PER_SECOND, seconds)

    def idle(self, seconds: int) -> None:
        time.sleep(seconds)

    def percents(self, load: str, seconds: int) -> list[float]:
        """Runs a load, and returns each member's processor time in percent of a core."""
        before = list(map(cpu_seconds, self.processes.values()))
        begun = time.monotonic()
        LOADS[load](self, seconds)
        taken = time.monotonic() - begun
        require(taken < seconds + LATE_SECONDS, f"the load `{load}` took {taken:.0f} s instead of {seconds}: the machine is too busy")
        return [100 * (cpu_seconds(member) - was) / seconds for member, was in zip(self.processes.values(), before)]

    def most(self, field: str) -> int:
        return max(counter(member, "status", field) for member in self.processes.values())


LOADS: dict[str, Callable[[Cluster, int], None]] = {
    load.__name__: load
    for load in (Cluster.idle, Cluster.cache, Cluster.keyspaces, Cluster.default, Cluster.objects, Cluster.large_objects, Cluster.topic)
}


def paced(rate: int, seconds: int) -> Iterator[int]:
    """Counts up at this rate, in bursts of a few milliseconds."""
    begun = time.monotonic()
    for number in range(rate * seconds):
        if (early := begun + number / rate - time.monotonic()) > 0.005:
            time.sleep(early)
        yield number


def rounds(cluster: Cluster, load: str, count: int, seconds: int) -> Iterator[list[float]]:
    """Yields the members' processor times in each round, after a warm-up of half a round."""
    LOADS[load](cluster, max(seconds // 2, 1))
    for _ in range(count):
        yield cluster.percents(load, seconds)


def column(options: argparse.Namespace, members: int) -> dict[str, float]:
    with Cluster(options.program, members, options.valkey) as cluster:
        figures = {"threads": cluster.most("Threads"), "memory, MiB": cluster.most("VmRSS") / 1024}
        for load in options.loads or LOADS:
            samples = list(rounds(cluster, load, options.rounds, options.seconds))
            progress(f"{members} members, {load}: {' '.join(map(shown, sorted(samples[-1])))}")
            figures[f"{load}, % of a core"] = statistics.median(map(max, samples))
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("loads", nargs="*", metavar="LOAD", help=f"{', '.join(LOADS)} (default: all)")
    parser.add_argument("--program", default=str(QUORATE))
    parser.add_argument("--valkey", default="", help="the folder of Valkey's programs (default: on PATH)")
    parser.add_argument("--members", type=int, nargs="+", default=[3, 9, 24])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=10, help="the length of a round")
    options = parser.parse_args()
    if unknown := [load for load in options.loads if load not in LOADS]:
        parser.error(f"{', '.join(unknown)}: choose from {', '.join(LOADS)}")
    columns = [column(options, members) for members in options.members]
    heading("the busiest member of", *map(str, options.members))
    for label in columns[0]:
        row(label, *(shown(figures[label]) for figures in columns))


if __name__ == "__main__":
    main()
