#!/usr/bin/env python3
"""Check Kafka Connect, MirrorMaker 2 and Kafka's tools, in a cluster of three members.

    proof/clients/kafka/connect.py tools JARS
    proof/clients/kafka/connect.py debezium JARS PLUGIN
    proof/clients/kafka/connect.py mirror MIRROR

docs/develop/tests.md says what the folders hold, what else to install, and what is checked. Keeps the logs of a
failure. Listens on loopback only, and ends what it has started.
"""

import argparse
import datetime
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.kafka.acceptance import PARTITIONS, POLL_SECONDS, Cluster, total
from proof.clients.kafka.servers import Options
from proof.clients.processes import QUORATE, SERVERS, TIMEOUT_SECONDS, Command, Failure, require, run

# Both copiers commit a transaction for each poll, and replay no record after a failure.
EXACTLY_ONCE = "exactly.once.source.support=enabled"
ROWS = 1000


def kill_each(clusters: list[Cluster], write: Callable[[], int], copied: Callable[[], int]) -> None:
    """Kills each member in turn. Both functions return their number of records so far."""

    def copy_more() -> None:
        written = write()
        clusters[0].until(lambda: copied() >= written, "the copy to catch up")

    copy_more()
    for at, cluster in itertools.product(range(SERVERS), clusters):
        write()
        cluster.kill(at)
        copy_more()
        cluster.launch(at)
        copy_more()


def start_postgres(cluster: Cluster, port: int) -> Command:
    """Returns the command that runs SQL from its input."""
    programs = run(["pg_config", "--bindir"]).strip()
    folder = cluster.stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-postgres-"))
    user = []
    if os.geteuid() == 0:
        # PostgreSQL does not run as root.
        shutil.chown(folder, "nobody")
        user = ["setpriv", "--reuid=nobody", "--regid=65534", "--clear-groups"]
    run([*user, f"{programs}/initdb", "-D", folder, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync"])
    flags = ["-D", folder, "-h", "127.0.0.1", "-p", str(port), "-k", "", "--wal_level=logical", "--fsync=off"]
    server = cluster.start("postgres", [*user, f"{programs}/postgres", *flags])
    # SIGKILL would leave its children and its shared memory behind.
    cluster.stack.callback(server.wait)
    cluster.stack.callback(server.send_signal, signal.SIGQUIT)
    psql = [f"{programs}/psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", str(port), "-U", "postgres"]
    cluster.until(lambda: run(psql, "select 1"), "PostgreSQL")
    return psql


def start_debezium(cluster: Cluster, plugin: pathlib.Path, port: int, database_port: int) -> None:
    shutil.copytree(plugin, cluster.work / "plugins" / "debezium")
    lines = [
        f"bootstrap.servers={cluster.brokers}", "group.id=connect", f"listeners=http://127.0.0.1:{port}", EXACTLY_ONCE,
        f"plugin.path={cluster.work}/plugins", "plugin.discovery=service_load",
        *(f"{kind}.storage.topic=connect-{kind}" for kind in ("config", "offset", "status")),
        *(f"{part}.converter=org.apache.kafka.connect.json.JsonConverter" for part in ("key", "value")),
        *(f"{part}.converter.schemas.enable=false" for part in ("key", "value")),
    ]
    file = cluster.work / "connect.properties"
    file.write_text("\n".join(lines))
    cluster.start("connect", cluster.java("org.apache.kafka.connect.cli.ConnectDistributed", str(file)))
    connector = {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
        "database.hostname": "127.0.0.1", "database.port": database_port, "database.user": "postgres",
        "database.dbname": "postgres", "topic.prefix": "shop", "exactly.once.support": "required",
        "topic.creation.default.partitions": PARTITIONS, "topic.creation.default.replication.factor": SERVERS,
    }
    url = f"http://127.0.0.1:{port}/connectors/shop/config"
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(url, json.dumps(connector).encode(), headers, method="PUT")
    cluster.until(lambda: urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS).read(), "Connect", POLL_SECONDS)


def check_debezium(cluster: Cluster, plugin: pathlib.Path) -> Iterator[str]:
    topic = "shop.public.items"
    # These are the ports of a fourth member.
    database_port = cluster.peer_port(SERVERS)
    psql = start_postgres(cluster, database_port)
    # Each row has the versions that the topic must show. A deletion is an event without a row, and a tombstone.
    history: dict[int, list[int | None]] = {}

    def change(statement: str) -> None:
        for line in run(psql, f"{statement} returning id, version").split():
            row, version = map(int, line.split("|"))
            history.setdefault(row, []).extend([None, None] if statement.startswith("delete") else [version])

    def write() -> int:
        change("insert into items (version) select 0 from generate_series(1, 10)")
        change("update items set version = version + 1 where id % 10 = 0")
        change("delete from items where id = (select min(id) from items)")
        return sum(map(len, history.values()))

    def version_of(event: str) -> int | None:
        row = json.loads(event)["after"] if event else None
        return row["version"] if row else None

    run(psql, "create table items (id serial primary key, version int)")
    change(f"insert into items (version) select 0 from generate_series(1, {ROWS})")
    start_debezium(cluster, plugin, cluster.client_port(SERVERS), database_port)
    cluster.until(lambda: topic in run(cluster.kcat("-L")), "Connect to create the topic", POLL_SECONDS)
    cluster.until(lambda: total(cluster.read(topic)) >= ROWS, "the snapshot", POLL_SECONDS)
    kill_each([cluster], write, lambda: total(cluster.read(topic)))
    events = sum(map(len, history.values()))
    copy = {json.loads(key)["id"]: list(map(version_of, values)) for key, values in cluster.read(topic).items()}
    require(copy == history, "the topic differs from the table's history")
    yield f"{ROWS:,} rows and {events - ROWS:,} later events are copied once and in order, with {SERVERS} kills"


def check_mirror(source: Cluster) -> Iterator[str]:
    records = 0

    def write() -> int:
        nonlocal records
        source.write("orders", ((number % 100, number) for number in range(records, records + ROWS)))
        records += ROWS
        return records

    source.create("orders")
    with Cluster(source.options).running() as target:
        lines = [
            "clusters=a,b", f"a.bootstrap.servers={source.brokers}", f"b.bootstrap.servers={target.brokers}",
            "a->b.enabled=true", "a->b.topics=orders", "b->a.emit.heartbeats.enabled=false", f"b.{EXACTLY_ONCE}",
            "dedicated.mode.enable.internal.rest=true", f"listeners=http://127.0.0.1:{target.client_port(SERVERS)}",
            "plugin.discovery=service_load",
        ]
        file = target.work / "mirror.properties"
        file.write_text("\n".join(lines))
        target.start("mirror", target.java("org.apache.kafka.connect.mirror.MirrorMaker", str(file)))
        target.until(lambda: "a.orders" in run(target.kcat("-L")), "MirrorMaker to create the topic", POLL_SECONDS)
        kill_each([source, target], write, lambda: total(target.read("a.orders")))
        expected = {str(key): list(map(str, range(key, records, 100))) for key in range(100)}
        require(target.read("a.orders") == expected, "the copy differs from what was written")
    yield f"{records:,} records are copied once and in order, with {SERVERS} kills in each cluster"


def tool(cluster: Cluster, main: str) -> Callable[[str, str], None]:
    """Returns a function that runs a tool and looks for a pattern, since some tools exit with 0 after an error."""

    def expect(words: str, pattern: str) -> None:
        printed = " ".join(cluster.run_tool(main, *words.split()).split())
        require(re.search(pattern, printed), f"{main} {words} does not print `{pattern}`: {printed}")

    return expect


def check_tools(cluster: Cluster) -> Iterator[str]:
    topics = tool(cluster, "TopicCommand")
    topics("--create --topic orders --partitions 1 --replication-factor 3 --config retention.ms=9000000", "Created")
    topics("--alter --topic orders --partitions 2", "^$")
    topics("--describe --topic orders", "PartitionCount: 2 .*retention.ms=9000000.* Partition: 1 Leader: [0-9]")
    topics("--create --topic unused", "Created")
    topics("--delete --topic unused", "^$")
    topics("--list", "^orders$")
    yield "kafka-topics creates, alters, describes, deletes and lists"

    configs = tool(cluster, "ConfigCommand")
    configs("--topic orders --alter --add-config retention.bytes=7000000 --delete-config retention.ms", "Completed")
    configs("--topic orders --describe", "^(?!.*retention.ms).* retention.bytes=7000000 ")
    yield "kafka-configs adds, deletes and describes"

    groups = tool(cluster, "consumer.group.ConsumerGroupCommand")
    cluster.write("orders", [("key", "early")] * 3, "-p", "0")
    time.sleep(0.01)
    between = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    cluster.write("orders", [("key", "late")] * 2, "-p", "0")
    consumer = cluster.kcat("-G", "billing", "-X", "auto.offset.reset=earliest", "-e", "orders")
    run(consumer)
    groups("--list", "^billing$")
    groups(f"--group billing --topic orders:0 --reset-offsets --to-datetime {between} --execute", "billing orders 0 3$")
    groups("--group billing --describe", "billing orders 0 3 5 2 ")
    require(run(consumer).split() == ["late"] * 2, "the consumer does not go on at the time of the reset")
    groups("--group billing --delete", "was successful")
    yield "kafka-consumer-groups lists, resets by time, describes and deletes"

    transactions = tool(cluster, "TransactionsCommand")
    settings = "-X", "transactional.id=open", "-X", "transaction.timeout.ms=900000"
    command = cluster.kcat("-P", "-t", "orders", "-p", "1", "-k", "open", *settings)
    producer = cluster.stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0))
    cluster.stack.callback(producer.kill)
    assert producer.stdin
    # kcat reads whole blocks, and commits only when its input ends.
    producer.stdin.write(b"uncommitted\n" * 1000)
    cluster.until(lambda: "open" in cluster.read("orders", "read_uncommitted"), "the open transaction")
    transactions("list", r"open \d+ \d+ Ongoing")
    transactions("describe --transactional-id open", "Ongoing 900000 .* orders-1")
    transactions("describe-producers --topic orders --partition 1", r"StartOffset( \d+){5} 0$")
    transactions("find-hanging --topic orders --max-transaction-timeout 0", r"Duration\(min\)$")
    transactions("forceTerminateTransaction --transactionalId open", "^$")
    cluster.write("orders", [("after", "abort")], "-p", "1")
    require(cluster.read("orders").keys() == {"key", "after"}, "the transaction is not aborted")
    yield "kafka-transactions lists, describes and terminates a transaction, and finds none hanging"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    checks: dict[str, Callable[[Cluster], Iterator[str]]] = {
        "tools": check_tools,
        "debezium": lambda cluster: check_debezium(cluster, arguments.plugin),
        "mirror": check_mirror,
    }
    parser.add_argument("check", choices=checks)
    parser.add_argument("jars", type=pathlib.Path)
    parser.add_argument("plugin", type=pathlib.Path, nargs="?")
    parser.add_argument("--program", type=pathlib.Path, default=QUORATE)
    arguments: argparse.Namespace = parser.parse_args()
    if arguments.check == "debezium" and not arguments.plugin:
        parser.error("debezium needs the folder of its plugin")
    options = Options.of_check(arguments, heap="512m")
    try:
        with Cluster(options).running() as cluster:
            for line in checks[arguments.check](cluster):
                print(f"{arguments.check}: {line}", flush=True)
    except Failure as failure:
        raise SystemExit(f"{arguments.check}: {failure}") from None


if __name__ == "__main__":
    main()
