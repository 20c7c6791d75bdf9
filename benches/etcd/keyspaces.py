#!/usr/bin/env python3
"""Measure keyspaces in a cluster of three members on this machine, beside genuine etcds with one member each.

    cargo build --release && benches/etcd/keyspaces.py [--keyspaces 1000] [--etcd ETCD] [--etcds 50]

Prints a Markdown table. Listens on loopback only, and ends what it has started.
"""

import argparse
import concurrent.futures
import json
import pathlib
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from proof.clients.processes import QUORATE, counter, cpu_seconds, free_ports, member_flags, until, url


def resident_mb(process):
    return counter(process, "status", "VmRSS") / 1024


def idle(processes, seconds=10):
    """Memory in MB and processor use in percent of a core, of each process on average."""
    before = [cpu_seconds(process) for process in processes]
    time.sleep(seconds)
    used = sum(cpu_seconds(process) - was for process, was in zip(processes, before))
    memory = sum(resident_mb(process) for process in processes)
    return memory / len(processes), 100 * used / seconds / len(processes)


class Cluster:
    """Three members of quorate."""

    def __init__(self, work, program):
        self.program = program
        self.work, self.base = work, free_ports(6)[0]
        self.endpoints = ",".join(f"http://127.0.0.1:{self.base + 2 * at}" for at in range(3))
        self.members = []

    def start(self):
        peers = {at: self.base + 2 * at + 1 for at in range(3)}
        for at in peers:
            command = [self.program, "serve", *member_flags(self.work, at, self.base + 2 * at, peers), "--log-level=error"]
            self.members.append(subprocess.Popen(command))

    def stop(self):
        for member in self.members:
            member.send_signal(signal.SIGTERM)
        for member in self.members:
            member.wait()
        self.members = []

    def run(self, *words):
        command = [self.program, *words, "--endpoints", self.endpoints]
        return subprocess.run(command, check=False, capture_output=True, text=True)

    def ok(self, *words):
        done = self.run(*words)
        if done.returncode:
            raise SystemExit(f"{words}: {done.stderr}")
        return done.stdout

    def wait_for(self, *words):
        """Seconds until a command succeeds, within two minutes."""
        begun = time.monotonic()
        until(lambda: self.run(*words).returncode == 0, " ".join(words), 120)
        return time.monotonic() - begun

    def bench(self, *words):
        return bench(self.endpoints, *words)


def bench(endpoints, *words):
    return subprocess.Popen([QUORATE, "bench", *words, "--json", "--endpoints", endpoints], stdout=subprocess.PIPE)


def result(running):
    return json.loads(running.communicate()[0])


def create(cluster, name):
    begun = time.monotonic()
    cluster.ok("keyspace", "create", name)
    cluster.ok("put", "k", "v", "--keyspace", name)
    return 1000 * (time.monotonic() - begun)


def create_idle(cluster, count):
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda at: create(cluster, f"idle-{at}"), range(count)))


def restart(cluster, count):
    """Seconds from the start of all members until the last of the idle keyspaces serves."""
    cluster.stop()
    cluster.start()
    return cluster.wait_for("get", "k", "--keyspace", f"idle-{count - 1}")


def with_cluster(measure, program=QUORATE):
    """What `measure` returns, given a new cluster."""
    with tempfile.TemporaryDirectory() as work:
        cluster = Cluster(work, program)
        cluster.start()
        try:
            cluster.wait_for("put", "k", "v")
            return measure(cluster)
        finally:
            cluster.stop()


def measure_creation(cluster, row):
    started = [create(cluster, f"first-{at}") for at in range(30)]
    program = []
    for _ in range(10):
        begun = time.monotonic()
        cluster.ok("put", "k", "v")
        program.append(1000 * (time.monotonic() - begun))
    row("create a keyspace, and put into it (p50)",
        f"{statistics.median(started):.0f} ms, with two runs of a client; one run with a put takes {statistics.median(program):.0f}")


def measure_idle(cluster, count, row):
    begun = time.monotonic()
    create_idle(cluster, count)
    row(f"creating {count:,} keyspaces, 8 at a time", f"{time.monotonic() - begun:.0f} s")
    time.sleep(15)
    memory, cpu = idle(cluster.members)
    row(f"{count:,} idle keyspaces, each member", f"{memory:.0f} MB, {cpu:.1f} % of a core")
    row("restart of all members until the last keyspace serves", f"{restart(cluster, count):.1f} s")
    return memory


class Etcds:
    """Clusters of genuine etcds."""

    def __init__(self, etcd, work, clusters, size):
        self.endpoints = []
        self.members = []
        for cluster in range(clusters):
            clients = free_ports(size)
            peers = dict(enumerate(free_ports(size)))
            self.endpoints.append(",".join(map(url, clients)))
            for at, client in enumerate(clients):
                command = [etcd, *member_flags(f"{work}/etcd-{size}-{cluster}", at, client, peers)]
                self.members.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))

    def stop(self):
        for member in self.members:
            member.kill()
        for member in self.members:
            member.wait()


def measure_etcds(etcd, count, work, row):
    pair = Etcds(etcd, work, clusters=2, size=3)
    try:
        time.sleep(5)
        of = lambda endpoints: lambda *words: bench(endpoints, *words)
        row("beside it: put in a quiet cluster of genuine etcds, alone and beside one at full load",
            beside_load(*map(of, pair.endpoints)))
    finally:
        pair.stop()
    single = Etcds(etcd, work, clusters=count, size=1)
    try:
        time.sleep(30)
        memory, cpu = idle(single.members)
        row(f"beside it: {count} genuine etcds, each", f"{memory:.0f} MB, {cpu:.1f} % of a core")
    finally:
        single.stop()
    return memory


def now_and_then(total):
    """One client that pauses for 10 ms after each answer."""
    return "--clients", "1", "--pause-ms", "10", "--warmup", "50", "--total", str(total)


def beside_load(quiet, load):
    """Latency of one client's puts: alone, and while 64 clients put elsewhere."""
    one = lambda: result(quiet("put", *now_and_then(800)))["latency_us"]
    alone = one()
    neighbour = load("put", "--clients", "64", "--total", "1000000")
    time.sleep(1)
    beside = one()
    neighbour.terminate()
    neighbour.wait()
    figure = lambda which: f"{which} {alone[which] / 1000:.1f} and {beside[which] / 1000:.1f} ms (×{beside[which] / alone[which]:.1f})"
    return f"{figure('p50')}; {figure('p99')}"


def put_together(cluster, names, clients, total, keys):
    """A program for each name puts into that keyspace. Returns puts per second, and the busiest member's microseconds for each."""
    before = [cpu_seconds(member) for member in cluster.members]
    words = "put", "--clients", str(clients), "--total", str(total), "--warmup", "0", "--key-space", str(keys), "--target-leader"
    running = [cluster.bench(*words, "--keyspace", name) for name in names]
    per_second = sum(result(program)["per_second"] for program in running)
    busiest = max(cpu_seconds(member) - was for member, was in zip(cluster.members, before))
    return per_second, 1e6 * busiest / (total * len(names))


def measure_load(cluster, row):
    names = [f"busy-{at}" for at in range(16)]
    for name in names:
        create(cluster, name)
    of = lambda name: lambda *words: cluster.bench(*words, "--keyspace", name)
    row("put now and then in a quiet keyspace, alone and beside one at full load", beside_load(of(names[0]), of(names[1])))

    for clients, total in (64, 10000), (4, 4000):
        rounds = []
        for _ in range(5):
            # The same number of keys in all.
            rounds.append(put_together(cluster, names[:1] * 16, clients, total, 96000) + put_together(cluster, names, clients, total, 6000))
        one, one_busiest, own, own_busiest = (statistics.median(column) for column in zip(*rounds))
        row(f"puts per second of 16 programs with {clients} clients each: all in one keyspace, and each in its own",
            f"{one:,.0f} and {own:,.0f}; each takes {one_busiest:.0f} and {own_busiest:.0f} µs of the busiest member's processor time")

    p50 = lambda *words: result(cluster.bench(*words, *now_and_then(300)))["latency_us"]["p50"]
    across = ("transaction", "--across", f"{names[0]},{names[1]}")
    rounds = [(p50("put", "--keyspace", names[0]), p50(*across, "--outcome-only"), p50(*across)) for _ in range(5)]
    put, outcome, results = (statistics.median(column) for column in zip(*rounds))
    row("put now and then; transaction over two keyspaces until its outcome; with results (p50)",
        f"{put / 1000:.2f}; {outcome / 1000:.2f} (×{outcome / put:.1f}); {results / 1000:.2f} ms (×{results / put:.1f})")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keyspaces", type=int, default=1000)
    parser.add_argument("--etcd", default=shutil.which("etcd"))
    parser.add_argument("--etcds", type=int, default=50)
    options = parser.parse_args()
    row = lambda what, figure: print(f"| {what} | {figure} |", flush=True)
    print("| what | figure |\n|---|---|")
    with_cluster(lambda cluster: measure_creation(cluster, row))
    with_cluster(lambda cluster: measure_load(cluster, row))
    ours = with_cluster(lambda cluster: measure_idle(cluster, options.keyspaces, row))
    if options.etcd:
        with tempfile.TemporaryDirectory() as work:
            theirs = measure_etcds(options.etcd, options.etcds, work, row)
            row("memory for each tenant with one replica", f"{ours / options.keyspaces:.2f} and {theirs:.0f} MB")


if __name__ == "__main__":
    main()
