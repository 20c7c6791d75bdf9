#!/usr/bin/env python3
"""An application for the chaos run: consumer groups with `group.protocol=consumer`, over TLS and SCRAM.

    proof/clients/kafka/consumers.py --install
    cargo lab chaos --application 'proof/clients/kafka/consumers.py $ENV_FILE'

Java's client, librdkafka and franz-go each have a group of two consumers. The script writes numbered records, and
prints a line for each that all groups have read. After SIGTERM, it exits with 0 if

* each group has read each acknowledged record within 90 s, which is twice the session timeout;
* the numbers in each partition ascend, and a consumer's offsets are consecutive while it keeps a partition;
* each group has the new protocol and two members, and has committed all that it has read.

A program takes the topic and the group, and has the variables of the env file. It prints `CONSUMER PARTITION` for each
partition that it is assigned, and `CONSUMER PARTITION OFFSET VALUE` for each record.
"""

import argparse
import contextlib
import itertools
import os
import pathlib
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from confluent_kafka import ConsumerGroupTopicPartitions, ConsumerGroupType, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from proof.clients.kafka.programs.group import CONSUMERS, settings
from proof.clients.processes import ROOT, Failure, progress, require, run, until

PARTITIONS = 6
DELAY_SECONDS = 90
WRITE_INTERVAL_SECONDS = 0.1
REPORT_RECORDS = 100

SOURCES = pathlib.Path(__file__).resolve().with_name("programs")
BUILT = ROOT / "target/clients/kafka/consumers"
CLASS_PATH = f"{BUILT}:{BUILT.parent}/jars/*"
PROGRAMS = {
    "java": ["java", "-XX:TieredStopAtLevel=1", "-cp", CLASS_PATH, "Group"],
    "librdkafka": [sys.executable, f"{SOURCES}/group.py"],
    "franz-go": [f"{BUILT}/group"],
}

# A partition, an offset and a value.
Record = tuple[int, ...]

# The time at which each record was acknowledged, or first read.
Times = dict[Record, float]


class Group:
    """What the consumers of one group have printed."""

    def __init__(self) -> None:
        self.read: Times = {}
        self.repeated = 0
        self.jumps: list[str] = []

    def follow(self, lines: Iterable[str]) -> None:
        positions: dict[tuple[int, int], int] = {}
        for line in lines:
            consumer, partition, *rest = map(int, line.split())
            expected = positions.pop((consumer, partition), None)
            if rest:
                offset, value = rest
                if expected not in (None, offset):
                    self.jumps.append(f"partition {partition} has offset {offset} in the place of {expected}")
                positions[consumer, partition] = offset + 1
                self.repeated += (partition, offset, value) in self.read
                self.read.setdefault((partition, offset, value), time.monotonic())

    def audit(self, acknowledged: Times) -> float:
        """Returns the longest time from an acknowledgement to the read."""
        read = self.read.copy()
        require(not self.jumps, "; ".join(self.jumps[:3]))
        lost = sorted(acknowledged.keys() - read.keys())
        require(not lost, f"{len(lost)} records were not read, such as {lost[:3]}")
        for earlier, later in itertools.pairwise(sorted(read)):
            ascends = earlier[0] < later[0] or (earlier[1] < later[1] and earlier[2] < later[2])
            require(ascends, f"{later} follows {earlier}")
        delay = max(read[record] - at for record, at in acknowledged.items())
        require(delay <= DELAY_SECONDS, f"a record was read only after {delay:.0f} s")
        return delay


def check_audit() -> None:
    """Plants a loss, two kinds of disorder, and a delay."""
    for lines, age in ("0 0 1 6", 0), ("0 0 1 6,0 0 0 5", 0), ("0 0 0 5,0 0 1 4", 0), ("0 0 0 5", DELAY_SECONDS + 1):
        group = Group()
        group.follow(lines.split(","))
        with contextlib.suppress(Failure):
            group.audit({(0, 0, 5): time.monotonic() - age})
            raise SystemExit(f"the audit accepts {lines}")


def produce(topic: str, groups: list[Group], end: threading.Event) -> Times:
    """Writes until `end` is set, and then waits for the groups."""
    acknowledged: Times = {}
    unread: set[Record] = set()
    errors = []

    def on_delivery(error: object, message: Any) -> None:
        if error:
            errors.append(error)
        else:
            record = message.partition(), message.offset(), int(message.value())
            acknowledged[record] = time.monotonic()
            unread.add(record)

    def report() -> bool:
        producer.poll(0)
        for record in [it for it in unread if all(it in group.read for group in groups)]:
            unread.remove(record)
            print(*record, flush=True)
        return not unread

    producer = Producer(settings() | {"enable.idempotence": True, "delivery.timeout.ms": 1000 * DELAY_SECONDS})
    for number in itertools.takewhile(lambda _: not end.wait(WRITE_INTERVAL_SECONDS), itertools.count()):
        producer.produce(topic, str(number), partition=number % PARTITIONS, on_delivery=on_delivery)
        report()
        if number % REPORT_RECORDS == 0:
            progress(f"{len(acknowledged)} acknowledged, read by the groups: {[len(it.read) for it in groups]}")
    require(producer.flush(DELAY_SECONDS) == 0 and acknowledged and not errors, f"writes have failed: {errors[:3]}")
    with contextlib.suppress(Failure):
        until(report, "the consumers", DELAY_SECONDS)
    return acknowledged


def await_settled(admin: AdminClient, name: str, acknowledged: Times) -> None:
    def attempt() -> bool:
        group = admin.describe_consumer_groups([name])[name].result()
        # franz-go would fall back to the classic protocol without an error.
        require(group.type == ConsumerGroupType.CONSUMER, f"its type is {group.type}")
        shares = [len(member.assignment.topic_partitions) for member in group.members]
        require(shares == [PARTITIONS // CONSUMERS] * CONSUMERS, f"its members have {shares} partitions")
        offsets = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(name)])[name].result()
        committed = {it.partition: it.offset for it in offsets.topic_partitions}
        require(committed == ends, f"it has committed {committed} instead of {ends}")
        return True

    ends = {partition: offset + 1 for partition, offset, _ in sorted(acknowledged)}
    until(attempt, "the group", DELAY_SECONDS, 1, retried=(Failure, KafkaException))


def soak(processes: contextlib.ExitStack) -> None:
    end = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: end.set())
    prefix = os.environ["KAFKA_PREFIX"]
    topic = f"{prefix}numbers"
    admin = AdminClient(settings())
    admin.create_topics([NewTopic(topic, PARTITIONS)])[topic].result()
    groups = {client: Group() for client in PROGRAMS}
    for client, group in groups.items():
        command = ["setpriv", "--pdeathsig=KILL", *PROGRAMS[client], topic, prefix + client]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        processes.callback(process.kill)
        threading.Thread(target=group.follow, args=[process.stdout], daemon=True).start()
    acknowledged = produce(topic, list(groups.values()), end)
    failures = []
    for client, group in groups.items():
        try:
            delay = group.audit(acknowledged)
            await_settled(admin, prefix + client, acknowledged)
            progress(f"{client}: {len(group.read)} records, {group.repeated} repeated, longest delay {delay:.1f} s")
        except Failure as failure:
            failures.append(f"{client}: {failure}")
    require(not failures, "\n".join(failures))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    action = parser.add_mutually_exclusive_group(required=True)
    action.add_argument("--install", action="store_true")
    action.add_argument("env_file", nargs="?", type=pathlib.Path)
    options = parser.parse_args()
    check_audit()
    if options.install:
        run([f"{SOURCES.parent}/install.sh", "jars"])
        run(["javac", "-proc:none", "-cp", CLASS_PATH, "-d", str(BUILT), f"{SOURCES}/Group.java"])
        run(["go", "build", "-C", str(SOURCES), "-buildvcs=false", "-o", f"{BUILT}/group", "./franz"])
        return
    for assignment in shlex.split(options.env_file.read_text()):
        name, value = assignment.split("=", 1)
        os.environ[name] = value
    with contextlib.ExitStack() as processes:
        soak(processes)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None
