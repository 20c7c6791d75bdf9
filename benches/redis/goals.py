#!/usr/bin/env python3
"""Measure caches against their goals for startup, maintenance, memory, the journal and isolation.

    cargo build --release && benches/redis/goals.py [--valkey FOLDER] [--scale FRACTION] [CASE ...]

Prints a Markdown table, each row as soon as it is known. The goals apply to the full scale, and those for times need a
quiet machine. The exit code is 1 if a case could not be measured. The case `restart` needs about 5 GB of memory, and
twice as much under TMPDIR. Listens on loopback only, and ends what it has started.
Start one run at a time, because two may choose the same ports.
"""

import argparse
import concurrent.futures
import functools
import itertools
import json
import pathlib
import random
import signal
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from benches.redis.loads import bytes_per_key
from benches.redis.servers import (
    KEY_BYTES,
    MB,
    Cluster,
    Options,
    Valkey,
    info,
    key_count,
    latencies,
    p99,
    resident,
    restart,
    running,
    set_all,
)
from benches.redis.speed import CLIENTS, KEYS, VALUE_BYTES
from benches.tables import at_most, heading, note, row, shown
from proof.clients.processes import QUORATE, SERVERS, Failure, free_ports, program, progress, require, run
from proof.clients.redis.jobs import STEP_SECONDS, Cache, Probe
from proof.clients.redis.kits import Link

# The distance from a client port of `quorate dev` to the port of its cache.
DEV_DISTANCE = 4000


class Dev(Cache):
    def __init__(self, options: Options) -> None:
        super().__init__()
        port = free_ports(30, DEV_DISTANCE)[0]
        self.ports = [port + DEV_DISTANCE]
        self.commands = [[options.binary, "dev", f"--client-port={port}", f"--data-dir={self.folder}/data"]]

    def prepare(self) -> None:
        self.until(lambda: "redis://" in (self.folder / "0.log").read_text(), "the addresses")


def dev(options: Options) -> None:
    with Dev(options) as servers:
        begun = time.monotonic()
        command = options.tool("cli", "-e", "-h", "127.0.0.1", "-p", servers.ports[0], "set", "a", "b")
        servers.until(lambda: run(command), "the first write")
        at_most("`quorate dev`: from its printed addresses to the first write, s", time.monotonic() - begun, 1)


def first_write(cluster: Cluster, number: int) -> float:
    """The milliseconds from the start of `quorate cache create` until the new cache has taken a write."""
    begun = time.monotonic()
    port = cluster.create(f"new-{number}")[0]

    def write() -> bytes:
        with Link(port) as link:
            return link.call("SET", "a", "b")

    cluster.until(write, "a new cache")
    return 1e3 * (time.monotonic() - begun)


def create(options: Options) -> None:
    with Cluster(options) as cluster:
        times = [first_write(cluster, number) for number in range(options.scaled(21, 3))]
        at_most("a new cache answers: p50, ms", statistics.median(times), 100)


def idle(options: Options) -> None:
    count = options.scaled(1000)
    seconds = options.scaled(10)
    with Cluster(options) as cluster, concurrent.futures.ThreadPoolExecutor(4) as pool:
        before = cluster.resident_bytes()
        list(pool.map(functools.partial(first_write, cluster), range(count)))
        time.sleep(seconds)
        used = cluster.cpu_seconds()
        time.sleep(seconds)
        used = cluster.cpu_seconds() - used
        grown = cluster.resident_bytes() - before
        at_most(f"{count:,} idle caches: KB for each, on a member", grown / SERVERS / count / 1000, 300)
        at_most(f"{count:,} idle caches: % of a core, on a member", 100 * used / SERVERS / seconds, 3)


def disturb(cluster: Cluster, victim: int, action: Callable[[], object]) -> tuple[int, float, int]:
    """Returns the failed writes, the longest pause and the lost writes of clients at the other members."""
    stop = threading.Event()
    probes = [Probe(port, stop) for at, port in enumerate(cluster.ports) if at != victim]
    try:
        cluster.until(lambda: all(it.numbers for it in probes), "the first writes")
        begun = time.monotonic()
        action()
        cluster.set(victim, "ready", "again")
        ended = time.monotonic() + 0.5
        cluster.until(lambda: all(it.times[-1] > ended for it in probes), "further writes")
    finally:
        stop.set()
    with Link(cluster.ports[victim]) as link:
        lost = sum(it.lost(link) for it in probes)
        link.call("DEL", *(it.key for it in probes))
    # A probe skips the number of a write that has failed.
    failed = sum(later - earlier - 1 for it in probes for earlier, later in itertools.pairwise(it.numbers))
    return failed, max(it.longest_pause(begun) for it in probes), lost


def maintenance(options: Options, is_drain: bool) -> None:
    """Begins with the leader. A drain has a fourth member, which takes the replica."""
    for durability in ("sync", "async", "none"):
        with Cluster(options, durability, members=SERVERS + is_drain) as cluster:
            leader = cluster.leader()
            options.fill(cluster.ports[leader], options.scaled(KEYS), VALUE_BYTES)
            if is_drain:
                results = [disturb(cluster, leader, functools.partial(cluster.client, "node", "drain", f"m{leader}"))]
                require(cluster.leader() != leader, "the drained member still leads")
            else:
                order = [(leader + step) % SERVERS for step in range(SERVERS)]
                results = [disturb(cluster, at, functools.partial(restart, cluster, [at])) for at in order]
        failed, pauses, lost = zip(*results)
        what = f"{'drain' if is_drain else 'rolling restart'} under `{durability}`"
        at_most(f"{what}: errors at other members", sum(failed), 0)
        at_most(f"{what}: longest pause, s", max(pauses), 0.5)
        if durability != "none":
            at_most(f"{what}: lost writes", sum(lost), 0)


def measured(servers: Cache, measure: Callable[[Cache, int], float]) -> float:
    with servers:
        return measure(servers, servers.leader())


def overhead(options: Options) -> None:
    keys = options.scaled(1_000_000)

    def measure(servers: Cache, _: int) -> float:
        return bytes_per_key(options, servers, keys, options.scaled(15)) - KEY_BYTES - VALUE_BYTES

    valkey = measured(Valkey(options), measure)
    for durability in ("none", "sync"):
        ours = measured(Cluster(options, durability), measure)
        at_most(f"{keys:,} keys under `{durability}`: resident overhead of each, bytes", ours, 1.4 * valkey, valkey)


def hit_ratio(options: Options) -> None:
    """Reads by Zipf's law from ten times as many keys as fit, and sets what is missing. The first third is not counted."""
    memory = options.scaled(64, 8) * MB
    keys = range(10 * memory // 1000)
    trace = random.Random(0).choices(keys, [(key + 1) ** -0.9 for key in keys], k=3 * len(keys) // 2)

    def measure(servers: Cache, at: int) -> float:
        ratios = []
        with Link(servers.ports[at]) as link:
            for start in range(0, len(trace), 200):
                batch = trace[start : start + 200]
                values = link.call("MGET", *(b"key:%012d" % key for key in batch))
                missing = [key for key, value in zip(batch, values) if value is None]
                set_all(link, missing, 1000)
                ratios.append(1 - len(missing) / len(batch))
        require(info(servers.ports[at], "evicted_keys"), "nothing was evicted")
        return statistics.mean(ratios[len(ratios) // 3 :])

    valkey = measured(Valkey(options, memory, "allkeys-lru"), measure)
    ours = measured(Cluster(options, "none", memory, "allkeys-lru"), measure)
    goal = 0.97 * valkey
    row("hit ratio of `allkeys-lru`", shown(ours), shown(valkey), f"at least {shown(goal)}", "met" if ours >= goal else "missed")


def changing_sizes(options: Options) -> None:
    """Writes as much as the cache holds in each size of values, to random keys."""
    memory = options.scaled(256, 8) * MB

    def measure(servers: Cache, at: int) -> float:
        before = resident(servers, at)
        for size in (100, 1000, 10_000, 300, 4000):
            run(options.load(servers.ports[at], "-t", "set", "-n", memory // (size + 50), "-r", memory // 20, "-d", size,
                             "-c", 4, "-P", 100_000 // size))
        return (resident(servers, at, "VmHWM") - before) / memory

    valkey = measured(Valkey(options, memory, "allkeys-lru"), measure)
    for durability in ("none", "sync"):
        ours = measured(Cluster(options, durability, memory, "allkeys-lru"), measure)
        at_most(f"changing sizes under `{durability}`: peak growth of resident memory / {memory // MB} MB", ours, valkey, valkey)


def journal(options: Options) -> None:
    """No metric has the journal's size, so it is derived from the bytes that the write-ahead log takes.

    A rewrite is under way while the log grows much faster than the client writes. Just before it ends, the journal
    holds everything since the beginning of the rewrite before. The result is too high by up to 1 %, because of the
    log's headers and the size of a step. The state files, with their free pages, show what the disk really holds.
    """
    keys = options.scaled(100_000, 10_000)
    key_and_value = KEY_BYTES + 1000
    batch = keys // 200
    choices = random.Random(0)
    with Cluster(options) as cluster, Link(cluster.ports[at := cluster.leader()]) as link:
        starts = [cluster.logged_bytes(at)]
        options.fill(cluster.ports[at], keys, 1000)
        logged = [cluster.logged_bytes(at)]
        disk = 0
        for _ in range(5 * keys // batch):
            set_all(link, choices.sample(range(keys), batch), 1000)
            logged.append(cluster.logged_bytes(at))
            disk = max(disk, sum(512 * it.stat().st_blocks for it in cluster.folder.glob(f"m{at}/state-*/*.redb")))
    peaks = []
    copied = 0.0
    for earlier, later in itertools.pairwise(logged):
        copies = later - earlier - batch * key_and_value
        if copies > batch * key_and_value / 2:
            if not copied:
                starts.append(earlier)
            copied += copies
        elif copied > 0.9 * keys * key_and_value:
            peaks.append(earlier - starts[-2])
            copied = 0
    require(len(peaks) >= 2, "fewer than two rewrites were seen")
    data = keys * key_and_value
    at_most(f"journal: peak in {len(peaks)} rewrites / {data // MB} MB of keys and values", max(peaks) / data, 3.5)
    note("journal: peak of its files on a member / the same", disk / data)


def rewrite(options: Options, what: str, command: str, count: int, value_bytes: int) -> None:
    """Overwrites one key until the log grows without a client's writes, and reads for as long as that lasts."""
    with Cluster(options) as cluster, Link(port := cluster.ports[at := cluster.leader()]) as link:

        def reads_while_copying(seconds: float) -> list[float]:
            before = cluster.logged_bytes(at)
            samples = latencies(port, seconds, "GET", "ready")
            return samples if cluster.logged_bytes(at) - before > 10_000 else []

        def provoke() -> list[float]:
            set_all(link, [0] * (count * value_bytes // 30 // 10_000), 10_000)
            time.sleep(0.03)
            return reads_while_copying(0.05)

        options.fill(port, count, value_bytes, command)
        time.sleep(1)
        quiet = p99(latencies(port, options.scaled(3), "GET", "ready"))
        during: list[float] = []
        while len(during) < 200:
            during = cluster.until(provoke, "a rewrite")
            deadline = time.monotonic() + 2 * STEP_SECONDS
            while samples := reads_while_copying(0.5):
                require(time.monotonic() < deadline, "the rewrite does not end")
                during += samples
        at_most(f"rewrite of {what}: p99 of GET, µs ({shown(quiet)} before)", p99(during), 2 * quiet)
        note(f"rewrite of {what}: slowest GET, µs", max(during))


def rewrite_keys(options: Options) -> None:
    keys = options.scaled(1_000_000, 80_000)
    rewrite(options, f"{keys:,} keys", "set", keys, VALUE_BYTES)


def rewrite_list(options: Options) -> None:
    megabytes = options.scaled(500, 10)
    rewrite(options, f"a list of {megabytes} MB", "rpush", 1000 * megabytes, 1000)


def loading(options: Options) -> None:
    """Uses one member, because three would share the processors that Valkey has to itself."""
    keys = options.scaled(1_000_000)

    def measure(servers: Cache, at: int) -> float:
        port = servers.ports[at]
        options.fill(port, keys, VALUE_BYTES)
        count = key_count(port)
        if isinstance(servers, Valkey):
            with Link(port) as link:
                link.call("SAVE")
        begun = restart(servers, [at])
        servers.until(lambda: key_count(port) == count, "the keys")
        return time.monotonic() - begun

    valkey = measured(Valkey(options), measure)
    at_most(f"from a start until {keys:,} keys are served, s", measured(Cluster(options, members=1), measure), 1.5 * valkey, valkey)


def neighbours(options: Options, what: str, load: Callable[[int], list[str]]) -> None:
    """Measures one cluster while the load is on its own cache and on Valkey, in turns."""
    with Cluster(options) as cluster:
        other = cluster.create("other")[0]

        def beside(servers: Cache, at: int) -> tuple[float, ...]:
            port = info(other, "tcp_port")
            changes = cluster.leader_changes()
            with running(load(servers.ports[at])):
                time.sleep(0.2)
                puts = json.loads(cluster.client("bench", "put", "--json", "--target-leader", "--warmup=10",
                                                 f"--total={options.scaled(500, 20)}"))
                require(not puts["errors"], f"puts have failed: {puts['errors']}")
                gets = latencies(port, 1, "GET", "a")
                sets = latencies(port, 1, "SET", "a", "b")
            return puts["latency_us"]["p99"], p99(gets), p99(sets), cluster.leader_changes() - changes

        ours = []
        theirs = []
        for _ in range(options.scaled(3)):
            with Valkey(options) as valkey:
                theirs.append(beside(valkey, 0))
            ours.append(beside(cluster, cluster.leader()))
            # This waits for the end of a script.
            cluster.set(0, "ready", "again")
    for column, request in enumerate(("puts", "GET in another cache", "SET in another cache")):
        own, reference = (statistics.median(it[column] for it in side) for side in (ours, theirs))
        at_most(f"beside {what}: p99 of {request}, µs", own, 2 * reference, reference)
    at_most(f"beside {what}: changes of leaders that members saw", sum(it[-1] for it in ours), 0, sum(it[-1] for it in theirs))


def beside_load(options: Options) -> None:
    flags = ["-t", "set", "-l", "-c", CLIENTS, "-P", 16, "-d", VALUE_BYTES, "-r", KEYS, "-n", 10**9]
    neighbours(options, "full load", lambda port: options.load(port, *flags))


def beside_script(options: Options) -> None:
    """The client sends the script again whenever the cache ends it."""
    with Cluster(options, members=1) as cluster, Link(cluster.ports[0]) as link:
        require(link.call("EVAL", "return 1", 0) == b"1", "scripts do not run")
    words = ["-r", -1, "EVAL", "while true do end", 0]
    neighbours(options, "an endless script", lambda port: options.tool("cli", "-h", "127.0.0.1", "-p", port, *words))


def restart_with_data(options: Options) -> None:
    """Uses one member, because the random delay of an election is as long as the goal."""
    megabytes = options.scaled(1024, 8)
    with Cluster(options, members=1) as cluster:

        def until_put() -> float:
            begun = restart(cluster, [0])
            cluster.until(lambda: cluster.logged_bytes(0) >= 0 and cluster.client("put", "a", "b"), "a put")
            return time.monotonic() - begun

        empty = until_put()
        for number in range(4):
            options.fill(cluster.create(f"large-{number}", 2 * megabytes * MB)[0], megabytes * MB // 10_000, 10_000)
        at_most(f"restart with {4 * megabytes:,} MB in caches: first put, s ({shown(empty)} without)", until_put(), empty + 1)


CASES: dict[str, Callable[[Options], None]] = {
    "dev": dev,
    "create": create,
    "idle": idle,
    "rolling-restart": functools.partial(maintenance, is_drain=False),
    "drain": functools.partial(maintenance, is_drain=True),
    "overhead": overhead,
    "hit-ratio": hit_ratio,
    "changing-sizes": changing_sizes,
    "journal": journal,
    "rewrite-keys": rewrite_keys,
    "rewrite-list": rewrite_list,
    "loading": loading,
    "beside-load": beside_load,
    "beside-script": beside_script,
    "restart": restart_with_data,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", default=list(CASES), metavar="CASE", help=f"{', '.join(CASES)} (default: all)")
    parser.add_argument("--binary", type=program, default=str(QUORATE), help="the program quorate")
    parser.add_argument("--valkey", default="", metavar="FOLDER", help="the folder of Valkey's programs (default: on PATH)")
    parser.add_argument("--scale", type=float, default=1, help="a factor for sizes and durations")
    options = parser.parse_args(namespace=Options())
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    heading("measurement", "figure", "Valkey", "goal", "result")
    has_failed = False
    for name in options.cases:
        progress(name)
        try:
            CASES[name](options)
        except (Failure, OSError, subprocess.TimeoutExpired) as failure:
            progress(str(failure))
            row(name, "", "", "", "not measured")
            has_failed = True
    sys.exit(int(has_failed))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
