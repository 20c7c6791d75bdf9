#!/usr/bin/env python3
"""Run Sidekiq, Celery and BullMQ on a cache of three members, while its leader is killed or paused, or all are killed.

    proof/clients/redis/clients.py --install --only sidekiq celery bullmq
    proof/clients/redis/jobs.py [--jobs N] [--kills N] [--pauses N] [--outages N] [--only NAME...]
    proof/clients/redis/jobs.py --valkey 'valkey-server --appendonly no' --jobs 2000    # must fail

Fails if the cache loses what it has acknowledged, if a member that a fault has spared takes no write for 2 s, or if a
resumed leader answers from its old table. Listens on loopback only, and ends what it has started.

Sidekiq and Celery take jobs with BRPOP, so on any Redis they lose a job whose reply dies with its connection. A relay
records their pops. A job that was acknowledged, has not run and is not stored counts as lost by the cache, unless
its reply was seen or a pop without a reply matches its place in the queue. Such a pop could hide one real loss, so
a probe at each member also appends numbers to a list that nobody pops. For these, and for BullMQ, nothing is excused.

The programs in proof/clients/redis/programs take one of two roles:

produce   Enqueues each line of its input as a job, again after an error, and prints it once it is acknowledged.
work      Prints each job that it runs.
"""

import argparse
import contextlib
import functools
import itertools
import json
import pathlib
import random
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.processes import (
    QUORATE,
    SERVERS,
    Failure,
    free_ports,
    member_flags,
    progress,
    require,
    run,
    until,
    url,
)
from proof.clients.redis.kits import Link, started
from proof.clients.redis.relay import Relay, check_planted_losses, jobs_in, taken_unanswered
from proof.clients.servers import Servers

QUEUES = "sidekiq", "celery", "bullmq"
GOAL_SECONDS = 2
# Longer than the goal, so that only a new leader can meet it.
FAULT_SECONDS = 3
STEP_SECONDS = 120
# After this time without a job, a worker has got all that it will get.
QUIET_SECONDS = 20


class Cache(Servers):
    ports: list[int]

    def leader(self) -> int:
        raise NotImplementedError

    def until(self, attempt: Callable[[], Any], what: str) -> Any:
        """Returns the first result that is true. An attempt that fails is repeated."""
        return until(attempt, what, STEP_SECONDS, 0.02, retried=(Failure, OSError), check=self.check_servers)

    def set(self, at: int, key: str, value: str) -> None:
        def attempt() -> bytes:
            with Link(self.ports[at]) as link:
                return link.call("SET", key, value)

        self.until(attempt, f"a write at member {at}")

    def prepare(self) -> None:
        for at in self.processes:
            self.set(at, "ready", "yes")


class Valkey(Cache):
    def __init__(self, command: str) -> None:
        super().__init__()
        self.ports = free_ports(1)
        flags = ["--bind", "127.0.0.1", "--port", str(self.ports[0]), "--dir", str(self.folder)]
        self.commands = [shlex.split(command) + flags]

    def leader(self) -> int:
        return 0


class Quorate(Cache):
    def __init__(self, program: str, durability: str, members: int = SERVERS) -> None:
        super().__init__()
        self.program = program
        self.durability = durability
        self.client_ports = free_ports(members)
        self.endpoints = ",".join(map(url, self.client_ports))
        self.ports = free_ports(members)
        peers = dict(enumerate(free_ports(members)))
        flags = [f"--first-client-port={self.client_ports[0]}", "--log-level=error"]
        self.commands = [
            [program, "serve", *member_flags(self.folder, at, port, peers), *flags] for at, port in enumerate(self.client_ports)
        ]

    def ask(self, *words: str) -> Any:
        return json.loads(run([self.program, *words, "-w", "json", "--endpoints", self.endpoints]))

    def prepare(self) -> None:
        self.until(lambda: self.ask("endpoint", "health"), "the members")
        flags = ["--memory=1GB", f"--port={self.ports[0]}", "--no-password", f"--durability={self.durability}"]
        self.until(lambda: self.ask("cache", "create", "jobs", *flags), "the cache")
        super().prepare()

    def leader(self) -> int:
        def attempt() -> int:
            with Link(self.ports[0]) as link:
                return int(link.call("INFO", "server").split(b"tcp_port:")[1].split()[0])

        return self.ports.index(self.until(attempt, "a leader"))


class Probe:
    """Appends numbers to a list through one member, and notes when each is acknowledged."""

    def __init__(self, port: int, stop: threading.Event) -> None:
        self.key = f"probe:{port}"
        self.numbers: list[int] = []
        self.times = [time.monotonic()]
        threading.Thread(target=self.write, args=[port, stop], daemon=True).start()

    def write(self, port: int, stop: threading.Event) -> None:
        numbers = itertools.count()
        while not stop.wait(0.01):
            with contextlib.suppress(OSError), Link(port) as link:
                while not stop.wait(0.025):
                    number = next(numbers)
                    link.call("RPUSH", self.key, number)
                    self.numbers.append(number)
                    self.times.append(time.monotonic())

    def longest_pause(self, since: float) -> float:
        return max(later - earlier for earlier, later in itertools.pairwise(self.times) if later > since)

    def lost(self, link: Link) -> int:
        return len(set(self.numbers) - set(map(int, link.call("LRANGE", self.key, 0, -1))))


class Client:
    """A producer or a worker, with the jobs that it has printed."""

    def __init__(self, stack: contextlib.ExitStack, cache: Cache, relay: Relay, queue: str, role: str) -> None:
        self.stack = stack
        self.log = stack.enter_context((cache.folder / f"{role}.log").open("ab"))
        self.program = functools.partial(started, queue, [role], relay.url, "jobs")
        self.jobs: list[int] = []
        self.sent = 0
        self.start()

    def start(self) -> None:
        program = self.program(stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log, bufsize=0)
        self.process = self.stack.enter_context(program)
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        assert self.process.stdout
        with open(self.process.stdout.fileno(), "rb", closefd=False) as lines:
            for line in lines:
                self.jobs += jobs_in(line)

    def send_until(self, count: int) -> None:
        """Sends the jobs below `count`, but never so many that the pipe could block."""
        assert self.process.stdin
        while self.sent < min(count, len(self.jobs) + 2000):
            self.process.stdin.write(b"job#%d#\n" % self.sent)
            self.sent += 1


class Trial:
    def __init__(self, stack: contextlib.ExitStack, cache: Cache, queue: str) -> None:
        self.cache = cache
        self.queue = queue
        self.relay = stack.enter_context(Relay(cache.ports))
        threading.Thread(target=self.relay.serve_forever, daemon=True).start()
        stack.callback(self.relay.shutdown)
        stop = threading.Event()
        stack.callback(stop.set)
        self.probes = [Probe(port, stop) for port in cache.ports]
        self.producer = Client(stack, cache, self.relay, queue, "produce")
        self.worker = Client(stack, cache, self.relay, queue, "work")
        self.failures: list[str] = []

    def report(self, text: str, is_good: bool = True) -> None:
        print(f"{self.queue}: {text}{'' if is_good else ': FAILED'}", flush=True)
        if not is_good:
            self.failures.append(text)

    def produce(self, acknowledged: int, sent: int) -> None:
        deadline = time.monotonic() + STEP_SECONDS
        while (before := len(self.producer.jobs)) < acknowledged:
            require(self.producer.process.poll() is None and time.monotonic() < deadline, "the producer has stopped")
            self.producer.send_until(sent)
            time.sleep(0.002)
            if len(self.producer.jobs) > before:
                deadline = time.monotonic() + STEP_SECONDS

    def await_worker(self) -> None:
        """Sends single jobs until the worker runs one, so that the next fault finds it connected."""
        before = len(self.worker.jobs)
        for _ in range(2 * STEP_SECONDS):
            # Celery's worker can crash in Kombu while it reconnects. A supervisor would start it again.
            if self.queue == "celery" and self.worker.process.poll() is not None:
                self.report("the worker has crashed, and is started again")
                self.worker.start()
            self.producer.send_until(self.producer.sent + 1)
            time.sleep(0.5)
            if len(self.worker.jobs) > before:
                return
        raise Failure("the worker gets no jobs")

    def kill(self, victims: list[int]) -> None:
        for at in victims:
            self.cache.processes[at].kill()
        for at in victims:
            self.cache.kill(at)
        if self.cache.processes:
            time.sleep(FAULT_SECONDS)
        for at in victims:
            self.cache.launch(at)

    def pause(self, leader: int, spared: list[int]) -> None:
        """When the leader resumes, a read is waiting for it, of a key that its successor has changed."""
        self.cache.set(leader, "table", "old")
        with Link(self.cache.ports[leader]) as link:
            link.call("GET", "table")
            self.cache.processes[leader].send_signal(signal.SIGSTOP)
            time.sleep(FAULT_SECONDS)
            if spared:
                self.cache.set(spared[0], "table", "new")
            link.send("GET", "table")
            # The kernel resumes a stopped process when its process group is orphaned.
            status = pathlib.Path(f"/proc/{self.cache.processes[leader].pid}/status").read_text()
            require("(stopped)" in status, "something else has resumed the leader")
            self.cache.processes[leader].send_signal(signal.SIGCONT)
            with contextlib.suppress(OSError):
                if link.receive() == b"old" and spared:
                    self.report("the resumed leader answers from its old table", is_good=False)

    def inject(self, fault: str, leader: int) -> None:
        members = list(range(len(self.probes)))
        victims = members if fault == "outage" else [leader]
        spared = [at for at in members if at not in victims]
        acknowledged = len(self.producer.jobs)
        begun = time.monotonic()
        if fault == "pause":
            self.pause(leader, spared)
        else:
            self.kill(victims)
        ended = time.monotonic()
        self.cache.until(lambda: all(it.times[-1] > ended for it in self.probes), "writes at all members")
        seconds = max(self.probes[at].longest_pause(begun) for at in spared or members)
        is_good = fault == "outage" or seconds <= GOAL_SECONDS
        self.report(f"{fault} of {victims} after {acknowledged:,} jobs: no write for {seconds:.2f} s", is_good)

    def run(self, jobs: int, faults: list[str]) -> None:
        """Each fault comes in the middle of its share of the jobs."""
        for number, fault in enumerate(faults, 1):
            self.await_worker()
            end = max(jobs * number // len(faults), self.producer.sent)
            self.produce((self.producer.sent + end) // 2, end)
            self.inject(fault, self.cache.leader())
        self.await_worker()
        total = max(jobs, self.producer.sent)
        self.produce(total, total)
        quiet = 0
        while quiet < QUIET_SECONDS and set(self.producer.jobs) - set(self.worker.jobs):
            before = len(self.worker.jobs)
            time.sleep(1)
            quiet = quiet + 1 if len(self.worker.jobs) == before else 0

    def judge(self, may_lose: bool) -> None:
        with Link(self.cache.ports[0]) as link:
            lost_writes = sum(probe.lost(link) for probe in self.probes)
            unacked = set(jobs_in(b"".join(link.call("HVALS", "unacked"))))
            values = [value for key in ("celery", "queue:jobs") for value in link.call("LRANGE", key, 0, -1)]
            hashes = [key for key in link.call("KEYS", "bull:jobs:*") if key.removeprefix(b"bull:jobs:").isdigit()]
            values += [link.call("HGET", key, "name") or b"" for key in hashes]
        done = set(self.worker.jobs)
        self.report(f"{len(self.producer.jobs):,} jobs acknowledged, {len(done):,} run, "
                    f"{len(self.worker.jobs) - len(done):,} repeated")
        missing = set(self.producer.jobs) - done

        def account(jobs: set[int], what: str, is_allowed: bool = True) -> None:
            found = sorted(jobs & missing)
            missing.difference_update(found)
            examples = f" (such as {found[:5]})" if found else ""
            self.report(f"{len(found):,} {what}{examples}", is_allowed or not found)

        account(set(jobs_in(b"".join(values))), "stored, but not handed to the worker", is_allowed=False)
        if self.queue == "celery":
            account(unacked, "stored until Celery's visibility timeout")
        if pops := list(self.relay.pops):
            delivered = {pop.job for pop in pops if pop.job is not None}
            require(done <= delivered, "the relay has overlooked a delivery")
            account(delivered - self.relay.copied, "lost by the client after the cache had replied")
            unanswered = sum(pop.job is None for pop in pops)
            account(taken_unanswered(missing - delivered, pops), f"lost by the client in {unanswered} pops without a reply")
        account(missing, "lost by the cache", may_lose)
        writes = sum(len(probe.numbers) for probe in self.probes)
        self.report(f"{lost_writes:,} of the probes' {writes:,} acknowledged writes lost", may_lose or not lost_writes)


def passes(cache: Cache, queue: str, options: argparse.Namespace) -> bool:
    faults = ["kill"] * options.kills + ["pause"] * options.pauses + ["outage"] * options.outages
    random.Random(options.seed).shuffle(faults)
    with cache, contextlib.ExitStack() as stack:
        trial = Trial(stack, cache, queue)
        try:
            trial.run(options.jobs, faults)
            trial.judge(may_lose=options.durability != "sync")
        except (Failure, OSError) as failure:
            trial.report(str(failure), is_good=False)
            progress(cache.logs())
        return not trial.failures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=QUEUES, default=QUEUES)
    parser.add_argument("--jobs", type=int, default=100_000, help="for each library")
    parser.add_argument("--kills", type=int, default=20, help="of the leader")
    parser.add_argument("--pauses", type=int, default=20, help="of the leader")
    parser.add_argument("--outages", type=int, default=5, help="kills of all members")
    parser.add_argument("--seed", type=int, default=0, help="for the order of the faults")
    parser.add_argument("--durability", choices=["sync", "async", "none"], default="sync", help="only sync forbids losses")
    parser.add_argument("--program", default=str(QUORATE))
    parser.add_argument("--valkey", metavar="COMMAND", help="run against one such server instead")
    options = parser.parse_args()
    check_planted_losses()
    failed = []
    for queue in options.only:
        cache = Valkey(options.valkey) if options.valkey else Quorate(options.program, options.durability)
        if not passes(cache, queue, options):
            failed.append(queue)
    require(not failed, f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None
