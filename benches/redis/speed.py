#!/usr/bin/env python3
"""Measure the caches of `quorate dev` beside Valkey, with valkey-benchmark: 50 clients and values of 100 bytes.

    cargo build --release && benches/redis/speed.py [--valkey FOLDER] [CASE ...]

Prints Markdown tables with the medians of interleaved rounds. Processor time is that of all servers of a side.
The data are under TMPDIR, whose disk decides the cost of a sync. Listens on loopback only, and ends what it has started.
"""

import argparse
import csv
import dataclasses
import functools
import json
import os
import pathlib
import statistics
import sys
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from benches.tables import heading, row
from proof.clients.processes import QUORATE, Failure, free_ports, program, progress, require, run, until, url
from proof.clients.servers import START_SECONDS, Servers

CLIENTS = 50
VALUE_BYTES = 100
KEYS = 100_000
PIPELINES = (1, 16)

# The distance between the ports of two members of `quorate dev`.
PORT_STEP = 10


@dataclasses.dataclass(frozen=True)
class Case:
    command: str
    durability: str
    # The least ratio of throughputs, for each of PIPELINES.
    goals: tuple[float, float]
    # If this is set, Valkey has a log and two replicas.
    appendfsync: str | None = None
    at_leader: bool = True


CASES = {
    "get-sync": Case("get", "sync", (1.0, 1.1)),
    "get-async": Case("get", "async", (1.0, 1.1)),
    "get-none": Case("get", "none", (1.0, 1.1)),
    "set-none": Case("set", "none", (1.0, 1.1)),
    "get-relayed": Case("get", "sync", (0.5, 0.55), at_leader=False),
    "set-relayed": Case("set", "none", (0.5, 0.55), at_leader=False),
    "set-sync": Case("set", "sync", (0.6, 0.9), "always"),
    "set-async": Case("set", "async", (0.9, 0.9), "everysec"),
}


@dataclasses.dataclass(frozen=True)
class Sample:
    per_second: float
    p50_us: float
    cpu_us: float
    slowest_ms: float


class Side(Servers):
    """Servers that speak Redis's protocol at `port`."""

    port: int

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__()
        self.options = options

    def tool(self, name: str) -> str:
        return program(os.path.join(self.options.valkey, f"valkey-{name}"))

    def cli(self, *words: str) -> list[str]:
        return [self.tool("cli"), "-e", "-h", "127.0.0.1", "-p", str(self.port), *words]

    def benchmark(self, command: str, requests: int, *flags: str, seconds: int = 0) -> Sample:
        """Runs for `seconds` if that is not 0, and otherwise for `requests`."""
        length = ["--duration", str(seconds)] if seconds else ["-n", str(requests)]
        before = self.cpu_seconds()
        output = run([self.tool("benchmark"), "-h", "127.0.0.1", "-p", str(self.port), "--csv", "-t", command,
                      *length, "-c", str(CLIENTS), "-d", str(VALUE_BYTES), "-r", str(KEYS), *flags])
        used = self.cpu_seconds() - before
        row = next(csv.DictReader(line for line in output.splitlines() if line.startswith('"')))
        rate = float(row["rps"])
        count = rate * seconds if seconds else requests
        return Sample(rate, 1e3 * float(row["p50_latency_ms"]), 1e6 * used / count, float(row["max_latency_ms"]))

    def fill(self) -> None:
        self.benchmark("set", KEYS, "-P", "16", "--sequential")
        require(int(run(self.cli("dbsize"))) >= 0.99 * KEYS, "keys are missing, so reads would not find them")


class Valkey(Side):
    def __init__(self, options: argparse.Namespace, appendfsync: str | None) -> None:
        super().__init__(options)
        ports = free_ports(3 if appendfsync else 1)
        self.port = ports[0]
        self.commands = []
        for port in ports:
            folder = self.folder / str(port)
            folder.mkdir()
            command = [self.tool("server"), "--bind", "127.0.0.1", "--port", str(port), "--dir", str(folder), "--save", ""]
            if appendfsync:
                command += ["--appendonly", "yes", "--appendfsync", appendfsync, "--repl-diskless-sync-delay", "0"]
            if port != self.port:
                command += ["--replicaof", "127.0.0.1", str(self.port)]
            self.commands.append(command)

    def prepare(self) -> None:
        self.until_success(*self.cli("ping"))
        replicas = len(self.commands) - 1
        until(lambda: run(self.cli("info", "replication")).count("state=online") >= replicas, "the replicas", START_SECONDS)
        self.fill()

    def cpu_seconds(self) -> float:
        """Include the child processes that have rewritten the log."""
        total = super().cpu_seconds()
        for port in range(self.port, self.port + len(self.commands)):
            lines = run(self.cli("-p", str(port), "info", "cpu")).splitlines()
            total += sum(float(line.split(":")[1]) for line in lines if "_children:" in line)
        return total


class Quorate(Side):
    def __init__(self, options: argparse.Namespace, case: Case) -> None:
        super().__init__(options)
        self.case = case
        ports = free_ports(3 * PORT_STEP)
        self.endpoints = ",".join(map(url, ports[::PORT_STEP]))
        self.cache_ports = ports[3::PORT_STEP]
        self.port = self.cache_ports[0]
        self.commands = [[options.binary, "dev", f"--client-port={ports[0]}", f"--data-dir={self.folder}/data"]]

    def client(self, *words: str) -> list[str]:
        return [self.options.binary, *words, "--endpoints", self.endpoints]

    def prepare(self) -> None:
        self.until_success(*self.client("endpoint", "health"))
        run(self.client("cache", "create", "bench", "--memory", "1GB", "--port", str(self.port),
                        "--durability", self.case.durability, "--no-password"))
        self.until_success(*self.cli("dbsize"))
        self.fill()

    def leader_port(self) -> int:
        """Every member answers INFO with the leader's figures."""
        port = int(run(self.cli("info", "server")).split("tcp_port:")[1].split()[0])
        require(port in self.cache_ports, f"INFO names the port {port}, which no member has")
        return port

    def benchmark(self, command: str, requests: int, *flags: str, seconds: int = 0) -> Sample:
        """Measure at the member that the case asks for, and again if the balancer has moved the leader meanwhile."""
        slowest_ms = 0.0
        for _ in range(3):
            leader = self.leader_port()
            self.port = next(port for port in self.cache_ports if (port == leader) == self.case.at_leader)
            sample = super().benchmark(command, requests, *flags, seconds=seconds)
            # The stall in a discarded attempt counts, too.
            slowest_ms = max(slowest_ms, sample.slowest_ms)
            if self.leader_port() == leader:
                return dataclasses.replace(sample, slowest_ms=slowest_ms)
            progress("the leader has changed")
            require(self.case.durability != "none", "the cache has lost its keys with its leader")
        raise Failure("the leader keeps changing")

    def puts(self, requests: int) -> Sample:
        """Measure the puts of one client, at the leader of the default keyspace."""
        before = self.cpu_seconds()
        result = json.loads(run(self.client("bench", "put", "--json", "--target-leader", "--clients=1", "--warmup=0",
                                            f"--total={requests}", f"--value-bytes={VALUE_BYTES}")))
        cpu_us = 1e6 * (self.cpu_seconds() - before) / requests
        return Sample(result["per_second"], result["latency_us"]["p50"], cpu_us, result["latency_us"]["max"] / 1e3)


def interleave(rounds: int, sides: list[Callable[[], Sample]]) -> list[list[Sample]]:
    """The samples of two sides, which take turns at going first."""
    samples: list[list[Sample]] = [[], []]
    for number in range(rounds):
        for side in (number % 2, 1 - number % 2):
            samples[side].append(sides[side]())
    return samples


def median(samples: list[Sample]) -> Sample:
    return Sample(*map(statistics.median, zip(*map(dataclasses.astuple, samples))))


def throughput(options: argparse.Namespace, name: str) -> None:
    case = CASES[name]
    with Quorate(options, case) as quorate, Valkey(options, case.appendfsync) as valkey:
        for pipeline, goal, factor in zip(PIPELINES, case.goals, (1, 5)):
            load = (case.command, factor * options.requests, "-P", str(pipeline))
            samples = interleave(options.rounds, [functools.partial(side.benchmark, *load) for side in (quorate, valkey)])
            ratios = [own.per_second / other.per_second for own, other in zip(*samples)]
            ratio = statistics.median(ratios)
            ours, theirs = map(median, samples)
            row(name, pipeline, f"{ours.per_second:,.0f}", f"{theirs.per_second:,.0f}",
                f"{ratio:.2f} ({min(ratios):.2f} to {max(ratios):.2f})", f"{goal}: {'met' if ratio >= goal else 'missed'}",
                f"{ours.cpu_us:.1f}", f"{theirs.cpu_us:.1f}")


def latency(options: argparse.Namespace) -> None:
    requests = max(options.requests // 100, 100)
    with Quorate(options, CASES["set-sync"]) as quorate:
        sides = [lambda: quorate.benchmark("set", requests, "-c", "1"), lambda: quorate.puts(requests)]
        sets, puts = map(median, interleave(options.rounds, sides))
    heading("one client", "SET under sync", "put", "goal")
    row("p50, µs", f"{sets.p50_us:.0f}", f"{puts.p50_us:.0f}", "met" if sets.p50_us <= puts.p50_us else "missed")
    row("processor time, µs", f"{sets.cpu_us:.0f}", f"{puts.cpu_us:.0f}", "")


def main() -> None:
    names = [*CASES, "latency"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", default=names, metavar="CASE", help=f"{', '.join(names)} (default: all)")
    parser.add_argument("--binary", type=program, default=str(QUORATE), help="the program quorate")
    parser.add_argument("--valkey", default="", metavar="FOLDER", help="the folder of Valkey's programs (default: on PATH)")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--requests", type=int, default=200_000,
                        help="in each round; five times as many with pipelines, and a hundredth for latency")
    options = parser.parse_args()
    if unknown := set(options.cases) - set(names):
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    try:
        if chosen := [name for name in options.cases if name in CASES]:
            heading("case", "pipeline", "requests/s", "Valkey", "ratio", "goal", "processor µs/request", "Valkey")
        for name in chosen:
            throughput(options, name)
        if "latency" in options.cases:
            latency(options)
    except Failure as failure:
        raise SystemExit(str(failure)) from None


if __name__ == "__main__":
    main()
