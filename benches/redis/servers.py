"""The servers of goals.py, and the load on them."""

import argparse
import contextlib
import http.client
import os
import subprocess
import time
from collections.abc import Iterator

from proof.clients.processes import SERVERS, counter, free_ports, program, require, run
from proof.clients.redis import jobs as cache_jobs
from proof.clients.redis.kits import Link

MB = 1 << 20
# The length of valkey-benchmark's keys.
KEY_BYTES = 16


class Options(argparse.Namespace):
    binary: str
    valkey: str
    scale: float

    def scaled(self, full: int, least: int = 1) -> int:
        return max(round(full * self.scale), least)

    def tool(self, name: str, *words: object) -> list[str]:
        return [program(os.path.join(self.valkey, f"valkey-{name}")), *map(str, words)]

    def load(self, port: int, *flags: object) -> list[str]:
        return self.tool("benchmark", "-h", "127.0.0.1", "-p", port, "-q", *flags)

    def fill(self, port: int, keys: int, value_bytes: int, command: str = "set") -> None:
        pipeline = max(100_000 // max(value_bytes, 1000), 1)
        run(self.load(port, "-t", command, "-n", keys, "-r", keys, "-d", value_bytes, "-c", 4, "-P", pipeline, "--sequential"))


@contextlib.contextmanager
def running(command: list[str]) -> Iterator[None]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
            require(process.poll() is None, f"the load has ended early: {' '.join(command)}")
        finally:
            process.kill()


def info(port: int, field: str) -> int:
    with Link(port) as link:
        return int(link.call("INFO").split(f"\n{field}:".encode())[1].split()[0])


def key_count(port: int) -> int:
    with Link(port) as link:
        return int(link.call("DBSIZE"))


def set_all(link: Link, keys: list[int], value_bytes: int) -> None:
    """Sets keys in one pipeline."""
    value = b"$%d\r\n%s\r\n" % (value_bytes, b"v" * value_bytes)
    link.socket.sendall(b"".join(b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n%s" % (key, value) for key in keys))
    for _ in keys:
        link.receive()


def latencies(port: int, seconds: float, *request: str) -> list[float]:
    """The microseconds that one client waits for each reply."""
    samples: list[float] = []
    end = time.monotonic() + seconds
    with Link(port) as link:
        link.call(*request)
        while (begun := time.monotonic()) < end or not samples:
            link.call(*request)
            samples.append(1e6 * (time.monotonic() - begun))
            time.sleep(0.0005)
    return samples


def p99(samples: list[float]) -> float:
    return sorted(samples)[len(samples) * 99 // 100]


def resident(servers: cache_jobs.Cache, at: int, field: str = "VmRSS") -> int:
    return 1024 * counter(servers.processes[at], "status", field)


class Valkey(cache_jobs.Valkey):
    def __init__(self, options: Options, memory: int = 0, eviction: str = "noeviction") -> None:
        super().__init__("")
        self.commands[0][:0] = options.tool("server", "--save", "", "--maxmemory", memory, "--maxmemory-policy", eviction)


class Cluster(cache_jobs.Quorate):
    """Members in separate processes, with one cache at `ports`."""

    def __init__(self, options: Options, durability: str = "sync", memory: int = 1024 * MB,
                 eviction: str = "noeviction", members: int = SERVERS) -> None:
        super().__init__(options.binary, durability, members)
        self.memory = memory
        self.eviction = eviction
        for command in self.commands:
            command.append("--cache-memory=16GB")

    def client(self, *words: str) -> str:
        return run([self.program, *words, "--endpoints", self.endpoints])

    def create(self, name: str, memory: int = 8 * MB) -> list[int]:
        """Returns the new cache's port at each member."""
        ports = free_ports(len(self.client_ports))
        self.client("cache", "create", name, f"--memory={memory // MB}MB", f"--port={ports[0]}", "--no-password",
                    f"--durability={self.durability}", f"--eviction={self.eviction}")
        return ports

    def prepare(self) -> None:
        self.until(lambda: self.ask("endpoint", "health"), "the members")
        self.ports = self.until(lambda: self.create("bench", self.memory), "the cache")
        cache_jobs.Cache.prepare(self)

    def metric(self, at: int, name: str) -> float:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.client_ports[at], timeout=30)) as connection:
            connection.request("GET", "/metrics")
            return float(connection.getresponse().read().decode().split(f"\n{name} ")[1].split()[0])

    def logged_bytes(self, at: int) -> float:
        return self.metric(at, "etcd_disk_wal_write_bytes_total")

    def leader_changes(self) -> float:
        return sum(self.metric(at, "etcd_server_leader_changes_seen_total") for at in self.processes)


def restart(servers: cache_jobs.Cache, members: list[int]) -> float:
    """Stops members in good order and starts them again. Returns the time of the start."""
    for at in members:
        servers.processes[at].terminate()
    for at in members:
        servers.processes[at].wait(cache_jobs.STEP_SECONDS)
    begun = time.monotonic()
    for at in members:
        servers.launch(at)
    return begun
