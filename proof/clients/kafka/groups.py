#!/usr/bin/env python3
"""Change the protocol of a running consumer group and back, with librdkafka and Java's client.

    proof/clients/kafka/groups.py JARS

Records are written all the while. Consumers commit before they give up a partition, so each record must be read
exactly once. Listens on loopback only, and ends what it has started.
"""

import collections
import contextlib
import json
import pathlib
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient

from proof.clients.kafka.servers import PARTITIONS, Options, Quorate, argument_parser
from proof.clients.processes import TIMEOUT_SECONDS, Failure, progress, require, run

TOPIC = "numbers"
GROUP = "readers"
QUICK_HEARTBEATS = "group.consumer.min.heartbeat.interval.ms=500,group.consumer.heartbeat.interval.ms=500"

Stop = Callable[[], None]


class Group:
    def __init__(self, cluster: Quorate) -> None:
        self.cluster = cluster
        self.servers = {"bootstrap.servers": cluster.brokers}
        self.admin = AdminClient(self.servers)
        self.written = 0
        self.read: list[str] = []

    def repeat(self, step: Callable[[], object], close: Callable[[], object]) -> Stop:
        end = threading.Event()

        def work() -> None:
            while not end.is_set():
                step()
            close()

        def stop() -> None:
            end.set()
            thread.join()

        thread = threading.Thread(target=work)
        thread.start()
        self.cluster.stack.callback(stop)
        return stop

    def produce(self) -> Stop:
        def step() -> None:
            producer.produce(TOPIC, str(self.written), partition=self.written % PARTITIONS)
            self.written += 1
            time.sleep(0.05)

        producer = Producer(self.servers | {"enable.idempotence": True})
        return self.repeat(step, lambda: producer.flush(1))

    def librdkafka(self, settings: dict[str, Any], subscription: str = TOPIC) -> Stop:
        def step() -> None:
            if (message := consumer.poll(0.1)) is not None:
                self.read.append(str(message.error() or message.value().decode()))

        consumer = Consumer(self.servers | {"group.id": GROUP, "auto.offset.reset": "earliest"} | settings)
        consumer.subscribe([subscription])
        return self.repeat(step, consumer.close)

    def java(self, protocol: str) -> Stop:
        def follow() -> None:
            events = (json.loads(line) for line in process.stdout or () if line.startswith(b"{"))
            self.read.extend(event["value"] for event in events if event["name"] == "record_data")

        def stop() -> None:
            process.terminate()
            process.wait(TIMEOUT_SECONDS)

        words = "--group-id", GROUP, "--group-protocol", protocol, "--enable-autocommit", "--verbose"
        process = self.cluster.start(protocol, self.cluster.tool("VerifiableConsumer", TOPIC, *words), is_piped=True)
        threading.Thread(target=follow, daemon=True).start()
        return stop

    def await_stable(self, protocol: str, members: int) -> None:
        def is_stable() -> bool:
            with contextlib.suppress(KafkaException):
                group = self.admin.describe_consumer_groups([GROUP])[GROUP].result()
                shares = [len(member.assignment.topic_partitions) for member in group.members]
                found = group.type.name.lower(), group.state.name, shares
                return bool(found == (protocol, "STABLE", [PARTITIONS // members] * members))
            return False

        self.cluster.until(is_stable, f"a {protocol} group of {members}")
        expected = set(map(str, range(self.written)))
        self.cluster.until(lambda: expected.issubset(self.read.copy()), "the records")
        wrong = [it for it, count in collections.Counter(self.read.copy()).items() if count > 1 or not it.isdigit()]
        require(not wrong, f"errors, or records that were read twice: {wrong[:5]}")
        progress(f"a {protocol} group of {members} has read {len(expected)} records once")


def check_migration(group: Group) -> None:
    classic = {"heartbeat.interval.ms": 500}
    group.produce()
    first, second = group.librdkafka(classic), group.java("classic")
    group.await_stable("classic", 2)
    third = group.librdkafka({"group.protocol": "consumer"}, "^num.*")
    group.await_stable("consumer", 3)
    first()
    second()
    fourth = group.java("consumer")
    group.await_stable("consumer", 2)
    for stop in third, fourth:
        group.librdkafka(classic | {"partition.assignment.strategy": "cooperative-sticky"})
        group.await_stable("consumer", 3)
        stop()
    group.await_stable("classic", 2)


def check_share_consumer(cluster: Quorate) -> None:
    def has_failed() -> bool:
        try:
            consumer.poll(0.5)
        except KafkaException as error:
            progress(f"librdkafka's share consumer reports {error}")
            return True
        return False

    consumer = ShareConsumer({"bootstrap.servers": cluster.brokers, "group.id": "workers"})
    consumer.subscribe([TOPIC])
    cluster.until(has_failed, "the error of a share consumer")


def main() -> None:
    arguments = argument_parser(__doc__).parse_args()
    with Quorate(Options.of_check(arguments, heap="256m")).running() as cluster:
        cluster.create(TOPIC)
        words = f"--bootstrap-server {cluster.brokers} --alter --entity-type brokers --entity-default --add-config"
        run(cluster.java("org.apache.kafka.tools.ConfigCommand", *words.split(), QUICK_HEARTBEATS))
        check_migration(Group(cluster))
        check_share_consumer(cluster)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        raise SystemExit(f"groups: {failure}") from None
