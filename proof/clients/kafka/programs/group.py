"""librdkafka's consumers for consumers.py, which describes the arguments and the output."""

import os
import sys
import threading
from typing import Any

from confluent_kafka import Consumer, TopicPartition

CONSUMERS = 2


def settings() -> dict[str, Any]:
    return {
        "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-256",
        "sasl.username": os.environ["KAFKA_SASL_USERNAME"],
        "sasl.password": os.environ["KAFKA_SASL_PASSWORD"],
        "ssl.ca.location": os.environ["KAFKA_SSL_CA_LOCATION"],
        "ssl.certificate.location": os.environ["ETCDCTL_CERT"],
        "ssl.key.location": os.environ["ETCDCTL_KEY"],
    }


def consume(number: int, topic: str, group: str) -> None:
    def report(text: object) -> None:
        os.write(sys.stdout.fileno(), f"{number} {text}\n".encode())

    def on_assign(_: Consumer, partitions: list[TopicPartition]) -> None:
        for assigned in partitions:
            report(assigned.partition)

    consumer = Consumer(settings() | {"group.id": group, "group.protocol": "consumer", "auto.offset.reset": "earliest"})
    consumer.subscribe([topic], on_assign=on_assign)
    while True:
        message = consumer.poll()
        if message.error():
            print(f"librdkafka: {message.error()}", file=sys.stderr)
        else:
            report(f"{message.partition()} {message.offset()} {message.value().decode()}")


if __name__ == "__main__":
    for at in range(CONSUMERS):
        threading.Thread(target=consume, args=[at, *sys.argv[1:]]).start()
