#!/usr/bin/env python3
"""Check that a cache goes from 3 to 6 shards and back under cluster clients of Java, Go and Python.

    proof/clients/redis/resharding.py [--program QUORATE] [--kits KIT...]

The clients begin on one shard. Without kills no request may fail, none may be executed twice, and no slot may pause
for more than 100 ms. With kills nothing acknowledged may be lost. `clients.py --install` installs the clients.

The programs get the variables NODES and TAGS. Each setup increments the keys `{TAG}SETUP` in turn, and prints its name,
the tag, the new value or 0 after an error, and the microseconds that it took. The setup `probe` measures the pause: it
increments all its keys in each pipeline and never backs off, so it meets every range of slots that is frozen.
"""

import argparse
import binascii
import contextlib
import dataclasses
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.processes import QUORATE, Failure, free_ports, progress, require, run, until
from proof.clients.redis.kits import COMMANDS, INSTALLED, SOURCES, Link
from proof.clients.redis.members import Members

NAME = "counters"
PAUSE_MS = 100
WAIT_SECONDS = 120

# One hash tag for every 64 slots.
TAGS = list({binascii.crc_hqx(b"%d" % number, 0) % 16384 // 64: str(number) for number in range(10_000)}.values())

SETUPS = {"java": ["jedis", "lettuce"], "go": ["go-redis", "rueidis", "probe"], "python": ["redis-py"]}
PROGRAMS = {
    "java": [*COMMANDS["java"][:-1], "Sharded"],
    "go": [*COMMANDS["go"], "sharded"],
    "python": [sys.executable, f"{SOURCES}/sharded.py"],
}


@dataclasses.dataclass
class Tally:
    """What a setup has seen in one phase."""

    acknowledged: int = 0
    failed: int = 0
    repeated: int = 0
    longest_ms: float = 0


class Check(contextlib.ExitStack):
    """The clients, which end with the `with` block."""

    def __init__(self, members: Members) -> None:
        super().__init__()
        self.members = members
        self.port = free_ports(1)[0]
        nodes = ",".join(f"{host}:{self.port}" for host in members.hosts)
        self.variables = [f"NODES={nodes}", f"TAGS={','.join(TAGS)}", f"PYTHONPATH={INSTALLED}/python"]
        self.tallies: dict[str, Tally] = {}
        self.values: dict[tuple[str, str], int] = {}
        self.losses: list[str] = []

    def record(self, lines: Iterable[str]) -> None:
        for line in lines:
            if not line.endswith("\n"):
                break  # The client was killed while it wrote this line.
            setup, tag, number, microseconds = line.split()
            value = int(number)
            tally = self.tallies[setup]
            tally.longest_ms = max(tally.longest_ms, int(microseconds) / 1000)
            if value == 0:
                tally.failed += 1
                continue
            last = self.values.get((setup, tag), 0)
            if value <= last:
                self.losses.append(f"{{{tag}}}{setup} became {value} after {last}")
            tally.acknowledged += 1
            tally.repeated += value > last + 1
            self.values[setup, tag] = value

    def start_clients(self, kit: str) -> None:
        for setup in SETUPS[kit]:
            self.tallies[setup] = Tally()
            self.values |= {(setup, tag): 0 for tag in (TAGS[:1] if setup == "probe" else TAGS)}
        with (self.members.folder / f"{kit}.log").open("a") as log:
            command = ["env", *self.variables, *PROGRAMS[kit]]
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        self.callback(process.wait)
        self.callback(process.kill)
        threading.Thread(target=self.record, args=[process.stdout], daemon=True).start()

    def end_phase(self, phase: str, has_kills: bool = False) -> dict[str, Tally]:
        """Waits until each key has been incremented once more, which reveals every loss."""
        before = dict(self.values)

        def attempt() -> bool:
            silent = {key[0] for key, value in before.items() if self.values[key] == value}
            require(not silent or self.losses, ", ".join(silent))
            return True

        until(attempt, "clients", WAIT_SECONDS, 0.2, retried=(Failure,))
        tallies = self.tallies
        self.tallies = {setup: Tally() for setup in tallies}
        for setup, it in tallies.items():
            counts = f"{it.acknowledged:6} acknowledged, {it.failed:3} failed, {it.repeated:3} repeated"
            print(f"{phase:20}{setup:10}{counts}, longest {it.longest_ms:5.0f} ms", flush=True)
        require(not self.losses, f"acknowledged writes are lost: {self.losses[:10]}")
        require(has_kills or not any(it.failed or it.repeated for it in tallies.values()), "requests were disturbed")
        return tallies

    def reshard(self, shards: int, victim: int | None = None) -> None:
        progress(f"to {shards} shards")
        words = "cache", "set", NAME, f"--shards={shards}"
        if victim is not None:
            before = self.ranges()
            self.members.operate(*words, "--no-wait")
            until(lambda: self.ranges() != before, "the first slots to move", WAIT_SECONDS, 0.01)
            self.members.kill(victim)
            time.sleep(3)
            self.members.restart(victim)
        self.members.operate(*words)

    def ranges(self) -> list[list[bytes]]:
        with Link(self.port) as link:
            return [row[:2] for row in link.call("CLUSTER", "SLOTS")]

    def run_python(self, *words: str) -> str:
        return run(["env", *self.variables, *PROGRAMS["python"], *words])


def run_check(check: Check, kits: list[str]) -> None:
    flags = "--memory=256MB", "--shards=1", "--no-password", f"--port={check.port}"
    check.members.operate("cache", "create", NAME, *flags)
    check.run_python("fill")
    for kit in kits:
        check.start_clients(kit)
    check.end_phase("1 shard")
    check.reshard(3)
    check.end_phase("1 to 3")
    check.reshard(6)
    check.reshard(3)
    probe = check.end_phase("3, 6, 3").get("probe", Tally())
    check.reshard(6, victim=0)
    check.reshard(3, victim=1)
    check.end_phase("3, 6, 3 with kills", has_kills=True)
    check.run_python("verify")
    require(probe.longest_ms <= PAUSE_MS, f"a slot has paused for {probe.longest_ms:.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default=str(QUORATE), type=os.path.abspath)
    parser.add_argument("--kits", nargs="+", choices=list(SETUPS), default=list(SETUPS))
    options = parser.parse_args()
    with Members(options.program) as members, Check(members) as check:
        try:
            run_check(check, options.kits)
        except Failure as failure:
            raise SystemExit(f"{members.logs()}\n{failure}") from None


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
