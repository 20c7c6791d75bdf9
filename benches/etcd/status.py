#!/usr/bin/env python3
"""Measure `quorate status` in a cluster of five members with many idle keyspaces, TLS and users.

    cargo build --release && benches/etcd/status.py [--keyspaces 5000] [--data-dir DIR]

All members share this machine, which needs 12 threads for each keyspace: check `kernel.pid_max` and `ulimit -u`.
Prints a Markdown table. Listens on loopback only, and ends what it has started.
"""

import argparse
import concurrent.futures
import json
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from proof.clients.processes import QUORATE, free_ports, member_flags, until

MEMBERS = 5
ROUNDS = 11
ROOT = "root:secret"

# Each keyspace has three replicas. Those of the default keyspace are never quiescent.
REPLICAS = 3

# The position of the port for S3 among a member's ports.
S3 = 3


class Cluster:
    """Five members, each with a port for clients, one for peers, one for metrics and one for S3."""

    def __init__(self, work: pathlib.Path) -> None:
        self.work = work
        self.base = free_ports(4 * MEMBERS)[0]
        self.members: list[subprocess.Popen[bytes]] = []

    def url(self, member: int, port: int, scheme: str = "https") -> str:
        return f"{scheme}://127.0.0.1:{self.base + 4 * member + port}"

    def start(self) -> None:
        peers = {at: self.base + 4 * at + 1 for at in range(MEMBERS)}
        for at in peers:
            self.members.append(subprocess.Popen([
                QUORATE, "serve", *member_flags(self.work, at, self.base + 4 * at, peers, "https"),
                f"--listen-metrics-urls={self.url(at, 2, 'http')}", "--auto-tls", "--peer-auto-tls",
                "--log-level=error", f"--listen-s3-urls={self.url(at, S3)}",
            ]))

    def kill(self) -> None:
        for member in self.members:
            member.kill()
        for member in self.members:
            member.wait()

    def command(self, *words: str) -> list[str]:
        endpoints = ",".join(self.url(at, 0) for at in range(MEMBERS))
        return [str(QUORATE), *words, "--endpoints", endpoints, "--insecure-skip-tls-verify"]

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(*words), check=False, capture_output=True, text=True)

    def ok(self, *words: str) -> str:
        done = self.run(*words)
        if done.returncode:
            raise SystemExit(f"{words}: {done.stderr}")
        return done.stdout

    def quiescent_replicas(self) -> int:
        total = 0
        for at in range(MEMBERS):
            with urllib.request.urlopen(f"{self.url(at, 2, 'http')}/metrics", timeout=60) as response:
                lines = response.read().decode().splitlines()
            total += sum(int(line.split()[1]) for line in lines if line.startswith("quorate_replicas_quiescent "))
        return total


def fill(cluster: Cluster, count: int) -> None:
    """Creates the keyspaces, and then turns authentication on."""

    def create(at: int) -> None:
        def exists() -> bool:
            done = cluster.run("keyspace", "create", f"idle-{at}")
            return done.returncode == 0 or "exists" in done.stderr

        until(exists, f"keyspace {at}", 300, pause_seconds=1)
        if at % 500 == 499:
            print(f"{at + 1} keyspaces", file=sys.stderr)

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(create, range(count)))
    cluster.ok("user", "add", ROOT, "--command-timeout=60s")
    cluster.ok("auth", "enable", "--command-timeout=60s")


def measure(cluster: Cluster) -> None:
    def status(*words: str) -> subprocess.CompletedProcess[str]:
        return cluster.run("status", "--user", ROOT, *words)

    until(lambda: status().returncode == 0, "a healthy cluster", 900, pause_seconds=1)
    groups = len(json.loads(status("--groups", "-w", "json").stdout)["groups"])
    replicas = REPLICAS * (groups - 1)
    until(lambda: cluster.quiescent_replicas() == replicas, "all keyspaces to be quiescent", 900, pause_seconds=1)
    print(f"| {groups:,} groups | seconds: median (range) | replicas woken |\n|---|---|---|")
    for words in (), ("--groups",):
        taken, woken = [], 0
        for _ in range(ROUNDS):
            begun = time.monotonic()
            cluster.ok("status", "--user", ROOT, *words)
            taken.append(time.monotonic() - begun)
            # A group that is woken stays awake for two seconds.
            woken = max(woken, replicas - cluster.quiescent_replicas())
            time.sleep(2)
        seconds = f"{statistics.median(taken):.2f} ({min(taken):.2f} to {max(taken):.2f})"
        print(f"| `{' '.join(('quorate status', *words))}` | {seconds} | {woken} |", flush=True)
    cluster.ok("get", "k", "--keyspace", "idle-0")
    print(f"| for comparison, one `quorate get` in a keyspace | | {replicas - cluster.quiescent_replicas()} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keyspaces", type=int, default=5000)
    parser.add_argument("--data-dir", type=pathlib.Path, help="keep the cluster there, or use the one that is there")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        cluster = Cluster(options.data_dir or pathlib.Path(scratch))
        is_new = not (cluster.work / "m0").exists()
        cluster.start()
        try:
            if is_new:
                fill(cluster, options.keyspaces)
            measure(cluster)
        finally:
            cluster.kill()


if __name__ == "__main__":
    main()
