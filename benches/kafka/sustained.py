"""The long rounds of suite.py for topics: how the servers warm up, and how the disk space is bounded."""

import contextlib
import os
import statistics
from collections.abc import Iterator, Sequence

from benches.kafka.speed import rate_and_cost
from proof.clients.kafka.load import LARGE_BATCHES, RECORD_BYTES, Producer
from proof.clients.kafka.servers import Cluster, Kafka
from proof.clients.processes import SERVERS, progress

WINDOW_SECONDS = 10
MOST_WINDOWS = 60
# The rate can stay level for a minute while the JVMs compile, and then triple.
COMPARED_WINDOWS = 6
LEAST_RISE = 1.03


class BoundedKafka(Kafka):
    """Keeps about 5 GB of each topic in all. New brokers would free the disk too, but would have to warm up again."""

    properties = (
        f"log.segment.bytes={128 << 20}",
        f"log.retention.bytes={128 << 20}",
        "log.retention.check.interval.ms=2000",
        "log.segment.delete.delay.ms=1000",
    )


@contextlib.contextmanager
def producing(cluster: Cluster, topic: str, warmup_seconds: float) -> Iterator[Producer]:
    """The name of the topic selects the load: `unsynced`, `synced`, `batches` or `synced-batches`."""
    os.sync()
    cluster.create(topic, is_synced=topic.startswith("synced"))
    progress(f"{cluster.name}, {topic}: warming up")
    producer = Producer(cluster, topic, *(LARGE_BATCHES if topic.endswith("batches") else ()))
    producer.run_for(0)
    producer.run_for(warmup_seconds)
    yield producer
    producer.stop()


def is_rising(rates: Sequence[float]) -> bool:
    """Compares the latest windows with as many before them. With too few windows, the rate may still rise."""
    if len(rates) < 2 * COMPARED_WINDOWS:
        return True
    earlier = statistics.mean(rates[-2 * COMPARED_WINDOWS : -COMPARED_WINDOWS])
    return statistics.mean(rates[-COMPARED_WINDOWS:]) > LEAST_RISE * earlier


def warm_up(producer: Producer, window_seconds: float) -> bool:
    """Waits until the rate has stopped rising. Returns false if it has not after MOST_WINDOWS."""
    rates: list[float] = []
    for _ in range(MOST_WINDOWS):
        rates.append(rate_and_cost(producer, window_seconds)[0])
        progress(f"warming up: {rates[-1]:,.0f} records per second")
        # Two comparisons must agree, because rates are noisy.
        if not is_rising(rates) and not is_rising(rates[:-1]):
            return True
    return False


def one_round(producer: Producer, seconds: float) -> dict[str, float]:
    first_report = len(producer.slowest_ms)
    rate, cpu = rate_and_cost(producer, seconds)
    return {"rate": rate, "cpu": cpu, "slowest": max(producer.slowest_ms[first_report:])}


def stored_bytes(records: float) -> float:
    return SERVERS * RECORD_BYTES * records
