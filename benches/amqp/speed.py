#!/usr/bin/env python3
"""Measure three members beside three nodes of RabbitMQ, with its load generator PerfTest.

    proof/clients/amqp/install.sh python perf-test
    micromamba create --prefix "$PWD/target/clients/rabbitmq" --channel conda-forge rabbitmq-server=4.2.5
    cargo build --release && benches/amqp/speed.py [CASE ...]

Prints a Markdown table with the medians of rounds, in which Quorate's queues, RabbitMQ's quorum queues and its durable
classic queues, which have one copy, take turns. Messages are persistent and have 1,000 bytes. A publisher has at most
200 unconfirmed, and a consumer has a prefetch count of 200 and acknowledges each.

idle      The resident memory of the largest server, after its start.
one       The messages that one publisher passes to one consumer. Both connect to the queue's leader.
hundred   The same with a hundred queues, each with a publisher and a consumer that connect to any server.
lone      The time from publishing to delivery at the leader, with 200 messages a second and one unconfirmed.
declare   The time in which one channel declares queues, one after the other.
backlog   The resident memory of the largest server while messages wait in one queue. It has one round, on new servers.

Processor time is that of all servers of a side. PerfTest runs on the same machine, and takes cores from them.
The data are under TMPDIR, whose disk decides the cost of a sync. Listens on loopback only, and ends what it has started.
"""

import argparse
import contextlib
import csv
import dataclasses
import pathlib
import signal
import statistics
import sys
import time
import warnings
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from benches.tables import heading, row, shown
from proof.clients.amqp.kits import INSTALLED, new_prefix
from proof.clients.amqp.servers import RABBITMQ, Brokers, Quorate, RabbitMQ
from proof.clients.processes import QUORATE, SERVERS, Failure, program, progress, require, run

MESSAGE_BYTES = 1000
UNCONFIRMED = 200
PREFETCH = 200
LONE_PER_SECOND = 200
FULL_QUEUES = 1000
FULL_BACKLOG = 1_000_000
BACKLOG_GOAL_MB = 400

# A round begins when all servers together use less than this share of a core, or after the longest wait.
QUIET_CORES = 0.25
LONGEST_WAIT_SECONDS = 20

# What the figures are called in the table.
LABELS = {
    "rate": "messages/s", "cpu": "processor µs/message", "memory": "memory, MB", "peak": "peak memory, MB",
    "p50": "median, ms", "p99": "p99, ms", "seconds": "seconds",
}

Figures = dict[str, float]


class Options(argparse.Namespace):
    cases: list[str]
    program: str
    rabbitmq: pathlib.Path
    rounds: int
    seconds: int
    warm_up: int
    queues: int
    backlog: int


@dataclasses.dataclass
class Side:
    """One type of queue. The methods that are named after a case run one round of it."""

    options: Options
    servers: Brokers
    queue_type: str

    def measure(self, case: str) -> Figures:
        title = f"{case}, {type(self.servers).__name__}, {self.queue_type}"
        try:
            figures = CASES[case](self)
        except Failure as failure:
            raise Failure(f"{title}: {failure}") from None
        progress(f"{title}: {'; '.join(f'{LABELS[name]}: {shown(figure)}' for name, figure in figures.items())}")
        return figures

    @contextlib.contextmanager
    def channel(self) -> Iterator[Any]:
        import pika

        with pika.BlockingConnection(pika.URLParameters(self.servers.url(self.servers.leader()))) as connection:
            yield connection.channel()

    @contextlib.contextmanager
    def temporary_queues(self, count: int) -> Iterator[str]:
        """Yields a pattern for their names, and deletes them afterwards, so that later rounds do not pay for them."""
        pattern = f"{new_prefix()}-%d"
        yield pattern
        with self.channel() as channel:
            for number in range(count):
                channel.queue_delete(pattern % number)

    def perf_test(self, pattern: str, queues: int, flags: str) -> list[dict[str, str]]:
        """Returns PerfTest's figures for each of its intervals, including those in which it shuts down."""
        members = range(SERVERS) if queues > 1 else [self.servers.leader()]
        report = self.servers.folder / f"{pattern % 0}.csv"
        output = run([
            "java", "-cp", f"{INSTALLED}/perf-test/*", "com.rabbitmq.perf.PerfTest", f"--output-file={report}",
            f"--uris={','.join(map(self.servers.url, members))}", "--disable-connection-recovery",
            f"--queue-pattern={pattern}", "--queue-pattern-from=0", f"--queue-pattern-to={queues - 1}",
            f"--queue-args=x-queue-type={self.queue_type}", "--auto-delete=false",
            "--flag=persistent", f"--size={MESSAGE_BYTES}", f"--qos={PREFETCH}", *flags.split(),
        ])
        self.servers.check_servers()
        # PerfTest exits with 0 also when it has lost a publisher.
        require("Reached time limit" in output or "reached message limit" in output, f"PerfTest: {output[-2000:]}")
        with report.open(encoding="utf-8") as file:
            intervals = list(csv.DictReader(file))
        require(not any(float(it["nacked (msg/s)"]) for it in intervals), "messages were nacked")
        return intervals

    def throughput(self, queues: int) -> Figures:
        measured = slice(self.options.warm_up, self.options.warm_up + self.options.seconds)
        flags = f"--producers={queues} --consumers={queues} --confirm={UNCONFIRMED} --time={measured.stop + 1}"
        with self.temporary_queues(queues) as pattern:
            before = self.servers.cpu_seconds()
            intervals = self.perf_test(pattern, queues, flags)
            used = self.servers.cpu_seconds() - before
        ends = [float(it["time (s)"]) for it in intervals]
        lengths = [end - start for start, end in zip([0, *ends], ends)]
        # A message counts when it is both confirmed and delivered.
        counts = [
            [float(it[f"{event} (msg/s)"]) * length for it, length in zip(intervals, lengths)]
            for event in ("confirmed", "received")
        ]
        passed = min(sum(it[measured]) for it in counts)
        require(passed, "no message has passed after the warm-up")
        return {"rate": passed / sum(lengths[measured]), "cpu": 1e6 * used / min(map(sum, counts))}

    def largest_server(self) -> Figures:
        return {"memory": max(map(self.servers.resident, range(SERVERS))) / 1e6}

    def idle(self) -> Figures:
        return self.largest_server()

    def one(self) -> Figures:
        return self.throughput(1)

    def hundred(self) -> Figures:
        return self.throughput(100)

    def lone(self) -> Figures:
        """PerfTest has percentiles only for whole intervals, so the warm-up is as long as the measurement."""
        seconds = self.options.seconds
        flags = f"--confirm=1 --rate={LONE_PER_SECOND} --interval={seconds} --time={2 * seconds + 1}"
        with self.temporary_queues(1) as pattern:
            intervals = self.perf_test(pattern, 1, flags)
        require(len(intervals) > 1 and float(intervals[1]["received (msg/s)"]), "no message has passed after the warm-up")
        columns = {"p50": "median", "p99": "99th p."}
        return {name: float(intervals[1][f"{column} consumer latency (µs)"]) / 1e3 for name, column in columns.items()}

    def declare(self) -> Figures:
        with self.temporary_queues(self.options.queues) as pattern, self.channel() as channel:
            begun = time.monotonic()
            for number in range(self.options.queues):
                channel.queue_declare(pattern % number, durable=True, arguments={"x-queue-type": self.queue_type})
            return {"seconds": time.monotonic() - begun}

    def backlog(self) -> Figures:
        count = self.options.backlog
        self.perf_test("backlog-%d", 1, f"--consumers=0 --confirm={UNCONFIRMED} --pmessages={count}")
        await_quiet([self])
        with self.channel() as channel:
            waiting = channel.queue_declare("backlog-0", passive=True).method.message_count
        require(waiting == count, f"{waiting:,} messages wait, and not {count:,}")
        peak = max(self.servers.resident(at, "VmHWM") for at in range(SERVERS))
        return self.largest_server() | {"peak": peak / 1e6}


# Idle memory comes first, because servers keep memory that a load has made them take.
CASES: dict[str, Callable[[Side], Figures]] = {
    case.__name__: case for case in (Side.idle, Side.one, Side.hundred, Side.lone, Side.declare, Side.backlog)
}

# The goals by case and figure. Each tests the figures of Quorate, of quorum queues and of classic queues.
Goal = tuple[str, Callable[[float, float, float], bool]]
FASTER: Goal = "3 × quorum, and classic", lambda ours, quorum, classic: ours >= max(3 * quorum, classic)
GOALS: dict[tuple[str, str], Goal] = {
    ("idle", "memory"): ("half of RabbitMQ's", lambda ours, quorum, _: ours <= quorum / 2),
    ("one", "rate"): FASTER,
    ("hundred", "rate"): FASTER,
    ("lone", "p99"): ("at most quorum", lambda ours, quorum, _: ours <= quorum),
    (f"declare {FULL_QUEUES:,}", "seconds"): ("a tenth of quorum", lambda ours, quorum, _: ours <= quorum / 10),
    (f"backlog of {FULL_BACKLOG:,}", "memory"): (f"at most {BACKLOG_GOAL_MB}", lambda ours, *_: ours <= BACKLOG_GOAL_MB),
}


def await_quiet(sides: list[Side]) -> None:
    """Waits until the servers have finished the work that a start or an earlier round has left."""
    clusters = {side.servers for side in sides}
    for _ in range(LONGEST_WAIT_SECONDS):
        before = sum(it.cpu_seconds() for it in clusters)
        time.sleep(1)
        if sum(it.cpu_seconds() for it in clusters) - before < QUIET_CORES:
            return
    progress("the servers are still busy")


def in_turn(sides: list[Side], rounds: int) -> Iterator[Side]:
    """Yields each side in each round, when the servers are quiet. Another side begins each round."""
    for number in range(rounds):
        for step in range(len(sides)):
            await_quiet(sides)
            yield sides[(number + step) % len(sides)]


def report(case: str, samples: list[list[Figures]]) -> None:
    """`samples` has the rounds of each side."""
    for name in samples[0][0]:
        rounds = [[figures[name] for figures in side] for side in samples]
        medians = list(map(statistics.median, rounds))
        cells = [
            shown(median) + (f" ({shown(min(values))} to {shown(max(values))})" if len(set(values)) > 1 else "")
            for median, values in zip(medians, rounds)
        ]
        verdict = ""
        if goal := GOALS.get((case, name)):
            verdict = f"{goal[0]}: {'met' if goal[1](*medians) else 'missed'}"
        row(f"{case}: {LABELS[name]}", *cells, verdict)


def measure_in_turn(options: Options, cases: list[str]) -> None:
    with Quorate(options.program) as quorate, RabbitMQ(options.rabbitmq) as rabbitmq:
        sides = [Side(options, quorate, "classic"), Side(options, rabbitmq, "quorum"), Side(options, rabbitmq, "classic")]
        for case in cases:
            samples: list[list[Figures]] = [[] for _ in sides]
            for side in in_turn(sides, 1 if case == "idle" else options.rounds):
                samples[sides.index(side)].append(side.measure(case))
            report(f"declare {options.queues:,}" if case == "declare" else case, samples)


def measure_backlog(options: Options) -> None:
    with Quorate(options.program) as quorate:
        samples = [[Side(options, quorate, "classic").measure("backlog")]]
    for queue_type in "quorum", "classic":
        with RabbitMQ(options.rabbitmq) as rabbitmq:
            samples.append([Side(options, rabbitmq, queue_type).measure("backlog")])
    report(f"backlog of {options.backlog:,}", samples)


def load_clients() -> None:
    if not all((INSTALLED / kit).is_dir() for kit in ("python", "perf-test")):
        raise SystemExit("run proof/clients/amqp/install.sh python perf-test first")
    sys.path.append(f"{INSTALLED}/python")
    warnings.filterwarnings("ignore", "BlockingConnection is deprecated")


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", default=list(CASES), metavar="CASE", help=f"{', '.join(CASES)} (default: all)")
    parser.add_argument("--program", type=program, default=str(QUORATE))
    parser.add_argument("--rabbitmq", type=pathlib.Path, default=RABBITMQ, metavar="FOLDER", help="its conda environment")
    parser.add_argument("--rounds", type=positive, default=3)
    parser.add_argument("--seconds", type=positive, default=20, help="the measured part of a round")
    parser.add_argument("--warm-up", type=positive, default=10, metavar="SECONDS", help="the part of a round before that")
    parser.add_argument("--queues", type=positive, default=FULL_QUEUES, help="for the case `declare`")
    parser.add_argument("--backlog", type=positive, default=FULL_BACKLOG, metavar="MESSAGES")
    options = parser.parse_args(namespace=Options())
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    load_clients()

    heading("", "Quorate", "quorum queues", "classic queues", "goal")
    if cases := [case for case in CASES if case in options.cases and case != "backlog"]:
        measure_in_turn(options, cases)
    if "backlog" in options.cases:
        measure_backlog(options)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None
