#!/usr/bin/env python3
"""Check seven of Kafka's clients with their default settings, in a cluster of three members.

    proof/clients/kafka/clients.py JARS [--records N] [--only CHECK...]

JARS is a folder with `kafka-clients` and its dependencies. docs/develop/tests.md says what else to install, and what
is checked. Stops at the first check that fails, and keeps its logs. Listens on loopback only.

The programs in proof/clients/kafka/programs run until their input ends, and all take the same arguments:

produce BROKERS TOPIC CODEC   Sends each line of its input: a key, a tab and a value. `none` leaves the default.
consume BROKERS TOPIC NAME    Joins the group TOPIC, and prints NAME, key and value of each record in one write.
"""

import itertools
import pathlib
import random
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.kafka.acceptance import Cluster, by_key
from proof.clients.kafka.servers import Options, argument_parser
from proof.clients.processes import ROOT, TIMEOUT_SECONDS, Command, Failure, Server, require, run

PROGRAMS = pathlib.Path(__file__).resolve().with_name("programs")
CLIENTS = "java", "franz-go", "sarama", "confluent-kafka", "kafka-python", "aiokafka", "kafkajs"
CODECS = {"gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}
RECORDS = 100_000
KEYS = 100
STEP_SECONDS = 120

# Positions in a batch. The broker sets the offset and the leader epoch, which stand before the magic byte.
LENGTH = slice(8, 12)
MAGIC = 16
CODEC = 22


def build(cluster: Cluster, client: str) -> Command:
    if client == "java":
        path = f"{cluster.options.jars}/*:{cluster.work}"
        run(["javac", "-proc:none", "-cp", path, "-d", str(cluster.work), str(PROGRAMS / "Client.java")])
        # The last class path counts.
        return cluster.java("-cp", path, "Client")
    if client in ("franz-go", "sarama"):
        run(["go", "build", "-C", str(PROGRAMS), "-buildvcs=false", "-o", str(cluster.work / "client")])
        return [str(cluster.work / "client"), client]
    if client == "kafkajs":
        return ["env", f"NODE_PATH={ROOT}/web/node_modules", "node", str(PROGRAMS / "client.cjs")]
    return [sys.executable, str(PROGRAMS / "client.py"), client]


class Clients:
    """The clients of a topic append to one file, which therefore has the order of deliveries across rebalances."""

    def __init__(self, cluster: Cluster, program: Command, topic: str) -> None:
        self.cluster = cluster
        self.program = program
        self.topic = topic
        self.output = cluster.work / f"{topic}.out"
        self.running: list[Server] = []
        self.deliveries: list[list[str]] = []
        self.read_bytes = 0

    def start(self, role: str, argument: str) -> Server:
        command = [*self.program, role, self.cluster.brokers, self.topic, argument]
        with self.output.open("ab") as output, self.output.with_suffix(".log").open("ab") as log:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=log)
        self.cluster.stack.callback(process.wait)
        self.cluster.stack.callback(process.kill)
        self.running.append(process)
        return process

    def stop(self, *processes: Server) -> None:
        for process in processes:
            assert process.stdin
            process.stdin.close()
            self.running.remove(process)
        require(all(it.wait(STEP_SECONDS) == 0 for it in processes), "a client has failed")

    def read(self, consumer: str = "") -> list[str]:
        """Returns the records that one consumer, or any, has printed so far."""
        with self.output.open("rb") as output:
            output.seek(self.read_bytes)
            for line in itertools.takewhile(lambda it: it.endswith(b"\n"), output):
                self.deliveries.append(line.decode().split("\t", 1))
                self.read_bytes += len(line)
        return [record for name, record in self.deliveries if consumer in ("", name)]

    def until(self, is_done: Callable[[], object], what: str, meanwhile: Callable[[], None] = lambda: None) -> None:
        deadline = time.monotonic() + STEP_SECONDS
        while not is_done():
            require(all(it.poll() is None for it in self.running), "a client has ended")
            require(time.monotonic() < deadline, f"timed out waiting for {what}")
            meanwhile()
            time.sleep(1)


def fault(written: list[str], read: Iterable[str]) -> str:
    """Returns what is wrong, or nothing. A rebalance may repeat records, so only first deliveries count."""
    first = dict.fromkeys(read)
    if first.keys() - set(written):
        return "a record was never written"
    if len(first) < len(written):
        return "a record is missing"
    return "" if by_key("".join(first)) == by_key("".join(written)) else "a key is out of order"


def check_planted_faults() -> None:
    first, second, other = written = ["a\t1\n", "a\t2\n", "b\t3\n"]
    cases = {
        "": [other, first, second, first],
        "a record is missing": [first, first, other],
        "a record was never written": [first, second, "b\t4\n"],
        "a key is out of order": [second, first, second, other],
    }
    for expected, read in cases.items():
        require(fault(written, read) == expected, f"the checker misjudges {read}")


def check_group(cluster: Cluster, client: str, program: Command, records: int) -> str:
    cluster.create(client)
    clients = Clients(cluster, program, client)
    written = [f"{number % KEYS}\t{number:06}{'.' * 1018}\n" for number in range(records)]
    unsent = iter(written)
    producer = clients.start("produce", "none")

    def send(count: int = KEYS) -> None:
        assert producer.stdin
        producer.stdin.write("".join(itertools.islice(unsent, count)).encode())
        producer.stdin.flush()

    consumers = {name: clients.start("consume", name) for name in "abc"}
    clients.until(lambda: all(map(clients.read, consumers)), "records at all three consumers", send)
    send(records // 4)
    clients.stop(consumers["a"])
    send(records // 4)
    clients.until(lambda: set(written[: records // 2]) <= set(clients.read()), "the other two to take over", send)
    clients.start("consume", "d")
    send(records // 8)
    clients.until(lambda: clients.read("d"), "records at the new consumer", send)
    send(records)
    clients.stop(producer)
    clients.until(lambda: set(written[-KEYS:]) <= set(clients.read()), "the last record of each key")
    clients.stop(*clients.running)

    read = clients.read()
    found = fault(written, read)
    require(not found, found)
    require(set(written[:KEYS]).isdisjoint(clients.read("d")), "the new consumer has not begun at committed offsets")
    require(cluster.read(client) == by_key("".join(written)), "the topic does not have each record once")
    return f"{records:,} records are read, each key in order; {len(read) - records:,} come again after a rebalance"


def call(cluster: Cluster, key: int, version: int, before: bytes, topic: str, after: bytes) -> bytes:
    """Sends a request about partition 0 of a topic. Returns what follows the partition's error code."""
    partition = struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">ii", 1, 0)
    request = struct.pack(">hhih", key, version, 0, 0) + before + partition + after
    with socket.create_connection(("127.0.0.1", cluster.base), TIMEOUT_SECONDS) as link, link.makefile("rb") as answers:
        link.sendall(struct.pack(">i", len(request)) + request)
        answer = answers.read(int.from_bytes(answers.read(4), "big")).partition(partition)[2]
    require(answer[:2] == bytes(2), f"call {key} for {topic} fails with code 0x{answer[:2].hex()}")
    return answer[2:]


def fetch_batches(cluster: Cluster, topic: str) -> list[bytes]:
    """Sends one Fetch of version 10, the first with zstd. No client shows a batch as it arrives."""
    limit = 1 << 23
    before = struct.pack(">iiiibii", -1, 5000, 1, limit, 0, 0, -1)
    answer = call(cluster, 1, 10, before, topic, struct.pack(">iqqii", -1, 0, -1, limit, 0))
    # Three offsets, no aborted transactions, and the size of the batches.
    rest = answer[struct.calcsize(">qqqii") :]
    batches = []
    while rest:
        size = LENGTH.stop + int.from_bytes(rest[LENGTH], "big")
        batches.append(rest[:size])
        rest = rest[size:]
    return batches


def compressible(key: str) -> list[str]:
    draw = random.Random(key)
    return [f"{key}\t{draw.randbytes(64).hex() * 8}\n" for _ in range(200)]


def check_codecs(cluster: Cluster, client: str, program: Command) -> str:
    # kafkajs has the others only as packages of third parties.
    codecs = ["gzip"] if client == "kafkajs" else list(CODECS)
    topic = f"{client}-compressed"
    cluster.create(topic, partitions=1)
    written = []
    for codec in codecs:
        written += compressible(codec)
        run([*program, "produce", cluster.brokers, topic, codec], "".join(compressible(codec)))
    # A client may silently turn a compression off if it thinks that the broker lacks it.
    stored = {batch[CODEC] & 7 for batch in fetch_batches(cluster, topic)}
    require(stored >= {CODECS[codec] for codec in codecs}, f"the batches have only the codecs {stored}")
    clients = Clients(cluster, program, topic)
    consumer = clients.start("consume", "a")
    clients.until(lambda: len(clients.read()) >= len(written), "the compressed records")
    clients.stop(consumer)
    require(clients.read() == written, "a compressed record has changed")
    return f"writes and reads {', '.join(codecs)}"


def check_batches(cluster: Cluster) -> str:
    cluster.create("batches", partitions=1)
    sent = []
    for codec, number in CODECS.items():
        printed = run([*build(cluster, "kafka-python"), "encode", str(number)], "".join(compressible(codec)))
        batch = bytes.fromhex(printed)
        require(batch[CODEC] == number, f"the batch is not compressed with {codec}")
        # Produce of version 7, without a transaction, with acks=all.
        call(cluster, 0, 7, struct.pack(">hhi", -1, -1, 30_000), "batches", struct.pack(">i", len(batch)) + batch)
        sent.append(batch[MAGIC:])
    require([batch[MAGIC:] for batch in fetch_batches(cluster, "batches")] == sent, "a batch has changed")
    return f"{', '.join(CODECS)} come back to the byte"


def main() -> None:
    checks = ["batches", *CLIENTS]
    parser = argument_parser(__doc__)
    parser.add_argument("--only", nargs="+", choices=checks, default=checks)
    parser.add_argument("--records", type=int, default=RECORDS, help="fewer than 30,000 may not outlast the rebalances")
    arguments = parser.parse_args()
    options = Options.of_check(arguments, heap="256m")
    check_planted_faults()
    for name in arguments.only:
        try:
            with Cluster(options).running() as cluster:
                if name == "batches":
                    print(f"{name}: {check_batches(cluster)}", flush=True)
                    continue
                program = build(cluster, name)
                print(f"{name}: {check_codecs(cluster, name, program)}", flush=True)
                print(f"{name}: {check_group(cluster, name, program, arguments.records)}", flush=True)
        except Failure as failure:
            raise SystemExit(f"{name}: {failure}") from None


if __name__ == "__main__":
    main()
