"""Python's clients for clients.py, which describes the arguments after the client's name."""

import asyncio
import os
import select
import sys
import time
from collections.abc import Callable, Iterator

import aiokafka
import confluent_kafka
import kafka

POLL_MS = 500


def records() -> Iterator[list[bytes]]:
    return (line.rstrip(b"\n").split(b"\t") for line in sys.stdin.buffer)


def is_input_open() -> bool:
    return not select.select([sys.stdin], [], [], 0)[0]


def show(name: str, key: bytes | None, value: bytes | None) -> None:
    os.write(sys.stdout.fileno(), b"\t".join([name.encode(), key or b"", value or b""]) + b"\n")


def check(error: object, _record: object = None) -> None:
    if error:
        raise SystemExit(error)


def produce_confluent(brokers: str, topic: str, codec: str) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": brokers, "compression.type": codec})
    for key, value in records():
        producer.produce(topic, value, key, on_delivery=check)
        producer.poll(0)
    producer.flush()


def consume_confluent(brokers: str, topic: str, name: str) -> None:
    settings = {"bootstrap.servers": brokers, "group.id": topic, "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer(settings)
    consumer.subscribe([topic])
    while is_input_open():
        if (record := consumer.poll(POLL_MS / 1000)) is not None:
            check(record.error())
            show(name, record.key(), record.value())
    consumer.close()


def produce_kafka_python(brokers: str, topic: str, codec: str) -> None:
    producer = kafka.KafkaProducer(bootstrap_servers=brokers, compression_type=None if codec == "none" else codec)
    for sent in [producer.send(topic, value, key) for key, value in records()]:
        sent.get()
    producer.close()


def consume_kafka_python(brokers: str, topic: str, name: str) -> None:
    consumer = kafka.KafkaConsumer(topic, bootstrap_servers=brokers, group_id=topic, auto_offset_reset="earliest")
    while is_input_open():
        for batch in consumer.poll(POLL_MS).values():
            for record in batch:
                show(name, record.key, record.value)
    consumer.close()


async def produce_aiokafka(brokers: str, topic: str, codec: str) -> None:
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    producer = aiokafka.AIOKafkaProducer(bootstrap_servers=brokers, compression_type=None if codec == "none" else codec)
    async with producer:
        pairs = (line.rstrip(b"\n").split(b"\t") async for line in lines)
        for sent in [await producer.send(topic, value, key) async for key, value in pairs]:
            await sent


async def consume_aiokafka(brokers: str, topic: str, name: str) -> None:
    consumer = aiokafka.AIOKafkaConsumer(topic, bootstrap_servers=brokers, group_id=topic, auto_offset_reset="earliest")
    async with consumer:
        while is_input_open():
            for batch in (await consumer.getmany(timeout_ms=POLL_MS)).values():
                for record in batch:
                    show(name, record.key, record.value)


def encode(codec_id: str) -> None:
    """Prints the input as one batch, in hexadecimal."""
    builder = kafka.record.MemoryRecordsBuilder(magic=2, compression_type=int(codec_id), batch_size=1 << 20)
    for key, value in records():
        builder.append(int(time.time() * 1000), key, value)
    builder.close()
    print(builder.buffer().hex())


PROGRAMS: dict[str, dict[str, Callable[..., object]]] = {
    "confluent-kafka": {"produce": produce_confluent, "consume": consume_confluent},
    "kafka-python": {"produce": produce_kafka_python, "consume": consume_kafka_python, "encode": encode},
    "aiokafka": {"produce": produce_aiokafka, "consume": consume_aiokafka},
}

if __name__ == "__main__":
    result = PROGRAMS[sys.argv[1]][sys.argv[2]](*sys.argv[3:])
    if asyncio.iscoroutine(result):
        asyncio.run(result)
