#!/usr/bin/env python3
"""Check that clients of Sentinel work again within 5 s of a stop, kill, hang or drain of a cache's leader.

    proof/clients/redis/sentinel.py [--program QUORATE] [--kits KIT...] [--faults FAULT...]

Four members of `quorate init` and `quorate join` serve an application's cache, with TLS. All clients run at once,
through all faults. Their timeouts are at most 1 s, since only those reveal a hung member. Valkey GLIDE checks the roles
that clients without Sentinel see. `clients.py --install` installs the clients.

The programs get the variables SENTINELS, MASTER_NAME, REDIS_USER, REDIS_PASSWORD and SSL_CERT_FILE. Each repeats a
request with each of its setups, and prints the setup's name after each success.
"""

import argparse
import contextlib
import itertools
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Iterable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.processes import QUORATE, Command, Failure, Server, free_ports, progress, require, run, until
from proof.clients.redis.kits import COMMANDS, INSTALLED, SOURCES

MEMBERS = 4
NAME = "shop"
START_SECONDS = 180
WATCH_SECONDS = 15
PAUSE_SECONDS = 5

# Lettuce's MasterReplica waits this long after an event before it asks for the new addresses, also with Valkey.
# The delay is a constant of SentinelTopologyRefresh.TimedSemaphore, and no later event shortens it.
OWN_DELAY_SECONDS = {"lettuce-read-from": 5}

FAULTS = {"stop": signal.SIGTERM, "kill": signal.SIGKILL, "hang": signal.SIGSTOP, "drain": signal.SIGTERM}

SETUPS = {
    "java": ["jedis-pool", "jedis-client", "lettuce", "lettuce-read-from", "redisson"],
    "go": ["go-redis", "rueidis", "rueidis-replicas"],
    "node": ["ioredis", "ioredis-detector", "ioredis-replica", "node-redis"],
    "python": ["redis-py", "redis-py-replica"],
    "ruby": ["redis-rb", "redis-rb-replica"],
    "php": ["predis"],
}
PROGRAMS = {
    "java": [*COMMANDS["java"][:-1], "Failover"],
    "go": [*COMMANDS["go"], "failover"],
    "node": ["node", f"{SOURCES}/failover.cjs"],
    "python": [sys.executable, f"{SOURCES}/failover.py"],
    "ruby": ["ruby", f"{SOURCES}/failover.rb"],
    "php": ["php", f"{SOURCES}/failover.php"],
}


class Check(contextlib.ExitStack):
    """The members and the clients, which end with the `with` block."""

    def __init__(self, program: str, folder: pathlib.Path) -> None:
        super().__init__()
        self.program = program
        self.folder = folder
        # The members have fixed ports, so a reserved port's number selects addresses that no other run uses.
        high, low = divmod(free_ports(1)[0], 256)
        self.hosts = [f"127.{high}.{low}.{at + 1}" for at in range(MEMBERS)]
        self.members: dict[str, Server] = {}
        self.variables: Command = []
        self.successes: dict[str, list[float]] = {}

    def spawn(self, name: str, command: Command, stdout: int | None = None) -> Server:
        with (self.folder / f"{name}.log").open("a") as log:
            process = subprocess.Popen(command, stdout=stdout or log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def launch(self, host: str) -> None:
        verb = "init" if host == self.hosts[0] else "join"
        flags = [f"--data-dir={self.folder / host}", f"--address={host}", f"--token-file={self.folder}/token"]
        self.members[host] = self.spawn(host, [self.program, verb, *flags])

    def operate(self, *words: str) -> str:
        command = ["sh", "-ec", '. "$0"; exec "$@"', f"{self.folder}/{self.hosts[0]}/admin.env", self.program, *words]
        return until(lambda: [run(command)], " ".join(words), START_SECONDS, 1, retried=(Failure,))[0]

    def leader(self) -> str:
        def attempt() -> str:
            row = next(row for row in self.operate("cache", "list").splitlines() if row.startswith(f"{NAME} "))
            return "" if "(" in row else next((word for word in row.split() if word in self.hosts), "")

        return until(attempt, "a leader", START_SECONDS, 1)

    def start_cluster(self) -> None:
        for host in self.hosts:
            self.launch(host)
            until((self.folder / host / "admin.env").exists, f"the member {host}", START_SECONDS)
        self.operate("node", "can-stop", self.hosts[-1])
        application = json.loads(self.operate("app", "create", NAME, "--format=json"))
        url = urllib.parse.urlsplit(application["REDIS_URL"])
        self.operate("node", "can-stop", self.leader())
        # The first fault also hits the sentinel that the clients ask first.
        hosts = sorted(self.hosts, key=self.leader().__ne__)
        authority = application["REDIS_CACERT"]
        self.variables = [
            f"SENTINELS={','.join(f'{host}:{url.port}' for host in hosts)}", f"MASTER_NAME={NAME}",
            f"REDIS_USER={url.username}", f"REDIS_PASSWORD={urllib.parse.unquote(url.password or '')}",
            f"SSL_CERT_FILE={authority}", f"TMPDIR={self.folder}",
            f"PYTHONPATH={INSTALLED}/python", f"NODE_PATH={INSTALLED}/node/node_modules",
        ]

    def start_clients(self, kit: str) -> None:
        def record(lines: Iterable[bytes]) -> None:
            for line in lines:
                self.successes.get(line.decode().strip(), []).append(time.monotonic())

        self.successes |= {setup: [] for setup in SETUPS[kit]}
        process = self.spawn(kit, ["env", *self.variables, *PROGRAMS[kit]], subprocess.PIPE)
        threading.Thread(target=record, args=[process.stdout], daemon=True).start()

    def await_clients(self) -> None:
        begun = time.monotonic()

        def attempt() -> bool:
            silent = [setup for setup, times in self.successes.items() if not times or times[-1] < begun]
            require(not silent, ", ".join(silent))
            return True

        until(attempt, "clients", START_SECONDS, retried=(Failure,))

    def run_glide(self, mode: str) -> None:
        run(["env", *self.variables, *PROGRAMS["python"], mode])

    def inject(self, fault: str) -> dict[str, float]:
        """Returns each setup's longest pause. A drained member is then stopped."""
        host = self.leader()
        progress(f"{fault} of {host}")
        begun = time.monotonic()
        if fault == "drain":
            self.operate("node", "drain", host)
        self.members[host].send_signal(FAULTS[fault])
        time.sleep(WATCH_SECONDS)
        pauses = {setup: longest_pause(times, begun, time.monotonic()) for setup, times in self.successes.items()}
        if fault == "hang":
            self.members[host].send_signal(signal.SIGCONT)
        else:
            self.members[host].wait(START_SECONDS)
            self.launch(host)
        if fault == "drain":
            self.operate("node", "undrain", host)
        self.operate("status")
        # The clients reconnect to this sentinel, and the leadership may return to it.
        time.sleep(WATCH_SECONDS)
        return pauses


def longest_pause(successes: list[float], begun: float, ended: float) -> float:
    times = [begun, *(it for it in successes if begun < it < ended), ended]
    return max(later - earlier for earlier, later in itertools.pairwise(times))


def run_check(check: Check, kits: list[str], faults: list[str]) -> None:
    check.start_cluster()
    for kit in kits:
        check.start_clients(kit)
    check.await_clients()
    check.run_glide("each")
    slow = []
    for fault in faults:
        for setup, seconds in check.inject(fault).items():
            print(f"{fault:6}{setup:20}{seconds:5.1f} s", flush=True)
            if seconds > PAUSE_SECONDS + OWN_DELAY_SECONDS.get(setup, 0):
                slow.append(f"{setup} after the {fault}")
        check.await_clients()
    check.operate("cache", "set", NAME, "--roles=actual")
    check.run_glide("all")
    require(not slow, f"these pauses are too long: {', '.join(slow)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default=str(QUORATE), type=os.path.abspath)
    parser.add_argument("--kits", nargs="+", choices=list(SETUPS), default=list(SETUPS))
    parser.add_argument("--faults", nargs="+", choices=list(FAULTS), default=list(FAULTS))
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory(prefix="quorate-sentinel-") as folder,
        Check(options.program, pathlib.Path(folder)) as check,
    ):
        try:
            run_check(check, options.kits, options.faults)
        except Failure as failure:
            logs = [f"--- {log.name}\n{log.read_text()[-2000:]}" for log in sorted(check.folder.glob("*.log"))]
            raise SystemExit("\n".join([*logs, str(failure)])) from None


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
