#!/usr/bin/env python3
"""Run every tool of Kafka 4.4 that talks to a broker, in a cluster of three members.

    proof/clients/kafka/tools.py JARS

programs/tools.txt has the commands. Each must work, or fail with its reason and be named in the table of
docs/kafka/reference.md. A tool in the jar that is neither run nor listed in NOT_RUN fails the check. Needs a JDK and
kcat. Keeps the logs of a failure. Listens on loopback only, and ends what it has started.
"""

import json
import pathlib
import re
import select
import subprocess
import sys
import zipfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.kafka.acceptance import Cluster
from proof.clients.kafka.servers import Options, argument_parser
from proof.clients.kafka.wire import Connection
from proof.clients.processes import ROOT, SERVERS, Failure, debian, require, url

PROGRAMS = pathlib.Path(__file__).with_name("programs")
PACKAGE = "org.apache.kafka.tools."
TOOL_SECONDS = 180

NOT_RUN = {
    # These do not talk to a broker.
    "ConnectPluginPath",
    "DumpLogSegments",
    "JmxTool",
    "OAuthCompatibilityTool",
    # acceptance.py runs these.
    "LogCompactionTester",
    "TransactionalMessageCopier",
    # security.py runs this, with authentication on.
    "AclCommand",
}


class Tools:
    """The JVM that runs the tools."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        command = cluster.java(str(PROGRAMS / "Tools.java"))
        self.jvm = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        cluster.stack.callback(self.jvm.wait)
        cluster.stack.callback(self.jvm.kill)
        self.used: set[str] = set()

    def run(self, name: str, line: str) -> str:
        """Returns the output in one line, with single spaces. A status other than 0 is appended as `FAILED`."""
        assert self.jvm.stdin
        assert self.jvm.stdout
        self.used.add(name)
        output = self.cluster.work / "tool.log"
        line = line.replace("$S", "--bootstrap-server $B").replace("$B", self.cluster.brokers)
        words = [word.replace("$W", str(self.cluster.work)) for word in line.split()]
        print(output, "typed", PACKAGE + name, *words, sep="\t", file=self.jvm.stdin, flush=True)
        status = select.select([self.jvm.stdout], [], [], TOOL_SECONDS)[0] and self.jvm.stdout.readline()
        require(status, f"{name} {line} hangs, or has ended the JVM: {output.read_text()[-2000:]}")
        lines = [it for it in output.read_text().splitlines() if not it.startswith(("SLF4J", "\tat "))]
        return " ".join(" ".join(lines).split() + ([] if status == "0\n" else ["FAILED"]))

    def wait_for(self, name: str, line: str, pattern: str) -> None:
        def is_printed() -> bool:
            printed = self.run(name, line)
            require(re.search(pattern, printed), printed)
            return True

        self.cluster.until(is_printed, f"{name} to print {pattern}")


def write_files(cluster: Cluster) -> None:
    partition = {"topic": "orders", "partition": 0}
    files: dict[str, dict[str, object]] = {
        "trim": {"partitions": [partition | {"offset": 1}]},
        "topics": {"topics": [{"topic": "orders"}]},
        "move": {"partitions": [partition | {"replicas": [1]}]},
    }
    for name, content in files.items():
        (cluster.work / f"{name}.json").write_text(json.dumps({"version": 1, **content}))
    (cluster.work / "empty.properties").touch()
    worker = [f"bootstrap.servers={cluster.brokers}", "group.id=connect"]
    worker += [f"{it}.storage.topic=connect-{it}" for it in ("config", "offset", "status")]
    worker += [f"{it}.converter=org.apache.kafka.connect.json.JsonConverter" for it in ("key", "value")]
    (cluster.work / "worker.properties").write_text("\n".join(worker))


def check_commands(tools: Tools) -> None:
    table = (ROOT / "docs/kafka/reference.md").read_text().split("## Kafka's tools")[1].split("\n## ")[0]
    problems = []
    for section in (PROGRAMS / "tools.txt").read_text().split("\n== ")[1:]:
        heading, *lines = section.strip().replace("\n  ", " ").splitlines()
        script, name = heading.split()
        for line in lines:
            command, arrow, pattern = re.split(" (=>|!>) ", line)
            printed = tools.run(name, command)
            require(arrow == "=>" or f"`{script}" in table, f"the reference does not say why {script} fails")
            if not re.search(pattern, printed) or (arrow == "=>" and re.search("FAILED$|Exception", printed)):
                problems.append(f"{script} {command}: {printed[:1000]}")
                print(problems[-1], flush=True)
        print(f"{script}: {len(lines)} run", flush=True)
    require(not problems, f"{len(problems)} commands have another output")


def check_abort(cluster: Cluster, tools: Tools) -> None:
    cluster.create_topics(["held"], 1, {})
    settings = "-X", "transactional.id=open", "-X", "transaction.timeout.ms=900000"
    command = cluster.kcat("-P", "-t", "held", "-k", "open", *settings)
    producer = cluster.stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0))
    cluster.stack.callback(producer.kill)
    assert producer.stdin
    # kcat reads whole blocks, and commits only when its input ends.
    producer.stdin.write(b"uncommitted\n" * 1000)
    cluster.until(lambda: cluster.read("held", "read_uncommitted"), "the open transaction")
    producer.kill()
    for line, pattern in {
        "list --transactional-id-pattern op.*": r"open \d+ \d+ Ongoing$",
        "list --transactional-id-pattern op": "State$",
        "abort --topic held --partition 0 --start-offset 0": "^$",
        "describe --transactional-id open": "CompleteAbort",
    }.items():
        printed = tools.run("TransactionsCommand", f"$S {line}")
        require(re.search(pattern, printed), f"kafka-transactions {line}: {printed}")
    cluster.write("held", [("after", "abort")])
    require(cluster.read("held").keys() == {"after"}, "the transaction is not aborted")
    print("kafka-transactions aborts a transaction", flush=True)


def check_endless(cluster: Cluster, tools: Tools) -> None:
    """Each of these tools gets a JVM of its own, with a logger, and is killed once it has printed a text."""

    def expect(name: str, line: str, text: str) -> None:
        command = cluster.java(PACKAGE + name, *line.split())
        command[command.index("-cp") + 1] += ":/usr/share/java/slf4j-simple.jar"
        tool = cluster.start(name, command)
        log = cluster.work / f"{name}.log"
        cluster.until(lambda: tool.poll() is not None or text in log.read_text(), name)
        tool.kill()
        require(text in log.read_text(), f"{name}: {log.read_text()[-2000:]}")
        tools.used.add(name)
        print(f"{name}: {text}", flush=True)

    debian("libslf4j-java")
    line = f"--broker-list {cluster.brokers} --topics-include load --time -2 --report-interval-ms 1"
    expect("ReplicaVerificationTool", line, "max lag is 0")
    for name, line in {
        "consumer.ConsoleShareConsumer": "",
        "VerifiableShareConsumer": "--group-id shared",
        "ShareConsumerPerformance": "--num-records 1",
    }.items():
        expect(name, f"--bootstrap-server {cluster.brokers} --topic load {line}", "does not support the share group")


def check_changes(cluster: Cluster, tools: Tools) -> None:
    """A fourth member joins and gets shards, and then a member is killed."""
    cluster.create_topics(["wide"], 12, {})
    connection = Connection(cluster.options.jars, cluster.base)
    cluster.until(
        lambda: cluster.command("member", "add", "m3", f"--peer-urls={url(cluster.peer_port(SERVERS))}"), "m3"
    )
    cluster.launch(SERVERS, "--initial-cluster-state=existing", among=range(SERVERS + 1))

    def is_moving() -> bool:
        return "'AddingReplicas': [4]" in str(connection.call("ListPartitionReassignments", 0, {}))

    cluster.until(is_moving, "a reassignment to the new member", 0.02)
    tools.wait_for("reassign.ReassignPartitionsCommand", "$S --list", "No partition reassignments")
    cluster.kill(1)
    tools.wait_for("ClusterTool", "list-endpoints $S --include-fenced-brokers", f"{cluster.base + 3} null fenced")
    tools.wait_for("MetadataQuorumCommand", "$S describe --replication", r"A -1 \d+ -1 -1 Follower")
    tools.wait_for("TopicCommand", "$S --describe --under-replicated-partitions", "Topic: wide")
    print("the tools show moves of shards, and a member that is down", flush=True)


def all_tools(jars: pathlib.Path) -> set[str]:
    """Returns the classes that have the name and the signature of `main` among their constants."""
    constants = b"\x01\x00\x04main", b"([Ljava/lang/String;)V"
    with zipfile.ZipFile(next(jars.glob("kafka-tools-[0-9]*.jar"))) as jar:
        names = [name for name in jar.namelist() if all(it in jar.read(name) for it in constants)]
    return {name.replace("/", ".").removeprefix(PACKAGE).removesuffix(".class") for name in names}


def main() -> None:
    arguments = argument_parser(__doc__).parse_args()
    options = Options.of_check(arguments, heap="400m")
    try:
        with Cluster(options).running() as cluster:
            write_files(cluster)
            tools = Tools(cluster)
            check_commands(tools)
            for check in check_abort, check_endless, check_changes:
                check(cluster, tools)
            unmatched = all_tools(options.jars) ^ (tools.used | NOT_RUN)
            require(not unmatched, f"these tools are not run, or do not exist: {sorted(unmatched)}")
    except Failure as failure:
        raise SystemExit(str(failure)) from None


if __name__ == "__main__":
    main()
