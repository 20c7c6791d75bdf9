#!/usr/bin/env python3
"""Measure how long a cluster of three members takes no writes after a failure, beside genuine etcd.

    cargo build --release && benches/etcd/recovery.py [--etcd ETCD] [--runs 10] [--protocol raft]

Two failures, each in both systems in turn: all members are killed and started again; the leader hangs with its connections open.
Writes are tried through every other member at once, each with a short deadline. Prints a Markdown table. Listens on loopback only,
and ends what it has started.
"""

import argparse
import http.client
import json
import pathlib
import random
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from proof.clients.processes import QUORATE, free_ports, member_flags

# The timeout of a write, in seconds. A write sent to a hanging leader is never answered.
DEADLINE = 0.2

# The pause after the last failure, so that the members have connected and follow a leader.
SETTLE = 2.0


def call(port, path, body, timeout=DEADLINE):
    """The answer of etcd's JSON API, or None if there is none in time."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
    try:
        connection.request("POST", path, json.dumps(body))
        response = connection.getresponse()
        answer = json.loads(response.read())
        return answer if response.status == 200 else None
    except (OSError, http.client.HTTPException, ValueError):
        return None
    finally:
        connection.close()


class Cluster:
    """Three members; `command` is what etcd's flags follow."""

    def __init__(self, command, work):
        self.ports = free_ports(3)
        peers = dict(enumerate(free_ports(3)))
        self.commands = [
            [*command, *member_flags(work, at, port, peers), "--log-level=error"]
            for at, port in enumerate(self.ports)
        ]
        self.members = []

    def start(self):
        quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        self.members = [subprocess.Popen(command, **quiet) for command in self.commands]

    def kill(self):
        for member in self.members:
            member.kill()
        for member in self.members:
            member.wait()
        self.members = []

    def until_written(self, ports):
        """Seconds until a member has confirmed a write."""
        begun, done, taken = time.monotonic(), threading.Event(), []

        def write(port):
            while not done.is_set() and time.monotonic() < begun + 60:
                if call(port, "/v3/kv/put", {"key": "a2V5", "value": "dmFsdWU="}):
                    taken.append(time.monotonic() - begun)
                    done.set()
                # A member that is not up yet refuses at once.
                time.sleep(0.005)

        writers = [threading.Thread(target=write, args=[port]) for port in ports]
        for writer in writers:
            writer.start()
        for writer in writers:
            writer.join()
        if not taken:
            raise SystemExit("no write succeeded within a minute")
        return min(taken)

    def leader(self):
        """The position of the leader, once all members agree on one."""
        for _ in range(600):
            answers = [call(port, "/v3/maintenance/status", {}) or {} for port in self.ports]
            own = [answer.get("header", {}).get("member_id") for answer in answers]
            leaders = {answer.get("leader") for answer in answers}
            if len(leaders) == 1 and leaders <= set(own) and None not in leaders:
                return own.index(leaders.pop())
            time.sleep(0.1)
        raise SystemExit("the members agree on no leader")

    def restart(self):
        self.kill()
        self.start()
        return self.until_written(self.ports)

    def hang(self):
        leader = self.leader()
        # Varies the time between the last heartbeat and the failure.
        time.sleep(random.uniform(0, 0.2))
        self.members[leader].send_signal(signal.SIGSTOP)
        try:
            return self.until_written([port for at, port in enumerate(self.ports) if at != leader])
        finally:
            self.members[leader].send_signal(signal.SIGCONT)


def measure(clusters, failure, runs):
    """Seconds without writes, by system."""
    taken = {name: [] for name in clusters}
    for _ in range(runs):
        for name, cluster in clusters.items():
            cluster.leader()
            time.sleep(SETTLE)
            taken[name].append(failure(cluster))
    return taken


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--etcd", default=shutil.which("etcd"))
    parser.add_argument("--quorate", default=QUORATE)
    parser.add_argument("--protocol", default="raft", choices=["raft", "paxos", "zab"])
    parser.add_argument("--runs", type=int, default=10)
    options = parser.parse_args()
    commands = {"quorate": [options.quorate, "serve", f"--protocol={options.protocol}"]}
    if options.etcd:
        commands = {"etcd": [options.etcd], **commands}

    with tempfile.TemporaryDirectory() as work:
        clusters = {}
        try:
            for name, command in commands.items():
                clusters[name] = Cluster(command, f"{work}/{name}")
                clusters[name].start()
            print("| seconds without writes: median (range) | " + " | ".join(clusters) + " |")
            print("|---|" + "---|" * len(clusters))
            for what, failure in {
                "all members are killed and started again": Cluster.restart,
                "the leader hangs with its connections open": Cluster.hang,
            }.items():
                taken = measure(clusters, failure, options.runs).values()
                cells = [f"{statistics.median(runs):.2f} ({min(runs):.2f} to {max(runs):.2f})" for runs in taken]
                print(f"| {what} | " + " | ".join(cells) + " |", flush=True)
        finally:
            for cluster in clusters.values():
                cluster.kill()


if __name__ == "__main__":
    main()
