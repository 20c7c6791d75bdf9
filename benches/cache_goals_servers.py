"""The servers of cache_goals.py, the load on them, and the rows of its table."""

import argparse
import contextlib
import http.client
import os
import pathlib
import socket
import subprocess
import time
from collections.abc import Iterator

import cache_jobs
from cache import row
from cache_clients_setup import Link
from files_servers import program, url
from kafka import SERVERS, Failure, member, require, run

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


def shown(figure: float | None) -> str:
    return "" if figure is None else f"{figure:,.0f}" if abs(figure) >= 100 else f"{figure:.3g}"


def at_most(what: str, figure: float, goal: float, valkey: float | None = None) -> None:
    row(what, shown(figure), shown(valkey), f"at most {shown(goal)}", "met" if figure <= goal else "missed")


def note(what: str, figure: float, valkey: float | None = None) -> None:
    row(what, shown(figure), shown(valkey), "none", "")


def is_free(port: int) -> bool:
    with contextlib.suppress(OSError), socket.socket() as probe:
        probe.bind(("127.0.0.1", port))
        return True
    return False


def free_port(*distances: int) -> int:
    """A port from which those at all distances are free. The range of `free_ports` is too small for 1,000 caches."""
    for port in CANDIDATES:
        if all(is_free(port + distance) for distance in distances):
            return port
    raise Failure("no free ports")


# No candidate is used twice, and each leaves room for four members.
CANDIDATES = iter(range(10_000 + os.getpid() % 100 * 12, 28_000, 12))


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
    status = pathlib.Path(f"/proc/{servers.processes[at].pid}/status").read_text()
    return 1024 * int(status.split(f"{field}:")[1].split()[0])


class Valkey(cache_jobs.Valkey):
    def __init__(self, options: Options, memory: int = 0, eviction: str = "noeviction") -> None:
        super().__init__("")
        self.commands[0][:0] = options.tool("server", "--save", "", "--maxmemory", memory, "--maxmemory-policy", eviction)


class Cluster(cache_jobs.Quorate):
    """Members in separate processes, with one cache at `ports`."""

    def __init__(self, options: Options, durability: str = "sync", memory: int = 1024 * MB,
                 eviction: str = "noeviction", members: int = SERVERS) -> None:
        super().__init__(options.binary, durability)
        self.memory = memory
        self.eviction = eviction
        base = free_port(*range(3 * members))
        self.client_ports = [base + 3 * at + 2 for at in range(members)]
        self.endpoints = ",".join(map(url, self.client_ports))
        flags = [f"--first-client-port={self.client_ports[0]}", "--cache-memory=16GB"]
        self.commands = [[self.program, *member(self.folder, base, at, range(members))[1:], *flags] for at in range(members)]

    def client(self, *words: str) -> str:
        return run([self.program, *words, "--endpoints", self.endpoints])

    def create(self, name: str, memory: int = 8 * MB) -> list[int]:
        """Returns the new cache's port at each member."""
        distances = [port - self.client_ports[0] for port in self.client_ports]
        port = free_port(*distances)
        self.client("cache", "create", name, f"--memory={memory // MB}MB", f"--port={port}", "--no-password",
                    f"--durability={self.durability}", f"--eviction={self.eviction}")
        return [port + distance for distance in distances]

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
