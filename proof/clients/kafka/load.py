"""Load for the benchmarks of topics, made by Kafka's own tools, and the bytes that it makes members exchange."""

import contextlib
import functools
import json
import random
import re
import string
import threading
import time
from collections.abc import Callable, Iterator

from proof.clients.kafka.servers import Cluster, Quorate
from proof.clients.processes import TIMEOUT_SECONDS, Command, require, run

RECORD_BYTES = 1000
LARGE_BATCHES = "batch.size=1000000", "linger.ms=100"


@functools.cache
def payloads() -> list[str]:
    draw = random.Random(1)
    return ["".join(draw.choices(string.ascii_letters, k=RECORD_BYTES)) for _ in range(100)]


class Client:
    """A tool that runs in the background. A thread passes each line that it prints to `take`."""

    def __init__(self, cluster: Cluster, name: str, command: Command) -> None:
        self.cluster = cluster
        self.name = name
        self.errors: list[str] = []
        self.process = cluster.start(name, command, is_piped=True)
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def take(self, line: str) -> None:
        raise NotImplementedError

    def read(self) -> None:
        assert self.process.stdout
        with self.process.stdout as lines:
            for line in lines:
                # The last line of a tool that was stopped may be cut off.
                if line.endswith(b"\n"):
                    self.take(line.decode())

    def until(self, is_done: Callable[[], bool], what: str) -> None:
        self.cluster.until(lambda: is_done() or self.errors or not self.reader.is_alive(), what, 0.01)
        self.check()
        require(is_done(), f"{self.name} has ended before {what}")

    def check(self) -> None:
        """Fails if the application has seen an error. The tools print an exception and go on."""
        log = (self.cluster.work / f"{self.name}.log").read_text()
        errors = self.errors + [line for line in log.splitlines() if "Exception" in line]
        require(not errors, f"{self.name} has seen {len(errors)} errors: {errors[:3]}")

    def stop(self) -> None:
        self.check()
        require(self.process.poll() is None, f"{self.name} has ended by itself")
        self.process.terminate()
        self.reader.join(TIMEOUT_SECONDS)
        self.process.wait(TIMEOUT_SECONDS)
        self.check()


def producer_performance(cluster: Cluster, topic: str, records: int, rate: int, *settings: str) -> Command:
    """`rate` is in records per second, or -1 for no limit. The size of the records is still to be added."""
    words = ["--num-records", str(records), "--throughput", str(rate), "--reporting-interval", "250"]
    return cluster.tool("ProducerPerformance", topic, *words, "--command-property", "acks=all", *settings)


def fill(cluster: Cluster, topic: str, records: int, record_bytes: int, *settings: str) -> None:
    printed = run([*producer_performance(cluster, topic, records, -1, *settings), "--record-size", str(record_bytes)])
    sent = int(re.findall(r"(\d+) records sent", printed)[-1])
    require(sent == records, f"only {sent} of {records} records were acknowledged")


class Producer(Client):
    """ProducerPerformance until it is stopped. Prepared payloads leave more of the processors to the servers."""

    def __init__(self, cluster: Cluster, topic: str, *settings: str, rate: int = -1) -> None:
        self.acknowledged = 0
        # The greatest latency in each report. It includes the time in the producer's buffer.
        self.slowest_ms: list[float] = []
        file = cluster.work / "payloads"
        file.write_text("\n".join(payloads()))
        command = producer_performance(cluster, topic, 2**31 - 1, rate, *settings)
        super().__init__(cluster, f"producer-{topic}", [*command, "--payload-file", str(file)])

    def take(self, line: str) -> None:
        if report := re.match(r"(\d+) records sent.* (\d+)[.,]\d+ ms max latency", line):
            self.slowest_ms.append(float(report[2]))
            self.acknowledged += int(report[1])

    def run_for(self, seconds: float) -> int:
        """Returns `acknowledged` right after the first report that follows that time, when it is exact."""
        time.sleep(seconds)
        before = self.acknowledged
        self.until(lambda: self.acknowledged > before, "an acknowledgement")
        return self.acknowledged


# On SIGTERM, VerifiableProducer closes its producer while its main thread may still call `send`.
CLOSED_PRODUCER_MESSAGES = (
    "Producer closed while send in progress",
    "Cannot perform operation after producer has been closed",
)


class NumberProducer(Client):
    """VerifiableProducer, which writes 0, 1, 2 and so on, and tells where each acknowledged number is."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self.acknowledged: dict[int, tuple[int, int]] = {}
        file = cluster.work / "numbers.properties"
        # The tool turns retries off. These are the defaults of Java's producer.
        file.write_text(f"enable.idempotence=true\nretries={2**31 - 1}\n")
        command = cluster.tool("VerifiableProducer", topic, "--throughput", "500", "--command-config", str(file))
        super().__init__(cluster, "numbers", command)

    def take(self, line: str) -> None:
        event = json.loads(line)
        if event["name"] == "producer_send_success":
            self.acknowledged[int(event["value"])] = event["partition"], event["offset"]
        elif event["name"] == "producer_send_error" and event["message"] not in CLOSED_PRODUCER_MESSAGES:
            self.errors.append(line)


class Consumer(Client):
    """VerifiableConsumer, which reads in a group and commits after each poll."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self.consumed = 0
        super().__init__(cluster, "consumer", cluster.tool("VerifiableConsumer", topic, "--group-id", "readers"))

    def take(self, line: str) -> None:
        event = json.loads(line)
        if event["name"] == "records_consumed":
            self.consumed += event["count"]
        elif event["name"] == "offsets_committed" and not event["success"]:
            self.errors.append(line)


class PeerTraffic:
    """The bytes that members have received from each other, or that one of them has, as the kernel counts them.

    The members' own metrics leave out the tunnels, which carry the blocks. A connection's count ends with it, so
    the counts are sampled, and at most the last half second of a connection is missed.
    """

    def __init__(self, cluster: Quorate, receiver: int | None = None) -> None:
        ports = " or ".join(f"{end} = :{cluster.peer_port(at)}" for at in cluster.servers for end in ("sport", "dport"))
        self.command = ["ss", "-tinHO" if receiver is None else "-tinHOp", "state", "established", f"( {ports} )"]
        self.owner = "" if receiver is None else f"pid={cluster.servers[receiver].pid},"
        self.counts: dict[tuple[str, ...], int] = {}
        self.lock = threading.Lock()

    def received_bytes(self) -> int:
        with self.lock:
            for line in run(self.command).splitlines():
                if self.owner in line and (count := re.search(r"bytes_received:(\d+)", line)):
                    self.counts[tuple(line.split()[2:4])] = int(count[1])
            return sum(self.counts.values())

    @contextlib.contextmanager
    def sampling(self) -> Iterator[None]:
        done = threading.Event()

        def sample() -> None:
            while not done.wait(0.5):
                self.received_bytes()

        thread = threading.Thread(target=sample)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
