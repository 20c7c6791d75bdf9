#!/usr/bin/env python3
"""Measure `quorate mirror` against its goals, beside direct downloads and beside nginx as a shared cache.

    cargo build --release && benches/mirror/speed.py [--program FILE] [--nodes N] [--no-baselines] [CASE ...]

Prints a Markdown table, each row as soon as it is known. The goals apply to the default scale, and those for times need
a quiet machine. Every downloaded byte is compared. The exit code is 1 if a case could not be measured.

Needs nginx, iproute2, root or user namespaces, and 5 GB under TMPDIR. Each run has a network of its own, so several can
run side by side. The baselines of `slow-origin` and `slow-links` take 4 and 6 minutes, but little processor time.
"""

import argparse
import concurrent.futures
import dataclasses
import functools
import hashlib
import http.client
import os
import pathlib
import signal
import socket
import struct
import sys
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from benches.tables import at_most, heading, note, row
from proof.clients.mirror.network import LOOPBACK, Host, isolate, new_host, partitioned, received_bytes
from proof.clients.mirror.servers import (
    FAILURES,
    MIB,
    STEP_SECONDS,
    Endpoint,
    Mirror,
    Nginx,
    Site,
    is_ring,
    kill,
    start_ring,
)
from proof.clients.processes import QUORATE, program, progress, require, until

CHUNK_BYTES = 256 << 10
ORIGIN_MEGABITS = 160
LINK_MEGABITS = 100
STORE_NODES = 16
STORE_CLIENTS = 32
AGREEMENT_SECONDS = 180
IDLE_MEGABYTES = 20
BUSY_MEGABYTES = 150


class Options(argparse.Namespace):
    program: str
    nodes: int
    mebibytes: int
    values: int
    baselines: bool


@dataclasses.dataclass
class Timing:
    seconds: float
    longest_pause: float


class File:
    """Random bytes at the site's origin."""

    def __init__(self, site: Site, mebibytes: int, name: str = "file") -> None:
        self.name = name
        self.size = mebibytes * MIB
        self.content = os.urandom(self.size)
        site.write(f"files/{name}", self.content)


def download(server: Endpoint, file: File) -> float:
    """Compares a download with the file. Returns the longest wait for a chunk, including the first."""
    latest = time.monotonic()
    pause = 0.0
    with server.connect() as link, link.makefile("rb", buffering=0) as head:
        # On a blocking socket, the kernel collects a whole chunk before Python runs again.
        link.settimeout(None)
        link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", STEP_SECONDS, 0))
        link.sendall(f"GET /{file.name} HTTP/1.1\r\nHost: {server}\r\n\r\n".encode())
        status = head.readline()
        require(status.startswith(b"HTTP/1.1 200"), f"{server} answers {status!r}")
        length = http.client.parse_headers(head)["Content-Length"]
        require(length == str(file.size), f"{server} announces {length} bytes")
        received = bytearray(CHUNK_BYTES)
        for offset in range(0, file.size, CHUNK_BYTES):
            count = link.recv_into(received, CHUNK_BYTES, socket.MSG_WAITALL)
            require(count == CHUNK_BYTES, f"the answer of {server} has stalled or was cut")
            require(file.content.startswith(received, offset), f"{server} has sent wrong bytes")
            pause = max(pause, time.monotonic() - latest)
            latest = time.monotonic()
    return pause


def threads(site: Site, count: int) -> concurrent.futures.Executor:
    """After a failure nobody waits for these threads. They end when their servers are killed."""
    pool = concurrent.futures.ThreadPoolExecutor(count)
    site.callback(pool.shutdown, wait=False, cancel_futures=True)
    return pool


def download_all(site: Site, servers: list[Endpoint], file: File) -> Timing:
    begun = time.monotonic()
    pause = max(threads(site, len(servers)).map(lambda server: download(server, file), servers))
    return Timing(time.monotonic() - begun, pause)


def through_ring(options: Options, what: str, hosts: list[Host], origin: Nginx, file: File) -> float:
    """Reports on a new ring in which all download the file. Returns the seconds of the download."""
    with Site() as site:
        begun = time.monotonic()
        mirrors = start_ring(site, options.program, hosts, origin.endpoint)
        at_most(f"{what}: seconds until {len(hosts)} processes are one ring", time.monotonic() - begun, 10)
        timing = download_all(site, [mirror.endpoint for mirror in mirrors], file)
        uploaded = max(mirror.status()["bytes"]["to_peers"] for mirror in mirrors)
    progress(f"the mirrors took {timing.seconds:.1f} s")
    at_most(f"{what}: copies that the origin sends", origin.sent_bytes() / file.size, 1.1)
    note(f"{what}: most copies that a mirror uploads", uploaded / file.size)
    note(f"{what}: longest pause of a download, seconds", timing.longest_pause)
    return timing.seconds


def through_nginx(site: Site, host: Host, callers: list[Host], origin: Nginx, file: File) -> float:
    cache = Nginx(site, host, http="proxy_cache_path cache keys_zone=files:1m use_temp_path=off;", server=f"""
        location / {{
            proxy_pass http://{origin.endpoint}; proxy_buffers 8 256k; proxy_cache files; proxy_cache_valid 1h;
            proxy_cache_lock on; proxy_cache_lock_timeout 1h; proxy_cache_lock_age 1h; send_timeout 1h;
        }}""")
    timing = download_all(site, [dataclasses.replace(cache.endpoint, caller=caller) for caller in callers], file)
    require(origin.sent_bytes() == file.size, "nginx has not fetched the file exactly once")
    return timing.seconds


def compare(what: str, seconds: float, baseline: float | None, speedup: int) -> None:
    if baseline:
        at_most(what, seconds, baseline / speedup, baseline)
    else:
        note(what, seconds)


def loopback(site: Site, options: Options) -> None:
    file = File(site, options.mebibytes)
    origin = Nginx(site)
    hosts = [LOOPBACK] * options.nodes
    seconds = through_ring(options, "loopback", hosts, origin, file)
    note("loopback: seconds, beside nginx", seconds, through_nginx(site, LOOPBACK, hosts, origin, file))


def slow_origin(site: Site, options: Options) -> None:
    what = f"origin with {ORIGIN_MEGABITS // 8} MB/s"
    file = File(site, options.mebibytes)
    origin = Nginx(site, new_host(ORIGIN_MEGABITS), server="send_timeout 1h;")
    seconds = through_ring(options, what, [LOOPBACK] * options.nodes, origin, file)
    baseline = download_all(site, [origin.endpoint] * options.nodes, file).seconds if options.baselines else None
    compare(f"{what}: seconds, beside direct downloads", seconds, baseline, speedup=10)


def slow_links(site: Site, options: Options) -> None:
    what = f"links with {LINK_MEGABITS} Mbit/s"
    file = File(site, options.mebibytes)
    origin = Nginx(site, new_host(LINK_MEGABITS))
    hosts = [new_host(LINK_MEGABITS) for _ in range(options.nodes)]
    seconds = through_ring(options, what, hosts, origin, file)
    baseline = through_nginx(site, new_host(LINK_MEGABITS), hosts, origin, file) if options.baselines else None
    compare(f"{what}: seconds, beside nginx", seconds, baseline, speedup=8)


def lose_half(site: Site, options: Options, what: str, fault: signal.Signals) -> None:
    file = File(site, options.mebibytes)
    origin = Nginx(site, new_host(ORIGIN_MEGABITS))
    hosts = [new_host() for _ in range(options.nodes)]
    mirrors = start_ring(site, options.program, hosts, origin.endpoint)
    # Pieces arrive in any order, so a mirror may have nearly all of them before its client has half.
    halfway = received_bytes(hosts) + len(hosts) * file.size // 2
    pool = threads(site, len(hosts))
    begun = time.monotonic()
    surviving = [pool.submit(download, mirror.endpoint, file) for mirror in mirrors][::2]
    until(lambda: received_bytes(hosts) >= halfway, "half of the bytes", STEP_SECONDS, pause_seconds=0.01)
    for mirror in mirrors[1::2]:
        mirror.process.send_signal(fault)
    require(not all(it.done() for it in surviving), "the downloads have ended before the fault")
    errors = [error for it in surviving if (error := it.exception())]
    at_most(f"{what}: failed downloads among the other {len(surviving)}", len(errors), 0)
    require(not errors, "\n".join(map(str, errors)))
    note(f"{what}: seconds", time.monotonic() - begun)
    at_most(f"{what}: longest pause of a download, seconds", max(it.result() for it in surviving), 10)
    for mirror in mirrors:
        kill(mirror.process)
    at_most(f"{what}: copies that the origin sends", origin.sent_bytes() / file.size, 3)


def put(mirror: Mirror, name: str, value: bytes) -> bool:
    return mirror.endpoint.request("PUT", f"/{name}", value)[0] in range(200, 300)


def get(mirror: Mirror, name: str) -> bytes | None:
    code, body = mirror.endpoint.request("GET", f"/{name}")
    require(code in (200, 404), f"{mirror.endpoint} answers {code} for {name}")
    return body if code == 200 else None


def partition(site: Site, options: Options) -> None:
    hosts = [new_host(side=at % 2) for at in range(min(options.nodes, STORE_NODES))]
    mirrors = start_ring(site, options.program, hosts, None)
    pool = threads(site, STORE_CLIENTS)
    written: dict[str, set[bytes]] = {}

    def failed_puts(phase: str) -> int:
        """Each node writes a name of its own, and one that a node of the other side writes, too."""
        puts = [(mirror, f"{phase}/{name}", os.urandom(1000))
                for at, mirror in enumerate(mirrors) for name in (f"own{at}", f"shared{at // 2}")]
        for _, name, value in puts:
            written.setdefault(name, set()).add(value)
        return list(pool.map(lambda it: put(*it), puts)).count(False)

    def is_agreed(name: str) -> bool:
        answers = {get(mirror, name) for mirror in mirrors}
        require(answers - {None} <= written[name], f"{name} has a value that was never put")
        return len(answers) == 1 and None not in answers

    with partitioned():
        begun = time.monotonic()
        at_most(f"partition of {len(hosts)} nodes: failed PUTs at its start", failed_puts("early"), 0)
        note("partition: seconds for those PUTs", time.monotonic() - begun)
        until(lambda: is_ring(mirrors[::2]) and is_ring(mirrors[1::2]), "a ring on each side", STEP_SECONDS, pause_seconds=0.5)
        note("partition: seconds until each side is a ring", time.monotonic() - begun)
        at_most("partition: failed PUTs in the two rings", failed_puts("late"), 0)
        require(get(mirrors[1], "late/own0") is None, "a value has crossed the partition")
    healed = time.monotonic()
    until(lambda: is_ring(mirrors), "the rings to merge", STEP_SECONDS, pause_seconds=0.5)
    note("partition: seconds from its end until there is one ring", time.monotonic() - healed)
    until(lambda: all(pool.map(is_agreed, written)), "all nodes to return the same", STEP_SECONDS, pause_seconds=5)
    at_most("partition: seconds from its end until all return the same", time.monotonic() - healed, AGREEMENT_SECONDS)


def values(site: Site, options: Options) -> None:
    mirrors = start_ring(site, options.program, [LOOPBACK] * min(options.nodes, STORE_NODES), None)
    # Neighbours keep the same values, so their loss is the worst.
    mirrors.sort(key=lambda mirror: int(mirror.status()["ring"]["id"], 16))
    pool = threads(site, STORE_CLIENTS)

    def value(number: int) -> bytes:
        return hashlib.shake_128(b"%d" % number).digest(1000)

    def write(number: int) -> bool:
        return put(mirrors[number % len(mirrors)], f"value{number}", value(number))

    def is_missing(number: int) -> bool:
        readers = [mirror for mirror in mirrors[2:] if mirror is not mirrors[number % len(mirrors)]]
        found = get(readers[number % len(readers)], f"value{number}")
        require(found in (None, value(number)), f"value{number} is wrong")
        return found is None

    begun = time.monotonic()
    require(all(pool.map(write, range(options.values))), "a PUT has failed")
    note(f"store of {len(mirrors)} nodes: seconds for {options.values:,} PUTs", time.monotonic() - begun)
    for mirror in mirrors[:2]:
        kill(mirror.process)
    begun = time.monotonic()
    at_most("store: values missing right after two neighbours are killed", sum(pool.map(is_missing, range(options.values))), 0)
    note("store: seconds for those GETs", time.monotonic() - begun)


def memory(site: Site, options: Options) -> None:
    files = [File(site, options.mebibytes, f"file{number}") for number in range(8)]
    mirrors = start_ring(site, options.program, [LOOPBACK] * options.nodes, Nginx(site).endpoint)
    time.sleep(5)
    at_most("idle: most resident MB", max(mirror.megabytes("VmRSS") for mirror in mirrors), IDLE_MEGABYTES)
    note("idle: most resident MB without the program's file", max(mirror.megabytes("RssAnon") for mirror in mirrors))
    for mirror, source in zip(mirrors, ["the origin", "a peer"]):
        list(threads(site, len(files)).map(functools.partial(download, mirror.endpoint), files))
        at_most(f"eight downloads from {source}: peak resident MB", mirror.megabytes("VmHWM"), BUSY_MEGABYTES)


def large_file(site: Site, options: Options) -> None:
    what = f"three nodes, {10 * options.mebibytes} MiB through caches of {options.mebibytes}"
    file = File(site, 10 * options.mebibytes)
    origin = Nginx(site)
    mirrors = start_ring(site, options.program, [LOOPBACK] * 3, origin.endpoint, f"--max-bytes={options.mebibytes * MIB}")
    note(f"{what}: seconds", download_all(site, [mirror.endpoint for mirror in mirrors], file).seconds)
    at_most(f"{what}: peak resident MB", max(mirror.megabytes("VmHWM") for mirror in mirrors), BUSY_MEGABYTES)
    note(f"{what}: copies that the origin sends", origin.sent_bytes() / file.size)
    stored = max(sum(it.stat().st_size for it in data.rglob("*") if it.is_file()) for data in site.folder.glob("mirror*/"))
    at_most(f"{what}: MiB on disk afterwards", round(stored / MIB), options.mebibytes)


CASES: dict[str, Callable[[Site, Options], None]] = {
    "loopback": loopback,
    "slow-origin": slow_origin,
    "slow-links": slow_links,
    "killed": functools.partial(lose_half, what="half are killed", fault=signal.SIGKILL),
    "stopped": functools.partial(lose_half, what="half are stopped", fault=signal.SIGSTOP),
    "partition": partition,
    "values": values,
    "memory": memory,
    "large-file": large_file,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", default=list(CASES), metavar="CASE", help=f"{', '.join(CASES)} (default: all)")
    parser.add_argument("--program", type=lambda name: os.path.abspath(program(name)), default=str(QUORATE))
    parser.add_argument("--nodes", type=int, default=64, help=f"a store has at most {STORE_NODES} of them (default: 64)")
    parser.add_argument("--mebibytes", type=int, default=64, help="the size of a file (default: 64)")
    parser.add_argument("--values", type=int, default=10_000, help="the number of values in the store (default: 10000)")
    parser.add_argument("--no-baselines", dest="baselines", action="store_false", help="leave out the two slow baselines")
    options = parser.parse_args(namespace=Options())
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    if options.nodes < 4 or options.mebibytes < 1 or options.values < 1:
        parser.error("the smallest scale is 4 nodes, 1 MiB and 1 value")
    isolate()
    heading("measurement", "figure", "peer's figure", "goal", "result")
    has_failed = False
    for name in options.cases:
        progress(name)
        with Site() as site:
            try:
                CASES[name](site, options)
            except FAILURES as failure:
                progress(str(failure))
                row(name, "", "", "", "not measured")
                has_failed = True
    sys.exit(int(has_failed))


if __name__ == "__main__":
    main()
