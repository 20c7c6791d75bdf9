#!/usr/bin/env python3
"""Check transactions and compaction with Kafka's own programs, in a cluster of three members.

    cargo build --release && proof/clients/kafka/acceptance.py JARS [--seconds 600] [--only CHECK]

copier      TransactionalMessageCopier copies a topic and aborts at random, while a leader is killed every 10 s.
streams     Kafka Streams counts the words of an idempotent producer exactly once, with the same kills.
compaction  A million records over 1,000 keys shrink to less than 10 MB. kcat and Java read what is left of batches
            in all four compressions. LogCompactionTester passes.

JARS is a folder with `kafka-tools` and `kafka-streams` of Kafka 4.4 and their dependencies. Needs a JDK and kcat.
Stops at the first check that fails, and keeps its logs. Listens on loopback only, and ends what it has started.
"""

import collections
import concurrent.futures
import itertools
import json
import pathlib
import random
import re
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.kafka.servers import Options, Quorate, argument_parser
from proof.clients.processes import TIMEOUT_SECONDS, Command, Failure, require, run

PARTITIONS = 4
KILL_INTERVAL_SECONDS = 10
MAX_PAUSE_SECONDS = 3
POLL_SECONDS = 2

# A compaction begins within 15 s of being due.
COMPACTION_SECONDS = 25


class Cluster(Quorate):
    def java(self, main: str, *words: str) -> Command:
        java, *rest = super().java(main, *words)
        return [java, "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={self.work}", *rest]

    def kcat(self, *words: str) -> Command:
        """Without `-E`, kcat ends when it has lost all its connections."""
        return super().kcat("-E", *words)

    def run_tool(self, name: str, *words: str) -> str:
        return run(self.java(f"org.apache.kafka.tools.{name}", "--bootstrap-server", self.brokers, *words))

    def write(self, topic: str, records: Iterable[tuple[object, object]], *words: str) -> None:
        command = self.kcat("-P", "-t", topic, "-K", "\t", "-X", "enable.idempotence=true", *words)
        run(command, "".join(f"{key}\t{value}\n" for key, value in records))

    def read(self, topic: str, isolation: str = "read_committed") -> dict[str, list[str]]:
        return by_key(run(self.kcat("-C", "-e", "-t", topic, "-K", "\t", "-X", f"isolation.level={isolation}")))

    def kill_leaders(self, topic: str, seconds: int) -> int:
        """Kills the leaders of the topic's partitions in turn, each for half an interval. Returns how many."""
        kills = max(1, seconds // KILL_INTERVAL_SECONDS)
        for count in range(kills):
            metadata = json.loads(run(self.kcat("-L", "-J", "-t", topic)))
            leader = metadata["topics"][0]["partitions"][count % PARTITIONS]["leader"]
            address = next(it["name"] for it in metadata["brokers"] if it["id"] == leader)
            at = self.brokers.split(",").index(address)
            self.kill(at)
            time.sleep(KILL_INTERVAL_SECONDS / 2)
            self.launch(at)
            time.sleep(KILL_INTERVAL_SECONDS / 2)
        return kills


def by_key(printed: str) -> dict[str, list[str]]:
    values = collections.defaultdict(list)
    for line in printed.splitlines():
        key, value = line.split("\t")
        values[key].append(value)
    return dict(values)


def total(values: dict[str, list[str]]) -> int:
    return sum(map(len, values.values()))


def check_copier(cluster: Cluster, seconds: int) -> Iterator[str]:
    cluster.create_topics(["source", "copy"], PARTITIONS, {})
    # That is more than transactions of five records can copy in the time.
    records = 3000 * seconds
    cluster.write("source", ((number % 100, number) for number in range(records)))
    command = cluster.java(
        "org.apache.kafka.tools.TransactionalMessageCopier", "--broker-list", cluster.brokers, "--input-topic",
        "source", "--input-partition", "-1", "--output-topic", "copy", "--transactional-id", "copier",
        "--consumer-group", "copier", "--group-mode", "--use-group-metadata", "--enable-random-aborts",
    )
    copier = cluster.start("copier", [*command, "--transaction-size", "5"])
    cluster.until(lambda: cluster.read("copy"), "the first transaction", POLL_SECONDS)
    kills = cluster.kill_leaders("copy", seconds)
    require(copier.poll() is None, "the copier has ended")
    copier.kill()
    ended_ms = int(time.time() * 1000)
    # Each transaction gives its records the time at which it began, even if it is aborted.
    reader = cluster.kcat("-C", "-e", "-t", "copy", "-f", "%T\n", "-X", "isolation.level=read_uncommitted")
    times_ms = sorted([*map(int, run(reader).split()), ended_ms])
    pause = max(later - earlier for earlier, later in itertools.pairwise(times_ms)) / 1000
    # Its successor aborts what it has left open, and copies the rest.
    run([*command, "--transaction-size", "5000"])
    require(cluster.read("copy") == cluster.read("source"), "the copy differs from its source")
    aborted = total(cluster.read("copy", "read_uncommitted")) - records
    require(aborted, "no transaction was aborted")
    rebalances = (cluster.work / "copier.log").read_text().count("RebalanceComplete") - 1
    yield (
        f"{records:,} records are copied once and in order, and {aborted:,} aborted ones are not read. {kills} kills, "
        f"{rebalances} rebalances, longest pause {pause:.1f} s"
    )
    require(rebalances == 0, "the consumer group has rebalanced")
    require(pause <= MAX_PAUSE_SECONDS, f"a pause was longer than {MAX_PAUSE_SECONDS} s")


def check_streams(cluster: Cluster, seconds: int) -> Iterator[str]:
    cluster.create_topics(["lines", "counts"], PARTITIONS, {})
    program = pathlib.Path(__file__).with_name("programs") / "WordCount.java"
    cluster.start("streams", cluster.java(str(program), cluster.brokers, str(cluster.work / "state")))
    cluster.write("lines", [("", "first")])
    cluster.until(lambda: cluster.read("counts"), "the first count", POLL_SECONDS)
    command = cluster.kcat("-P", "-t", "lines", "-X", "enable.idempotence=true")
    producer = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
    cluster.stack.callback(producer.kill)
    assert producer.stdin
    draw = random.Random(1)
    written = collections.Counter(["first"])
    with concurrent.futures.ThreadPoolExecutor() as pool:
        kills = pool.submit(cluster.kill_leaders, "counts", seconds)
        while not kills.done():
            words = [f"word{draw.randrange(200)}" for _ in range(10)]
            written.update(words)
            producer.stdin.write(" ".join(words).encode() + b"\n")
            producer.stdin.flush()
            time.sleep(0.02)
    producer.stdin.close()
    require(producer.wait(TIMEOUT_SECONDS) == 0, "the producer has failed")
    cluster.until(lambda: total(cluster.read("counts")) >= written.total(), "the last count", POLL_SECONDS)
    expected = {word: [str(number + 1) for number in range(count)] for word, count in written.items()}
    require(cluster.read("counts") == expected, "a word is not counted exactly once")
    yield f"{written.total():,} words are counted exactly once, with {kills.result()} kills"


def check_compaction(cluster: Cluster, _seconds: int) -> Iterator[str]:
    def size_mb() -> float:
        printed = cluster.run_tool("LogDirsCommand", "--describe", "--topic-list", "table")
        sizes = dict(re.findall(r'"partition":"(table-\d+)","size":(\d+)', printed))
        require(len(sizes) == PARTITIONS, f"a partition has no size: {printed}")
        return sum(map(int, sizes.values())) / 1e6

    def newest(values: dict[str, list[str]]) -> dict[str, str]:
        return {key: of_key[-1] for key, of_key in values.items()}

    cluster.create_topics(["table", "packed"], PARTITIONS, {"cleanup.policy": "compact"})
    cluster.write("table", ((number % 1000, f"{number:0100}") for number in range(1_000_000)))
    cluster.until(lambda: size_mb() < 10, "the compaction", POLL_SECONDS)
    expected = {str(number % 1000): f"{number:0100}" for number in range(999_000, 1_000_000)}
    require(newest(cluster.read("table")) == expected, "the newest record of a key is lost")
    yield f"a million records of 100 bytes over 1,000 keys take {size_mb():.1f} MB"

    draw = random.Random(1)
    expected = {}
    codecs = "gzip", "snappy", "lz4", "zstd"
    for partition, codec in enumerate(codecs):
        # The first batches stay whole. The others lose some of their records.
        keys = [*range(-1000, 0), *(draw.randrange(3000) for _ in range(9000))]
        records = [(f"{codec}.{key}", draw.randbytes(300).hex()) for key in keys]
        cluster.write("packed", records, "-p", str(partition), "-z", codec, "-X", "batch.num.messages=100")
        expected.update(records)

    def is_compacted() -> bool:
        left = collections.Counter(key.split(".")[0] for key, values in cluster.read("packed").items() for _ in values)
        return max(left.values()) < 9000

    cluster.until(is_compacted, "the compaction of compressed batches", POLL_SECONDS)
    words = ["--from-beginning", "--timeout-ms", "15000", "--formatter-property", "print.key=true"]
    by_java = by_key(cluster.run_tool("consumer.ConsoleConsumer", "--topic", "packed", *words))
    require(newest(cluster.read("packed")) == newest(by_java) == expected, "a compressed record is lost")
    yield f"kcat and Java read the compacted batches of {', '.join(codecs)}"

    words = ["--messages", "300000", "--percent-deletes", "10", "--sleep"]
    printed = cluster.run_tool("LogCompactionTester", *words, str(COMPACTION_SECONDS))
    produced, consumed = map(int, re.findall(r"(\d+) rows of data", printed))
    require("Data verification is completed" in printed and consumed < produced, printed)
    yield f"LogCompactionTester passes, with {consumed:,} of {produced:,} records left"


CHECKS = {"copier": check_copier, "streams": check_streams, "compaction": check_compaction}


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--seconds", type=int, default=600, help="for how long a check kills leaders")
    parser.add_argument("--only", choices=CHECKS)
    arguments = parser.parse_args()
    options = Options.of_check(arguments, heap="256m")
    for name in [arguments.only] if arguments.only else CHECKS:
        try:
            with Cluster(options).running() as cluster:
                for line in CHECKS[name](cluster, arguments.seconds):
                    print(f"{name}: {line}", flush=True)
        except Failure as failure:
            raise SystemExit(f"{name}: {failure}") from None


if __name__ == "__main__":
    main()
