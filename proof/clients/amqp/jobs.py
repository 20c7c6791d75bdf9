#!/usr/bin/env python3
"""Run tasks of Celery, Dramatiq and oslo.messaging on three members, and kill one of these after a third of the tasks.

    proof/clients/amqp/install.sh python
    proof/clients/amqp/jobs.py [--program FILE] [--tasks N] [--only NAME...] [--faults FAULT...]
    proof/clients/amqp/jobs.py --rabbitmq FOLDER --only dramatiq --faults own    # must fail: its queues have one copy

Every task must finish while that member stays down. Listens on loopback only, and ends what it has started.

other   The clients know one follower, and the leader is killed. No connection may break, and no task may run twice.
own     The clients know all members, and the one with most of their connections is killed. Celery and Dramatiq connect
        to the leader. A task may run twice, because an unconfirmed publish or an unacknowledged delivery is repeated.

The libraries have their default settings, except that Celery and Dramatiq wait for confirms. Without these, any broker
loses what is published into a dying connection.

The programs in proof/clients/amqp/programs take one of two roles. Each appends numbers to a file in the folder JOURNAL.
AMQP_URL has their servers, separated by semicolons, and PREFIX the name of their queue.

produce   Sends as many tasks as TASKS says, and records each in `sent` when the library returns.
work      Records in `finished` each task that it has run.
"""

import argparse
import contextlib
import itertools
import pathlib
import signal
import sys
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.amqp.kits import new_prefix, python, started, tail
from proof.clients.amqp.servers import Brokers, Quorate, RabbitMQ
from proof.clients.processes import QUORATE, SERVERS, Failure, Server, program, require, until

PROGRAMS = {"celery": "with_celery.py", "dramatiq": "with_dramatiq.py", "oslo.messaging": "with_oslo.py"}
FAULTS = "other", "own"

# A run fails after this time without a newly finished task. It exceeds the time in which a dead member's feed ends.
STALL_SECONDS = 45
POLL_SECONDS = 0.02

# The code of this state of TCP in /proc/net/tcp.
ESTABLISHED = "01"


def client_ports(server_port: int) -> set[str]:
    """Identifies the established connections to a port."""
    rows = map(str.split, pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:])
    return {row[2] for row in rows if row[1].endswith(f":{server_port:04X}") and row[3] == ESTABLISHED}


class Run:
    """One producer and one worker of a library, on servers of their own."""

    def __init__(self, servers: Brokers, library: str, tasks: int) -> None:
        self.servers = servers
        self.file = PROGRAMS[library]
        self.tasks = tasks
        self.clients: dict[str, Server] = {}
        for event in "sent", "finished":
            (servers.folder / event).touch()
        # The times at which the number of finished tasks has grown.
        self.advances: list[float] = []

    def recorded(self, event: str) -> list[int]:
        return list(map(int, (self.servers.folder / event).read_text().split()))

    def check_processes(self) -> None:
        self.servers.check_servers()
        require(self.clients["work"].poll() is None, "the worker has ended")
        require(not self.clients["produce"].poll(), "the producer has failed")

    def await_finished(self, goal: int) -> None:
        def count() -> int:
            return len(set(self.recorded("finished")))

        def exceeds(earlier: int) -> Callable[[], bool]:
            return lambda: count() > earlier

        while (finished := count()) < goal:
            what = f"the next task, with {finished} finished and {len(self.recorded('sent'))} sent"
            until(exceeds(finished), what, STALL_SECONDS, POLL_SECONDS, check=self.check_processes)
            self.advances.append(time.monotonic())

    def kill_midway(self, fault: str, known: list[int]) -> None:
        self.await_finished(self.tasks // 3)
        connections = [client_ports(port) for port in self.servers.ports]
        if fault == "other":
            victim = self.servers.leader()
            require(victim not in known, "the leadership has moved to the clients' member")
        else:
            victim = max(known, key=lambda at: len(connections[at]))
        self.servers.kill(victim)
        require(len(self.recorded("sent")) < self.tasks, "all tasks were sent before the kill: use more")
        self.advances = [time.monotonic()]
        if fault == "other":
            # The producer closes its connections when it is done, so they are compared before that.
            self.await_finished((len(self.recorded("sent")) + self.tasks) // 2)
            broken = connections[known[0]] - client_ports(self.servers.ports[known[0]])
            require(not broken, f"{len(broken)} of {len(connections[known[0]])} connections have broken")

    def verify(self, fault: str) -> str:
        self.await_finished(self.tasks)
        until(lambda: self.clients["produce"].poll() == 0, "the producer", STALL_SECONDS, check=self.check_processes)
        finished = self.recorded("finished")
        require(set(finished) == set(self.recorded("sent")) == set(range(self.tasks)), "the tasks have other numbers")
        repeats = len(finished) - self.tasks
        require(fault == "own" or not repeats, f"{repeats} tasks have run twice")
        pause = max(later - earlier for earlier, later in itertools.pairwise(self.advances))
        return f"{self.tasks:,} tasks, {repeats} repeated, longest pause {pause:.1f} s"

    def execute(self, fault: str) -> str:
        leader = self.servers.leader()
        members = [(leader + step) % SERVERS for step in range(SERVERS)]
        known = members[1:2] if fault == "other" else members
        variables = {
            "AMQP_URL": ";".join(map(self.servers.url, known)),
            "PREFIX": new_prefix(),
            "JOURNAL": str(self.servers.folder),
            "TASKS": str(self.tasks),
        }
        logs = {role: self.servers.folder / f"{role}.out" for role in ("work", "produce")}
        try:
            with contextlib.ExitStack() as stack:
                for role, log in logs.items():
                    self.clients[role] = stack.enter_context(started(python(self.file, role), log, **variables))
                self.kill_midway(fault, known)
                return self.verify(fault)
        except Failure as failure:
            outputs = "".join(map(tail, logs.values()))
            raise Failure(f"{failure}\n{outputs}{self.servers.logs()}") from None


def passes(options: argparse.Namespace, library: str, fault: str) -> bool:
    try:
        with RabbitMQ(options.rabbitmq) if options.rabbitmq else Quorate(program(options.program)) as servers:
            outcome = Run(servers, library, options.tasks).execute(fault)
    except Failure as failure:
        print(f"{library}, {fault} member killed: FAILED: {failure}", flush=True)
        return False
    print(f"{library}, {fault} member killed: {outcome}", flush=True)
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default=str(QUORATE))
    parser.add_argument("--rabbitmq", type=pathlib.Path, metavar="FOLDER", help="run conda-forge's RabbitMQ instead")
    parser.add_argument("--tasks", type=int, default=1000)
    parser.add_argument("--only", nargs="+", choices=list(PROGRAMS), default=list(PROGRAMS))
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=FAULTS)
    options = parser.parse_args()
    outcomes = [passes(options, library, fault) for library in options.only for fault in options.faults]
    if not all(outcomes):
        raise SystemExit(f"{outcomes.count(False)} of {len(outcomes)} runs have failed")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
