#!/usr/bin/env python3
"""What a bucket costs once its index is on the disk, on three members of this machine.

The objects have 16 bytes, and random names of 60. The first --small of them are put while the index is in
memory, and the others are compared with those. Prints a Markdown table. With the defaults it takes about half
an hour, and 15 GB in the temporary folder.

It needs `cargo build --release --package quorate-harness --example s3-load`, or S3_LOAD.
"""

import argparse
import pathlib
import sys
import time
import urllib.request
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from proof.clients.processes import counter, program, until
from proof.clients.s3.servers import Quorate

CLIENTS = 128

# For checkpoints, after which a member keeps no record in memory.
SETTLE_SECONDS = 15

Rows = Iterator[tuple[str, float]]


def metric(servers: Quorate, at: int, series: str) -> float:
    """Return the sum of a member's metrics that begin with `series`."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"{servers.endpoints.split(',')[at]}/metrics", timeout=30) as answer:
        lines = answer.read().decode().splitlines()
    return sum(float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(series))


def put(servers: Quorate, first: int, end: int) -> float:
    """Put these objects. Return the servers' processor time for each, in microseconds."""
    print(f"putting objects {first:,} to {end:,}", file=sys.stderr)
    return float(1e6 * servers.load("scatter", CLIENTS, first, end)["cpu_seconds"] / (end - first))


def settled_bytes(servers: Quorate) -> float:
    time.sleep(SETTLE_SECONDS)
    return float(servers.resident_bytes() / 3)


def growth(servers: Quorate, options: argparse.Namespace) -> Rows:
    in_memory = put(servers, 0, options.small)
    put(servers, options.small, options.medium)
    before = settled_bytes(servers)
    on_disk = put(servers, options.medium, options.large)
    yield "memory for each further object, bytes per replica", (settled_bytes(servers) - before) / (options.large - options.medium)
    yield "PUT with the index in memory: processor time of all members, µs", in_memory
    yield "PUT with the index on the disk: the same", on_disk
    yield "their ratio", on_disk / in_memory


def restart(servers: Quorate, options: argparse.Namespace, state_bytes: int) -> Rows:
    used = 'quorate_budget_used{budget="index_bytes"}'
    before = metric(servers, 2, used)
    servers.kill(2)
    began = time.monotonic()
    servers.launch(2)
    until(lambda: metric(servers, 2, used) > before / 2, "the bucket is open", 600, 0.05, retried=(OSError,))
    yield "restart after a kill: seconds until the bucket is open", time.monotonic() - began
    yield "read until then, with the log: % of the state file", 100 * counter(servers.processes[2], "io", "rchar") / state_bytes

    servers.kill(2)
    servers.s3_ports.pop()
    servers.until_success(*servers.load_command("folders"))
    put(servers, options.large, options.large * 101 // 100)
    time.sleep(SETTLE_SECONDS)
    sent = sum(metric(servers, at, "etcd_network_peer_sent_bytes_total") for at in (0, 1))
    began = time.monotonic()
    servers.launch(2)
    until(lambda: "snapshot from the leader is installed" in (servers.folder / "2.log").read_text(), "a snapshot", 3_600, 0.2)
    yield "a follower that has missed 1 %: seconds to catch up", time.monotonic() - began
    sent = sum(metric(servers, at, "etcd_network_peer_sent_bytes_total") for at in (0, 1)) - sent
    yield "sent to it: % of the state file", 100 * sent / state_bytes


def measure(servers: Quorate, options: argparse.Namespace) -> Rows:
    yield from growth(servers, options)
    state_bytes = min(sorted(file.stat().st_blocks * 512 for file in servers.folder.glob("*/state-*/*.redb"))[-3:])
    yield "state file: bytes per object", state_bytes / options.large
    yield from restart(servers, options, state_bytes)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("quorate", type=program, help="the binary")
    parser.add_argument("--small", type=int, default=400_000, help="objects whose index still fits into memory")
    parser.add_argument("--medium", type=int, default=2_000_000, help="objects at the first measurement of memory")
    parser.add_argument("--large", type=int, default=6_000_000, help="objects at the end")
    parser.add_argument("--flags", nargs=argparse.REMAINDER, default=[], help="for the members")
    options = parser.parse_args()
    if not 0 < options.small < options.medium < options.large:
        parser.error("the numbers of objects must ascend")
    servers = Quorate(options.quorate)
    for command in servers.commands:
        command += options.flags
    with servers:
        print("| | |\n|---|---:|", flush=True)
        for name, value in measure(servers, options):
            print(f"| {name} | {value:.3g} |", flush=True)


if __name__ == "__main__":
    main()
