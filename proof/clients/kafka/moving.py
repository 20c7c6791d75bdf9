#!/usr/bin/env python3
"""Move a consumer group and its producers from three brokers of genuine Kafka, by the steps of docs/kafka/moving.md.

    proof/clients/kafka/moving.py JARS

The topics are a trimmed, a compacted and a transactional one. The follower uses TLS and SCRAM. It is killed on the
way, and so are a broker and a member. Keeps the logs of a failure. Listens on loopback only, and ends what it has
started.
"""

import collections
import itertools
import pathlib
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from confluent_kafka import Consumer, Producer, TopicPartition, admin

from proof.clients.kafka.servers import Cluster, Kafka, Options, Quorate, argument_parser
from proof.clients.processes import TIMEOUT_SECONDS, Command, Failure, require, run

PARTITIONS = 3
RETENTION_MS = str(90 * 24 * 3600 * 1000)
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}
TOPICS = {"trimmed": {"max.message.bytes": "4000000"}, "compacted": COMPACTED, "transactional": {}}
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"


class Source(Kafka):
    """Each broker has a second port, with TLS and SCRAM."""

    def java(self, main: str, *words: str) -> Command:
        return ["java", "-XX:TieredStopAtLevel=1", *super().java(main, *words)[1:]]

    def launch(self, at: int) -> None:
        key, certificate, store = (self.work / f"{name}.pem" for name in ["key", "certificate", "store"])
        if not store.exists():
            words = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kafka -addext subjectAltName=IP:127.0.0.1"
            run([*words.split(), "-keyout", str(key), "-out", str(certificate)])
            store.write_text(key.read_text() + certificate.read_text())
            (self.work / "client.properties").write_text(
                f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={certificate}\n"
                f'sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={SCRAM} \\\n username="mover" password="a=b c";\n'
            )
        ports = enumerate(["PLAINTEXT", "CONTROLLER", "SASL_SSL"], self.base + 3 * at)
        self.properties = [
            "listeners=" + ",".join(f"{name}://127.0.0.1:{port}" for port, name in ports),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
            f"ssl.keystore.type=PEM\nssl.keystore.location={store}\nconnections.max.reauth.ms=20000",
            f"sasl.enabled.mechanisms=SCRAM-SHA-512\nlistener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={SCRAM};",
            f"log.retention.ms={RETENTION_MS}\nlog.cleaner.backoff.ms=1000\nlog.cleaner.dedupe.buffer.size=4000000",
            "offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3",
        ]
        super().launch(at)


def dump(cluster: Cluster, topic: str, isolation: str = "read_committed") -> list[str]:
    words = ["-C", "-e", "-t", topic, "-X", f"isolation.level={isolation}", "-f", r"%k %p %o %T %S %h\n"]
    return sorted(run(cluster.kcat(*words)).splitlines())


class Application:
    """Producers and a consumer group. Each record has a key of its own."""

    def __init__(self, cluster: Cluster) -> None:
        self.numbers = itertools.count()
        self.written: set[str] = set()
        self.seen: collections.Counter[str] = collections.Counter()
        self.produce_to(cluster)

    def produce_to(self, cluster: Cluster) -> None:
        settings: dict[str, Any] = {"bootstrap.servers": cluster.brokers, "log_level": 0, "enable.idempotence": True}
        self.plain = Producer(settings | {"message.max.bytes": 4_000_000})
        transactions = {"transactional.id": "t", "compression.type": "zstd", "transaction.timeout.ms": 600_000}
        self.transactional = Producer(settings | transactions)
        self.transactional.init_transactions(TIMEOUT_SECONDS)

    def consume_from(self, cluster: Cluster, reset: str) -> None:
        settings: dict[str, Any] = {"bootstrap.servers": cluster.brokers, "log_level": 0, "group.id": "g"}
        # By itself, a closing librdkafka stores the offsets of prefetched markers, and so skips undelivered records.
        self.consumer = Consumer(settings | {"auto.offset.reset": reset, "enable.auto.offset.store": False})
        self.consumer.subscribe(list(TOPICS))

    def send(self, producer: Any, topic: str, count: int = 30, size: int = 100) -> set[str]:
        numbers = list(itertools.islice(self.numbers, count))
        for number in numbers:
            producer.produce(topic, bytes(size), str(number), partition=number % PARTITIONS, headers={"h": "v"})
        require(producer.flush(TIMEOUT_SECONDS) == 0, f"records for {topic} are not acknowledged")
        return set(map(str, numbers))

    def write(self) -> None:
        self.written |= self.send(self.plain, "trimmed") | self.send(self.plain, "compacted")
        self.transact(is_commit=False)
        self.transact(is_commit=True)

    def transact(self, is_commit: bool, meanwhile: Callable[[], None] = lambda: None) -> None:
        self.transactional.begin_transaction()
        keys = self.send(self.transactional, "transactional")
        meanwhile()
        if is_commit:
            self.transactional.commit_transaction(TIMEOUT_SECONDS)
            self.written |= keys
        else:
            self.transactional.abort_transaction(TIMEOUT_SECONDS)

    def has_consumed(self, left: int = 0) -> bool:
        message = self.consumer.poll(0.5)
        if message is not None and not message.error():
            self.consumer.store_offsets(message)
            if (key := (message.key() or b"").decode()).isdigit():
                self.seen[key] += 1
        return len(self.written - self.seen.keys()) <= left


def prepare(source: Source) -> Application:
    for topic, settings in TOPICS.items():
        source.create_topics([topic], PARTITIONS, settings)
    client = admin.AdminClient({"bootstrap.servers": source.brokers})
    scram = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_512, 4096)
    user = admin.UserScramCredentialUpsertion("mover", scram, b"a=b c")
    client.alter_user_scram_credentials([user])["mover"].result()
    application = Application(source)
    application.write()
    for trimmed in client.delete_records([TopicPartition("trimmed", 0, 4)]).values():
        trimmed.result()
    application.written -= {"0", "3", "6", "9"}
    application.written |= application.send(application.plain, "trimmed", count=1, size=3_000_000)

    def has_gaps() -> bool:
        for key in ["old", "older"] * 5:
            application.plain.produce("compacted", "value", key, partition=0)
        application.write()
        offsets = [int(it[2]) for it in map(str.split, dump(source, "compacted")) if it[1] == "0"]
        return len(offsets) <= max(offsets)

    source.until(has_gaps, "Kafka's compaction")
    return application


def check_move(source: Source, target: Quorate) -> Iterator[str]:
    application = prepare(source)
    follow = [str(target.options.program), "topic", "follow", f"--endpoints={target.endpoints(target.servers)}"]
    follow += [f"--from=127.0.0.1:{source.base + 2},127.0.0.1:{source.base + 5}"]
    follow += [f"--from-config={source.work}/client.properties", "--accept-open-target"]

    def work(left: int = 0) -> None:
        application.write()
        target.until(lambda: application.has_consumed(left), "the consumer", pause_seconds=0)

    def move_group() -> None:
        application.consumer.close()
        run([*follow, "--once"])
        require(dump(source, "transactional") == dump(target, "transactional"), "an open transaction is visible")
        application.consume_from(target, reset="error")

    application.consume_from(source, reset="earliest")
    follower = target.start("follower", follow)
    work()
    target.until(lambda: all(target.partitions("transactional", "end_offset")), "the first records")
    application.write()
    follower.kill()
    work()
    follower = target.start("follower", follow)
    work(left=50)
    at_source = len(application.seen)
    application.transact(is_commit=False, meanwhile=move_group)
    work()
    yield f"the group has moved after {at_source} records, during a transaction and after a kill of the follower"

    source.kill(0)
    target.kill(0)
    work()
    produce = ["kcat", "-b", target.brokers, "-P", "-t", "trimmed"]
    refused = subprocess.run(produce, input=b"early", capture_output=True, check=False)
    require(b"Policy violation" in refused.stderr, f"a producer is not refused: {refused}")
    run([*follow, "--switch", "--moved=g", "--quiet-seconds=2"])
    require(follower.poll() is None, "the follower has ended")
    for topic, isolation in itertools.product(TOPICS, ["read_committed", "read_uncommitted"]):
        # Kafka may have compacted more of the repeated keys since.
        there, here = ([it for it in dump(side, topic, isolation) if it[0].isdigit()] for side in [source, target])
        require(there == here, f"{topic} differs under {isolation}")
    require(target.ask("topic", "show", "trimmed")["settings"]["retention.ms"] == RETENTION_MS, "another retention")
    yield "the copies equal their sources after a kill of a broker and of a member"

    application.produce_to(target)
    work()
    application.consumer.close()
    extra = application.seen - collections.Counter(application.written)
    require(not extra, f"repeated or aborted records were consumed: {extra}")
    for listed in target.ask("topic", "list")["topics"]:
        require(listed["records"] == len(dump(target, listed["name"], "read_uncommitted")), f"a wrong count: {listed}")
    yield f"the producers have moved, and the group has seen each of {len(application.written)} records once"


def main() -> None:
    arguments = argument_parser(__doc__).parse_args()
    options = Options.of_check(arguments, heap="384m")
    try:
        with Source(options).running() as source, Quorate(options).running() as target:
            for line in check_move(source, target):
                print(f"moving: {line}", flush=True)
    except Failure as failure:
        raise SystemExit(f"moving: {failure}") from None


if __name__ == "__main__":
    main()
