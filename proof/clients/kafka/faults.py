#!/usr/bin/env python3
"""Kill and change members under the load of Kafka's tools. Each check reads all records back, and fails on a loss.

    proof/clients/kafka/faults.py JARS [--scale 0.1] [--only CHECK...]

Needs Java, kcat and ss, and at full scale 60 GB. Prints the figures of each check, but does not judge them.
"""

import collections
import functools
import pathlib
import random
import shutil
import socket
import sys
import time
from collections.abc import Iterable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.kafka.load import (
    LARGE_BATCHES,
    RECORD_BYTES,
    Consumer,
    NumberProducer,
    PeerTraffic,
    Producer,
    payloads,
)
from proof.clients.kafka.servers import PARTITIONS, Figure, Options, Quorate, argument_parser
from proof.clients.processes import SERVERS, TIMEOUT_SECONDS, Failure, progress, require

TOPIC = "checked"

# In records per second, which makes 10 MB.
RATE = 10_000


def verify(lines: Iterable[bytes], numbers: dict[int, tuple[int, int]], bulk: int) -> int:
    """Compares lines of partition, offset and value with what was acknowledged. Returns how many there are."""
    known = {payload.encode() for payload in payloads()}
    ends: collections.Counter[int] = collections.Counter()
    newest: dict[int, int] = {}
    found: dict[int, tuple[int, int]] = {}
    for line in lines:
        *position, value = line.rstrip(b"\n").split(b" ", 2)
        partition, offset = map(int, position)
        require(offset == ends[partition], f"partition {partition} has offset {offset} instead of {ends[partition]}")
        ends[partition] += 1
        if value not in known:
            require(value.isdigit(), f"nobody has written the record at offset {offset} of partition {partition}")
            number = int(value)
            require(number not in found, f"the number {number} is stored twice")
            require(number > newest.get(partition, -1), f"the number {number} is out of order")
            found[number] = partition, offset
            newest[partition] = number
    lost = [number for number, position in numbers.items() if found.get(number) != position]
    require(not lost, f"{len(lost)} acknowledged numbers are lost or have moved: {lost[:10]}")
    require(ends.total() - len(found) >= bulk, f"{ends.total() - len(found)} of {bulk} large records are left")
    return ends.total()


class Writers:
    """Two producers of one topic: numbers, each of which is checked, among large records, which cause offloads."""

    def __init__(self, cluster: Quorate, *settings: str, rate: int) -> None:
        self.cluster = cluster
        cluster.create(TOPIC)
        self.numbers = NumberProducer(cluster, TOPIC)
        self.bulk = Producer(cluster, TOPIC, *settings, rate=rate)
        self.run_for(0)

    def run_for(self, seconds: float) -> None:
        """Goes on until both producers have had an acknowledgement after that time."""
        self.bulk.run_for(seconds)
        before = len(self.numbers.acknowledged)
        self.numbers.until(lambda: len(self.numbers.acknowledged) > before, "an acknowledged number")

    def stop(self) -> None:
        self.bulk.stop()
        self.numbers.stop()

    def read_back(self) -> int:
        progress("reading all records back")
        # With -E, kcat goes on if a broker is down. `timeout` ends it if a fetch fails for good.
        words = "-C", "-e", "-E", "-t", TOPIC, "-X", "check.crcs=true", "-f", r"%p %o %s\n"
        kcat = self.cluster.start("kcat", ["timeout", str(TIMEOUT_SECONDS), *self.cluster.kcat(*words)], is_piped=True)
        self.cluster.stack.callback(kcat.wait)
        self.cluster.stack.callback(kcat.terminate)
        assert kcat.stdout
        records = verify(kcat.stdout, self.numbers.acknowledged, self.bulk.acknowledged)
        require(kcat.wait() == 0, "kcat could not read to the end")
        return records


def await_health(cluster: Quorate) -> None:
    """Waits until every replica is current, and every member has counted its blocks and lacks none."""

    def is_healthy() -> bool:
        states = collections.Counter(group["state"] for group in cluster.ask("status", "--groups")["groups"])
        require(set(states) == {"healthy"}, f"the groups are {dict(states)}")
        files = cluster.ask("files", "status")
        require(not files["moving"], f"{files['moving']} volumes are moving")
        missing = sum(it["missing"] for it in files["members"])
        require(not missing, f"{missing} blocks are missing")
        return all(it["counted"] for it in files["members"])

    cluster.until(is_healthy, "all replicas and blocks")


def check_copies(writers: Writers, without: int) -> Iterator[Figure]:
    """Verifies all blocks. Then reads all records without a member that was never away."""
    cluster = writers.cluster
    progress("verifying all blocks")
    scrub = cluster.ask("files", "scrub")
    require(not (scrub["damaged"] or scrub["missing"] or scrub["absent"]), f"the scrub reports {scrub}")
    lost = cluster.ask("files", "lost")
    require(not any(lost.values()), f"data is lost: {lost}")
    yield Figure(f"blocks that a scrub of {scrub['verified']:,} still had to fetch", scrub["fetched"], at_most=0)
    cluster.kill(without)
    yield Figure("records that are read back, with none lost or repeated", writers.read_back())


def crashes(options: Options) -> Iterator[Figure]:
    """All members are killed at once under load, 50 times."""
    kills = options.scaled(50)
    draw = random.Random(1)
    with Quorate(options).running() as cluster:
        writers = Writers(cluster, rate=options.essential(RATE))
        for kill in range(kills):
            time.sleep(draw.uniform(0, 6))
            cluster.kill(*range(SERVERS))
            progress(f"kill {kill + 1} of {kills}, after {writers.bulk.acknowledged:,} records")
            for at in range(SERVERS):
                cluster.launch(at)
            await_health(cluster)
            writers.run_for(0)
        writers.stop()
        yield Figure(f"records that are read back after {kills} kills, with none lost or repeated", writers.read_back())


def restart(options: Options) -> Iterator[Figure]:
    """A member is killed with 10 GB retained, and started again."""
    records = options.scaled(10_000_000)
    with Quorate(options).running() as cluster:
        writers = Writers(cluster, *LARGE_BATCHES, rate=-1)
        for tenth in range(1, 11):
            while writers.bulk.acknowledged < records * tenth // 10:
                writers.bulk.run_for(0)
            progress(f"{writers.bulk.acknowledged:,} of {records:,} records are written")
        writers.stop()
        gigabytes = sum(cluster.partitions(TOPIC, "bytes")) / 1e9
        expected = sum(end > 0 for end in cluster.partitions(TOPIC, "end_offset"))

        def is_serving() -> bool:
            # The command would wait for longer before it connects again.
            socket.create_connection(("127.0.0.1", cluster.client_port(0))).close()
            return len(cluster.command("topic", "read", TOPIC, "--last", "1", through=[0]).splitlines()) == expected

        cluster.kill(0)
        begun = time.monotonic()
        cluster.launch(0)
        cluster.until(is_serving, f"the last records of {PARTITIONS} partitions", 0.02)
        yield Figure(f"with {gigabytes:.2f} GB, until it serves, s", time.monotonic() - begun, at_most=3)
        await_health(cluster)
        yield Figure("until its replicas are current and its blocks counted, s", time.monotonic() - begun)
        yield from check_copies(writers, without=1)


def absence(options: Options) -> Iterator[Figure]:
    """A member is away for 60 s at 10 MB/s, and catches up."""
    # After a shorter absence the others would still have all in their logs.
    seconds = options.essential(60)
    with Quorate(options).running() as cluster:
        writers = Writers(cluster, rate=options.essential(RATE))
        before = writers.bulk.run_for(seconds / 6)
        cluster.kill(0)
        progress(f"m0 is away for {seconds} s")
        writers.run_for(seconds)
        # Without new records, all that the member receives is for catching up.
        writers.stop()
        missed = (writers.bulk.acknowledged - before) * RECORD_BYTES
        begun = time.monotonic()
        cluster.launch(0)
        traffic = PeerTraffic(cluster, receiver=0)
        with traffic.sampling():
            await_health(cluster)
        yield Figure(f"catching up with {missed / 1e6:,.0f} MB, s", time.monotonic() - begun, at_most=60)
        yield Figure("bytes that it receives for each byte missed", traffic.received_bytes() / missed, at_most=1.3)
        yield from check_copies(writers, without=1)


def membership(options: Options) -> Iterator[Figure]:
    """Under load a fourth member joins, the first is drained and removed, and a disk is replaced."""
    seconds = options.scaled(60)
    with Quorate(options).running() as cluster:
        writers = Writers(cluster, rate=options.essential(RATE // 2))
        consumer = Consumer(cluster, TOPIC)
        consumer.until(lambda: consumer.consumed > 0, "a consumed record")

        def retry(*words: str) -> None:
            cluster.until(lambda: cluster.command(*words, through=[2]) is not None, " ".join(words))

        def join() -> None:
            retry("member", "add", "m3", "--peer-urls", f"http://127.0.0.1:{cluster.peer_port(3)}")
            cluster.launch(3, "--initial-cluster-state=existing", among=range(4))

        def drain() -> None:
            words = "node", "drain", "m0", "--endpoints", cluster.endpoints([2])
            draining = cluster.start("drain", [str(options.program), *words])
            cluster.until(lambda: draining.poll() is not None, "the drain")
            require(draining.returncode == 0, "the drain has failed")
            removed = cluster.servers.pop(0)
            retry("member", "remove", "m0")
            require(removed.wait(TIMEOUT_SECONDS) == 0, "the removed member has failed")

        def replace() -> None:
            cluster.kill(1)
            shutil.rmtree(cluster.work / "m1")
            cluster.launch(1, "--replace-lost-disk", among=[1, 2, 3])

        for what, step in ("a fourth member joins", join), ("m0 is drained", drain), ("a disk is replaced", replace):
            writers.run_for(seconds)
            progress(what)
            begun = time.monotonic()
            step()
            for at in cluster.servers:
                cluster.until(functools.partial(cluster.command, "put", "k", "v", through=[at]), f"m{at}")
            await_health(cluster)
            yield Figure(f"{what}, until all replicas and blocks are in place, s", time.monotonic() - begun)
        writers.run_for(seconds / 6)
        writers.stop()
        await_health(cluster)
        records = sum(cluster.partitions(TOPIC, "end_offset"))
        consumer.until(lambda: consumer.consumed >= records, "the consumer's last record")
        consumer.stop()
        require(consumer.consumed == records, f"the consumer has got {consumer.consumed} of {records} records")
        yield from check_copies(writers, without=2)


def main() -> None:
    checks = {it.__name__: it for it in (crashes, restart, absence, membership)}
    parser = argument_parser(__doc__)
    parser.add_argument("--scale", type=float, default=1, help="of times and sizes")
    parser.add_argument("--only", nargs="+", choices=checks, default=list(checks))
    arguments = parser.parse_args()
    options = Options.of_check(arguments, heap="1g", scale=arguments.scale)
    for name in arguments.only:
        try:
            for figure in checks[name](options):
                print(f"{name}: {figure.what}: {round(figure.value, 2):,}", flush=True)
        except Failure as failure:
            raise SystemExit(f"{name}: {failure}") from None


if __name__ == "__main__":
    main()
