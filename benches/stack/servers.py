"""Keys, objects, a topic and a cache: on three members of Quorate, or on four replicated systems that sync as it does."""

import concurrent.futures
import contextlib
import dataclasses
import os
import pathlib
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from proof.clients.kafka import servers as kafka
from proof.clients.mirror.network import ip
from proof.clients.processes import SERVERS, Server, counter, cpu_seconds, free_ports, program, run, until, url
from proof.clients.redis.kits import Link
from proof.clients.s3 import servers as s3
from proof.clients.servers import START_SECONDS, Etcd, Servers

TOPIC = "bench"
RETENTION_SECONDS = 60
COMPACTION = f"--auto-compaction-retention={RETENTION_SECONDS}s"
RETENTION = {"retention.ms": f"{RETENTION_SECONDS}000", "segment.ms": f"{RETENTION_SECONDS}000"}

T = TypeVar("T")


@dataclasses.dataclass
class Stack:
    """Servers that serve all four protocols."""

    keys: Etcd
    objects: s3.S3Servers
    brokers: str
    cache_port: int
    processes: list[Server]

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.processes))

    def busy_with(self, action: Callable[[], T]) -> tuple[T, float]:
        """Returns the action's result, and the processor time of all servers meanwhile, in percent of a core."""
        begun = time.monotonic()
        before = self.cpu_seconds()
        result = action()
        return result, 100 * (self.cpu_seconds() - before) / (time.monotonic() - begun)

    def resident_mb(self) -> float:
        return sum(counter(process, "status", "VmRSS") for process in self.processes) * 1024 / 1e6


class Members(s3.Quorate):
    def __init__(self, quorate: str, has_retention: bool) -> None:
        super().__init__(quorate)
        self.kafka_ports = free_ports(SERVERS)
        self.cache_port = free_ports(SERVERS)[0]
        self.settings = [f"--config={name}={value}" for name, value in RETENTION.items() if has_retention]
        first_port = self.endpoints.split(",")[0].rpartition(":")[2]
        for command, port in zip(self.commands, self.kafka_ports):
            command += [f"--listen-kafka-urls={url(port)}", f"--first-client-port={first_port}", COMPACTION]

    def prepare(self) -> None:
        super().prepare()
        run(self.client_command("topic", "create", TOPIC, f"--partitions={kafka.PARTITIONS}", *self.settings))
        run(self.client_command("cache", "create", "bench", "--memory=256MB", "--no-password", f"--port={self.cache_port}"))
        await_cache(self.cache_port)


def await_cache(port: int) -> None:
    def write() -> Any:
        with Link(port) as link:
            return link.call("SET", "ready", "yes")

    until(write, "the cache", START_SECONDS, retried=(OSError,))


@contextlib.contextmanager
def quorate(binary: str, has_retention: bool = True) -> Iterator[Stack]:
    with Members(binary, has_retention) as members:
        brokers = ",".join(f"127.0.0.1:{port}" for port in members.kafka_ports)
        yield Stack(members, members, brokers, members.cache_port, list(members.processes.values()))


class ReplicatedMinio(s3.Minio):
    """Three processes with one folder each. An object has two shards of data and one of parity.

    In a container, MinIO refuses peers on loopback addresses. So this needs a network namespace of its own.
    """

    ADDRESS = "10.0.0.1"

    def __init__(self, minio: str) -> None:
        super().__init__(minio)
        ip(f"address add {self.ADDRESS}/32 dev lo")
        self.s3_ports = free_ports(SERVERS)
        folders = [f"http://{self.ADDRESS}:{port}{self.folder}/disk{port}" for port in self.s3_ports]
        flags = ["--quiet", f"--certs-dir={self.folder}/certs"]
        self.commands = [[minio, "server", *flags, f"--address=:{port}", *folders] for port in self.s3_ports]


class ValkeyWithSentinels(Servers):
    """A primary, two replicas and three sentinels."""

    def __init__(self, folder: str) -> None:
        super().__init__()
        server = program(os.path.join(folder, "valkey-server"))
        ports = free_ports(2 * SERVERS)
        self.port = ports[0]
        self.commands = []
        for at, port in enumerate(ports):
            lines = ["bind 127.0.0.1", f"port {port}", f"dir {self.folder}/{port}"]
            if at >= SERVERS:
                lines.append(f"sentinel monitor bench 127.0.0.1 {self.port} 2")
            else:
                lines += ['save ""', "appendonly yes", "appendfsync always", "repl-diskless-sync-delay 0"]
                lines += [f"replicaof 127.0.0.1 {self.port}" if at else "min-replicas-to-write 1"]
            (self.folder / str(port)).mkdir()
            file = self.folder / f"{port}.conf"
            file.write_text("\n".join([*lines, ""]))
            self.commands.append([server, str(file), *(["--sentinel"] if at >= SERVERS else [])])

    def prepare(self) -> None:
        await_cache(self.port)


@contextlib.contextmanager
def brokers_with_topic(jars: pathlib.Path) -> Iterator[kafka.Kafka]:
    with kafka.Kafka(kafka.Options(jars, pathlib.Path(), etcd=None, heap="1g", rounds=1, scale=1)).running() as brokers:
        brokers.create(TOPIC, settings=RETENTION)
        yield brokers


@contextlib.contextmanager
def peers(client: str, etcd: str, minio: str, jars: pathlib.Path, valkey: str) -> Iterator[Stack]:
    """Starts the four systems at the same time. `client` is the program quorate. The caller must have called `isolate`."""
    keys = Etcd([etcd, COMPACTION], client)
    objects = ReplicatedMinio(minio)
    cache = ValkeyWithSentinels(valkey)
    with contextlib.ExitStack() as stack:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            others = [pool.submit(stack.enter_context, servers) for servers in (keys, objects, cache)]
            brokers = stack.enter_context(brokers_with_topic(jars))
            processes = [process for started in others for process in started.result().processes.values()]
        yield Stack(keys, objects, brokers.brokers, cache.port, [*processes, *brokers.servers.values()])
