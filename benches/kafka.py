#!/usr/bin/env python3
"""Measure topics beside genuine Kafka, with Kafka's own load tools: three members, and three brokers, in turn.

    cargo build --release && benches/kafka.py JARS [--records 200000] [--rounds 3]

JARS is a folder with `kafka_2.13` and `kafka-tools` of Kafka 4 and their dependencies, as Maven's
`dependency:copy-dependencies` fills it. Prints a Markdown table. Listens on loopback only, and ends what it has
started.
"""

import argparse
import contextlib
import pathlib
import re
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from keyspaces import QUORATE, cpu_seconds, free_ports, resident_mb

SERVERS = 3
PARTITIONS = 6
RECORD_BYTES = 1000

# Kafka wants some id of 16 bytes for its cluster.
CLUSTER_ID = "cXVvcmF0ZS1iZW5jaG1hcg"

Server = subprocess.Popen[bytes]
Command = list[str]


def java(jars: pathlib.Path, main: str, *words: str) -> Command:
    return ["java", "-Xmx1g", "-cp", f"{jars}/*", main, *words]


def members(work: pathlib.Path, base: int) -> list[Command]:
    def url(at: int, port: int) -> str:
        return f"http://127.0.0.1:{base + 3 * at + port}"

    listed = ",".join(f"m{at}={url(at, 1)}" for at in range(SERVERS))
    return [[
        str(QUORATE), "serve", f"--name=m{at}", f"--data-dir={work}/m{at}", f"--initial-cluster={listed}",
        f"--listen-kafka-urls={url(at, 0)}", f"--listen-peer-urls={url(at, 1)}",
        f"--initial-advertise-peer-urls={url(at, 1)}", f"--listen-client-urls={url(at, 2)}",
        f"--advertise-client-urls={url(at, 2)}", "--log-level=error",
    ] for at in range(SERVERS)]


def brokers(jars: pathlib.Path, work: pathlib.Path, base: int) -> list[Command]:
    voters = ",".join(f"{at}@127.0.0.1:{base + 3 * at + 1}" for at in range(SERVERS))
    commands = []
    for at in range(SERVERS):
        file = work / f"{at}.properties"
        file.write_text(
            f"process.roles=broker,controller\nnode.id={at}\ncontroller.quorum.voters={voters}\nlog.dirs={work}/{at}\n"
            f"listeners=PLAINTEXT://127.0.0.1:{base + 3 * at},CONTROLLER://127.0.0.1:{base + 3 * at + 1}\n"
            "controller.listener.names=CONTROLLER\ngroup.initial.rebalance.delay.ms=500\n"
        )
        tool = java(jars, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", str(file))
        subprocess.run(tool, check=True, capture_output=True)
        commands.append(java(jars, "kafka.Kafka", str(file)))
    return commands


@contextlib.contextmanager
def running(commands: list[Command]) -> Iterator[list[Server]]:
    servers = [subprocess.Popen(it, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for it in commands]
    try:
        yield servers
    finally:
        for server in servers:
            server.kill()
            server.wait()


class Load:
    """Kafka's tools, aimed at one cluster."""

    def __init__(self, jars: pathlib.Path, servers: list[Server], port: int) -> None:
        self.jars = jars
        self.servers = servers
        self.address = f"127.0.0.1:{port}"

    def tool(self, name: str, *words: str) -> str:
        command = java(self.jars, f"org.apache.kafka.tools.{name}", "--bootstrap-server", self.address, *words)
        done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=900)
        if done.returncode:
            raise SystemExit(f"{name}: {done.stdout}{done.stderr}")
        return done.stdout

    def create(self, topic: str, *settings: str) -> None:
        configs = [word for setting in ("min.insync.replicas=2", *settings) for word in ("--config", setting)]
        shape = ["--partitions", str(PARTITIONS), "--replication-factor", str(SERVERS)]
        self.tool("TopicCommand", "--create", "--topic", topic, *shape, *configs)

    def produce(self, topic: str, records: int) -> tuple[float, float]:
        """Returns records per second, and the servers' processor time in µs per record."""
        before = sum(map(cpu_seconds, self.servers))
        size = ["--num-records", str(records), "--record-size", str(RECORD_BYTES)]
        printed = self.tool("ProducerPerformance", "--topic", topic, "--throughput", "-1", *size)
        sent, rate = re.findall(r"(\d+) records sent, ([\d.]+) records/sec", printed)[-1]
        if int(sent) != records:
            raise SystemExit(f"only {sent} of {records} records were acknowledged")
        return float(rate), (sum(map(cpu_seconds, self.servers)) - before) / records * 1e6

    def measure(self, topic: str, settings: list[str], records: int, rounds: int) -> list[float]:
        """Returns the medians of `produce`, after one round to warm up, and the largest server's memory in MB."""
        self.create(topic, *settings)
        results = []
        for _ in range(1 + rounds):
            results.append(self.produce(topic, records))
            print(f"{topic}: {results[-1][0]:,.0f} records per second", file=sys.stderr)
        return [*map(statistics.median, zip(*results[1:])), max(map(resident_mb, self.servers))]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jars", type=pathlib.Path)
    parser.add_argument("--records", type=int, default=200_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    columns = []
    base = free_ports(6 * SERVERS)
    with tempfile.TemporaryDirectory() as work, running(members(pathlib.Path(work), base)) as servers:
        columns.append(Load(options.jars, servers, base).measure("quorate", [], options.records, options.rounds))
    base += 3 * SERVERS
    with tempfile.TemporaryDirectory() as work, running(brokers(options.jars, pathlib.Path(work), base)) as servers:
        for topic, settings in ("synced", ["flush.messages=1"]), ("unsynced", []):
            columns.append(Load(options.jars, servers, base).measure(topic, settings, options.records, options.rounds))
    print("| | quorate | Kafka, synced | ratio | Kafka, not synced | ratio |\n|---|---:|---:|---:|---:|---:|")
    rows = "records per second", "processor time of the servers, µs per record", "memory of the largest server, MB"
    for row, own, synced, unsynced in zip(rows, *columns):
        print(f"| {row} | {own:,.0f} | {synced:,.0f} | {own / synced:.2f} | {unsynced:,.0f} | {own / unsynced:.2f} |")


if __name__ == "__main__":
    main()
