"""Clusters for the checks and benchmarks of topics: three members of quorate, or three brokers of genuine Kafka.

benches/kafka/goals.py runs the benchmarks, and says what the folder JARS holds.
"""

import argparse
import contextlib
import dataclasses
import json
import pathlib
import shutil
import socket
import struct
import subprocess
import tempfile
import urllib.request
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Self

from proof.clients.processes import (
    QUORATE,
    SERVERS,
    TIMEOUT_SECONDS,
    Command,
    Failure,
    Server,
    free_ports,
    member_flags,
    progress,
    require,
    run,
    until,
    url,
)

PARTITIONS = 6

# Kafka wants some id of 16 bytes for its cluster.
CLUSTER_ID = "cXVvcmF0ZS1iZW5jaG1hcg"


def argument_parser(description: str | None) -> argparse.ArgumentParser:
    """Returns a parser of the arguments that the checks have in common."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jars", type=pathlib.Path)
    parser.add_argument("--program", type=pathlib.Path, default=QUORATE)
    return parser


@dataclasses.dataclass
class Options:
    jars: pathlib.Path
    program: pathlib.Path
    etcd: str | None
    heap: str
    rounds: int
    scale: float

    @classmethod
    def of_check(cls, arguments: argparse.Namespace, heap: str, scale: float = 1) -> Self:
        return cls(jars=arguments.jars, program=arguments.program, etcd=None, heap=heap, rounds=1, scale=scale)

    def scaled(self, amount: int) -> int:
        return max(1, round(amount * self.scale))

    def essential(self, amount: int) -> int:
        """Scales an amount that must stay large to be meaningful. It shrinks only below a scale of 0.1."""
        return min(amount, self.scaled(10 * amount))


@dataclasses.dataclass
class Figure:
    """A row of the table. With `beside`, the bounds are for the ratio to it."""

    what: str
    value: float
    beside: float | None = None
    at_least: float | None = None
    at_most: float | None = None


class Cluster:
    """Servers in a new folder, and the programs that are started beside them. All end with `running`."""

    name = ""

    def __init__(self, options: Options) -> None:
        self.options = options
        self.base = free_ports(3 * (SERVERS + 1))[0]
        self.brokers = ",".join(f"127.0.0.1:{self.base + 3 * at}" for at in range(SERVERS))
        self.servers: dict[int, Server] = {}
        self.stack = contextlib.ExitStack()
        self.work = pathlib.Path(tempfile.mkdtemp(prefix="quorate-topics-"))

    def launch(self, at: int) -> None:
        raise NotImplementedError

    @contextlib.contextmanager
    def running(self) -> Iterator[Self]:
        """Removes the folder at the end, but for the logs of a failure."""
        progress(f"starting {self.name}")
        try:
            with self.stack:
                for at in range(SERVERS):
                    self.launch(at)
                self.until(lambda: len(json.loads(run(self.kcat("-L", "-J")))["brokers"]) == SERVERS, "the brokers")
                yield self
                self.check_servers()
        except BaseException:
            for folder in filter(pathlib.Path.is_dir, list(self.work.iterdir())):
                shutil.rmtree(folder)
            progress(f"the logs are in {self.work}")
            raise
        shutil.rmtree(self.work)

    def start(self, name: str, command: Command, is_piped: bool = False) -> Server:
        with (self.work / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(command, stdout=subprocess.PIPE if is_piped else log, stderr=log)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def kill(self, *positions: int) -> None:
        self.check_servers()
        killed = [self.servers.pop(at) for at in positions]
        for server in killed:
            server.kill()
        for server in killed:
            server.wait()

    def check_servers(self) -> None:
        for at, server in self.servers.items():
            require(server.poll() is None, f"server {at} of {self.name} has ended with {server.returncode}")

    def until(self, is_done: Callable[[], object], what: str, pause_seconds: float = 0.5) -> None:
        """Waits for a condition. One that fails is tried again."""
        until(is_done, what, TIMEOUT_SECONDS, pause_seconds, retried=(Failure, OSError), check=self.check_servers)

    def java(self, main: str, *words: str) -> Command:
        return ["java", f"-Xmx{self.options.heap}", "-cp", f"{self.options.jars}/*", main, *words]

    def tool(self, name: str, topic: str, *words: str) -> Command:
        return self.java(f"org.apache.kafka.tools.{name}", "--bootstrap-server", self.brokers, "--topic", topic, *words)

    def kcat(self, *words: str) -> Command:
        return ["kcat", "-q", "-b", self.brokers, *words]

    def create(self, topic: str, partitions: int = PARTITIONS, is_synced: bool = True, settings: dict[str, str] | None = None) -> None:
        """Returns once every partition is served."""
        settings = {"min.insync.replicas": "2", **({"flush.messages": "1"} if is_synced else {}), **(settings or {})}
        self.create_topics([topic], partitions, settings)
        self.until(lambda: run(self.kcat("-C", "-e", "-t", topic)) == "", f"the partitions of {topic}")

    def create_topics(self, topics: Sequence[str], partitions: int, settings: dict[str, str]) -> None:
        """Sends one CreateTopics of version 2. None of Kafka's tools can name several topics."""

        def string(text: str) -> bytes:
            return struct.pack(">h", len(text)) + text.encode()

        shape = struct.pack(">ihii", partitions, SERVERS, 0, len(settings))
        shape += b"".join(string(name) + string(value) for name, value in settings.items())
        request = struct.pack(">hhi", 19, 2, 0) + string("bench") + struct.pack(">i", len(topics))
        request += b"".join(string(topic) + shape for topic in topics) + struct.pack(">i?", 60_000, False)
        with socket.create_connection(("127.0.0.1", self.base), TIMEOUT_SECONDS) as link, link.makefile("rb") as answer:
            link.sendall(struct.pack(">i", len(request)) + request)

            def number(size: int) -> int:
                read = answer.read(size)
                require(len(read) == size, "the answer to CreateTopics is incomplete")
                return int.from_bytes(read, "big", signed=True)

            _size, _correlation, _throttle, count = (number(4) for _ in range(4))
            require(count == len(topics), f"CreateTopics answers for {count} of {len(topics)} topics")
            for _ in topics:
                topic = answer.read(number(2))
                code = number(2)
                message = answer.read(max(0, number(2)))
                require(code == 0, f"creating {topic.decode()} fails with code {code}: {message.decode()}")


class Kafka(Cluster):
    name = "Kafka"
    # Further lines of each broker's configuration.
    properties: Sequence[str] = ()

    def launch(self, at: int) -> None:
        voters = ",".join(f"{other}@127.0.0.1:{self.base + 3 * other + 1}" for other in range(SERVERS))
        port = self.base + 3 * at
        file = self.work / f"{at}.properties"
        file.write_text(
            f"process.roles=broker,controller\nnode.id={at}\ncontroller.quorum.voters={voters}\n"
            f"log.dirs={self.work}/{at}\nlisteners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}\n"
            "controller.listener.names=CONTROLLER\ngroup.initial.rebalance.delay.ms=500\n"
            # The first broker waits for the others, and a topic exists only as it was asked for.
            "initial.broker.registration.timeout.ms=300000\nauto.create.topics.enable=false\n"
            + "\n".join(self.properties)
        )
        run(self.java("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", str(file)))
        self.servers[at] = self.start(f"broker{at}", self.java("kafka.Kafka", str(file)))


class Quorate(Cluster):
    name = "quorate"

    def launch(self, at: int, *flags: str, among: Iterable[int] = range(SERVERS)) -> None:
        """Each member has three ports in a row: for Kafka's clients, for peers, and for etcd's clients."""
        words = member_flags(self.work, at, self.client_port(at), {other: self.peer_port(other) for other in among})
        words += [f"--listen-kafka-urls={url(self.base + 3 * at)}", "--log-level=error"]
        self.servers[at] = self.start(f"m{at}", [str(self.options.program), "serve", *words, *flags])

    def peer_port(self, at: int) -> int:
        return self.base + 3 * at + 1

    def client_port(self, at: int) -> int:
        return self.base + 3 * at + 2

    def endpoints(self, positions: Iterable[int]) -> str:
        return ",".join(f"http://127.0.0.1:{self.client_port(at)}" for at in positions)

    def command(self, *words: str, through: Sequence[int] = (), text: str = "") -> str:
        return run([str(self.options.program), *words, "--endpoints", self.endpoints(through or self.servers)], text)

    def ask(self, *words: str) -> Any:
        return json.loads(self.command(*words, "-w", "json"))

    def partitions(self, topic: str, field: str) -> list[int]:
        partitions = self.ask("topic", "show", topic)["partitions"]
        require(all(it["answers"] for it in partitions), f"a partition of {topic} does not answer")
        return [it[field] for it in partitions]

    def leader_changes(self) -> int:
        """Counts the leaders that the members have seen, in all groups."""
        lines = []
        for at in self.servers:
            with urllib.request.urlopen(f"{self.endpoints([at])}/metrics", timeout=TIMEOUT_SECONDS) as answer:
                lines += answer.read().decode().splitlines()
        counts = [int(line.split()[1]) for line in lines if line.startswith("etcd_server_leader_changes_seen_total")]
        require(len(counts) == len(self.servers), "a member does not count changes of leaders")
        return sum(counts)
