#!/usr/bin/env python3
"""Send the same random administrative calls, in random versions, to one broker of Kafka and to one member.

    proof/clients/kafka/differential.py JARS [--seed 1] [--steps 3000]

The answers must be equal, apart from the fields in IGNORED and the order of lists. The requests avoid the
differences that docs/kafka/reference.md lists. At the end a difference is planted in the member's state, and further
random calls must find it. Listens on loopback only, and ends what it has started.
"""

import collections
import pathlib
import random
import shutil
import sys
from collections.abc import Callable
from typing import Any, TypeVar

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.kafka.acceptance import Cluster
from proof.clients.kafka.servers import CLUSTER_ID, Options, argument_parser
from proof.clients.kafka.wire import Connection, Struct, definition, versions
from proof.clients.processes import Failure, require, run, until

T = TypeVar("T")

# These differ between any two clusters, or are a listed difference in every answer.
IGNORED = {
    "ErrorMessage",
    "ThrottleTimeMs",
    "TopicId",
    "ClusterId",
    "Port",
    "LogDir",
    "TotalBytes",
    "UsableBytes",
    "ProducerId",
    "Documentation",
}
# With these codes, a leader or a coordinator is not ready, and has done nothing.
TRANSIENT = {5, 6, 14, 15, 16, 51}
# Kafka's controller answers these before the broker has applied them.
ASYNCHRONOUS = {"CreateTopics", "DeleteTopics", "CreatePartitions", "AlterConfigs", "IncrementalAlterConfigs"}

TOPICS = ["a", "b", "c", "d", "e"]
GROUPS = ["g", "h", "i"]
IDS = ["x", "xy", "z"]
BARRIER = "barrier"
SETTINGS = {
    "retention.ms": ["-1", "86400000", " 7200000 ", "-2", "soon"],
    "retention.bytes": ["-1", "1000000", "1.5"],
    "cleanup.policy": ["delete", "compact", "compact,delete", "never"],
    "max.message.bytes": ["0", "2000000", "-1"],
    "message.timestamp.type": ["CreateTime", "LogAppendTime", "createtime"],
    "min.cleanable.dirty.ratio": ["0.25", "2"],
    "delete.retention.ms": ["0", "1000", "-1"],
    "unknown": ["1"],
}
PLANTED_STEPS = 3000
TIMEOUT_SECONDS = 120


class Requests:
    """Draws requests. Few names are used, so that calls meet the effects of earlier ones."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.makers = self.of_topics() | self.of_replicas() | self.of_groups() | self.of_cluster()

    def one(self, *items: Any) -> Any:
        return self.random.choice(items)

    def some(self, items: list[T], least: int = 1) -> list[T]:
        return self.random.sample(items, self.random.randint(least, 2))

    def indexes(self) -> list[int]:
        return self.some([0, 1, 2, 7, -1])

    def topics(self, name: str = "Name", **fields: Callable[[], object]) -> list[Struct]:
        return [{name: it} | {key: draw() for key, draw in fields.items()} for it in self.some(TOPICS)]

    def partitions(self, **choices: list[Any]) -> list[Struct]:
        def draw() -> list[Struct]:
            return [
                {"PartitionIndex": at} | {key: self.one(*it) for key, it in choices.items()} for at in self.indexes()
            ]

        return self.topics(Partitions=draw)

    def configs(self) -> list[Struct]:
        names = self.some(list(SETTINGS), 0)
        return [{"Name": it, "Value": self.one(*SETTINGS[it]), "ConfigOperation": self.one(0, 0, 1)} for it in names]

    def change(self, **fields: object) -> Struct:
        """Kafka's definitions spell the two common fields in both ways."""
        is_dry = self.random.random() < 0.2
        return fields | {"TimeoutMs": 60_000, "timeoutMs": 60_000, "ValidateOnly": is_dry, "validateOnly": is_dry}

    def of_topics(self) -> dict[str, Callable[[], Struct]]:
        def resources() -> Struct:
            drawn = self.topics("ResourceName", Configs=self.configs)
            return self.change(
                Resources=[it | {"ResourceType": 2, "ConfigurationKeys": list(SETTINGS)} for it in drawn]
            )

        def count() -> Any:
            return self.one(-1, 0, 1, 2, 3, 4)

        def deletion(name: str) -> Struct:
            return self.change(TopicNames=[name], Topics=[{"Name": name}])

        return {
            "CreateTopics": lambda: self.change(
                Topics=self.topics(
                    NumPartitions=count, ReplicationFactor=lambda: self.one(1, 1, 1, 0), Configs=self.configs
                )
            ),
            "DeleteTopics": lambda: deletion(self.one(*TOPICS[2:], "missing")),
            "CreatePartitions": lambda: self.change(Topics=self.topics(Count=count, Assignments=lambda: None)),
            "AlterConfigs": resources,
            "IncrementalAlterConfigs": resources,
            "DescribeConfigs": resources,
            "Metadata": lambda: {"Topics": self.topics(), "IncludeTopicAuthorizedOperations": False},
            "DeleteRecords": lambda: self.change(Topics=self.partitions(Offset=[-2, -1, 0, 5])),
            "ListOffsets": lambda: self.change(ReplicaId=-1, Topics=self.partitions(Timestamp=[-3, -2, -1, 0])),
            "DescribeProducers": lambda: {"Topics": self.topics(PartitionIndexes=self.indexes)},
        }

    def of_replicas(self) -> dict[str, Callable[[], Struct]]:
        return {
            "DescribeTopicPartitions": lambda: {
                "Topics": self.topics() + self.topics(),
                "ResponsePartitionLimit": self.one(0, 1, 2, 3, 2000),
                "Cursor": self.one(None, {"TopicName": self.one(*TOPICS), "PartitionIndex": self.indexes()[0]}),
            },
            "ElectLeaders": lambda: {
                "ElectionType": self.one(0, 1, 2),
                "TopicPartitions": self.one(None, self.topics("Topic", Partitions=self.indexes)),
            },
            "AlterPartitionReassignments": lambda: {
                "AllowReplicationFactorChange": self.one(False, True),
                "Topics": self.partitions(Replicas=[None, [], [1], [1, 1], [1, 2], [-1]]),
            },
            "ListPartitionReassignments": lambda: {
                "Topics": self.one(None, self.topics(PartitionIndexes=self.indexes))
            },
            "DescribeLogDirs": lambda: {"Topics": self.one(None, self.topics("Topic", Partitions=self.indexes))},
            "AlterReplicaLogDirs": lambda: {
                "Dirs": [{"Path": "/none", "Topics": self.topics(Partitions=self.indexes)}]
            },
        }

    def of_groups(self) -> dict[str, Callable[[], Struct]]:
        def offsets() -> Struct:
            return {"GroupId": self.one(*GROUPS), "Topics": self.partitions(CommittedOffset=[0, 3, 9])}

        def committed() -> Struct:
            group = {"GroupId": self.one(*GROUPS), "Topics": self.topics(PartitionIndexes=self.indexes)}
            return group | {"Groups": [group]}

        return {
            "OffsetCommit": offsets,
            "OffsetDelete": offsets,
            "OffsetFetch": committed,
            "DescribeGroups": lambda: {"Groups": self.some(GROUPS)},
            "ConsumerGroupDescribe": lambda: {"GroupIds": self.some(GROUPS)},
            "DeleteGroups": lambda: {"GroupsNames": [self.one(*GROUPS, "missing")]},
            "ListGroups": lambda: {
                "StatesFilter": self.some(["Empty", "stable", "none"], 0),
                "TypesFilter": self.some(["Classic", "consumer", "share"], 0),
            },
            "InitProducerId": lambda: {
                "TransactionalId": self.one(*IDS),
                "TransactionTimeoutMs": self.one(0, 9, 10**9),
            },
            "DescribeTransactions": lambda: {"TransactionalIds": self.some([*IDS, ""])},
            "ListTransactions": lambda: {
                "StateFilters": self.some(["Empty", "Ongoing", "none"], 0),
                "TransactionalIdPattern": self.one(None, "", "x", "x.*", "x|xy", "(?i)Z", r"\w{2}", "(", "a)(b"),
            },
        }

    def of_cluster(self) -> dict[str, Callable[[], Struct]]:
        def update() -> Struct:
            feature = self.one("transaction.version", "unknown")
            return {"Feature": feature, "MaxVersionLevel": self.one(-1, 2, 99), "UpgradeType": self.one(1, 2, 9)}

        return {
            "DescribeCluster": lambda: {
                "EndpointType": self.one(1, 2, 3),
                "IncludeFencedBrokers": self.one(False, True),
            },
            "ListConfigResources": lambda: {"ResourceTypes": self.some([2, 4, 8, 16, 32, 3], 0)},
            "UpdateFeatures": lambda: self.change(FeatureUpdates=[update()]),
            "DescribeQuorum": lambda: {"Topics": self.topics("TopicName", Partitions=lambda: [{}])},
            "RemoveRaftVoter": lambda: {"ClusterId": self.one(None, "other"), "VoterDirectoryId": b"1" * 16},
            "UnregisterBroker": lambda: {"BrokerId": self.one(-1, 0, 9)},
            "UnregisterController": lambda: {"ControllerId": self.one(0, 9)},
            "DescribeClientQuotas": lambda: {"Strict": self.one(False, True)},
            "DescribeUserScramCredentials": lambda: {"Users": self.one(None, self.topics())},
        }


def normalize(value: Any, field: str = "") -> Any:
    """Leaves out the ignored fields, Kafka's internal topics, and the settings that are not drawn."""
    if isinstance(value, dict):
        return {name: normalize(it, name) for name, it in value.items() if name not in IGNORED}
    if not isinstance(value, list):
        return value
    items = [it for it in value if field != "Configs" or it["Name"] in SETTINGS]
    items = [it for it in items if not (isinstance(it, dict) and any(str(part)[:2] == "__" for part in it.values()))]
    return sorted(map(normalize, items), key=repr)


def codes(value: Any) -> set[int]:
    if isinstance(value, dict):
        return {value.get("ErrorCode", 0)} | codes(list(value.values()))
    return {code for it in value for code in codes(it)} if isinstance(value, list) else set()


def ask(connection: Connection, call: str, version: int, request: Struct) -> Any:
    def attempt() -> Any:
        response = connection.call(call, version, request)
        return None if codes(response) & TRANSIENT else response

    return normalize(until(attempt, f"an answer to {call} {version} {request}", TIMEOUT_SECONDS))


def create(connection: Connection, name: str) -> None:
    topic = {"Name": name, "NumPartitions": 1, "ReplicationFactor": 1}
    require(codes(ask(connection, "CreateTopics", 7, {"Topics": [topic]})) == {0}, f"{name} is not created")


class Comparison:
    def __init__(self, kafka: Connection, member: Connection, seed: int) -> None:
        self.kafka = kafka
        self.member = member
        self.requests = Requests(seed)
        self.barriers = 0
        self.outcomes: collections.Counter[tuple[str, int]] = collections.Counter()
        for connection in kafka, member:
            create(connection, BARRIER)
            for key_type in 0, 1:
                ask(connection, "FindCoordinator", 3, {"Key": "any", "KeyType": key_type})
        self.wait_for_broker()

    def wait_for_broker(self) -> None:
        """Makes two changes, and waits for each. Once the second shows, all that precede the first are in force."""
        for _ in range(2):
            self.barriers += 1
            resource = {"ResourceType": 2, "ResourceName": BARRIER, "ConfigurationKeys": ["retention.ms"]}
            request = {"Resources": [resource | {"Configs": [{"Name": "retention.ms", "Value": str(self.barriers)}]}]}
            ask(self.kafka, "IncrementalAlterConfigs", 1, request)

            def is_shown(request: Struct = request) -> bool:
                return f"'{self.barriers}'" in str(self.kafka.call("DescribeConfigs", 4, request))

            until(is_shown, "Kafka's broker", TIMEOUT_SECONDS, 0.005)

    def step(self) -> str | None:
        """Sends one random call to both. Returns the difference, if any."""
        call = self.requests.one(*self.requests.makers)
        message = definition(self.kafka.jars, f"{call}Request")
        usable = list(versions(message["validVersions"]))
        # The last versions of the calls about offsets have topic ids, which differ between the clusters.
        if message.get("latestVersionUnstable") or call in ("OffsetCommit", "OffsetFetch"):
            usable.pop()
        version = self.requests.one(*usable)
        request = self.requests.makers[call]()
        expected = ask(self.kafka, call, version, request)
        actual = ask(self.member, call, version, request)
        self.outcomes.update((call, code) for code in codes(expected))
        if call in ASYNCHRONOUS:
            self.wait_for_broker()
        return None if expected == actual else f"{call} {version} {request}\n Kafka: {expected}\nmember: {actual}"


def start(cluster: Cluster) -> list[Connection]:
    """Starts Kafka on the ports of the second member, and the first member by itself."""
    port = cluster.base + 3
    file = cluster.work / "kafka.properties"
    file.write_text(
        f"process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:{port + 1}\n"
        f"log.dirs={cluster.work}/kafka\nlisteners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}\n"
        "controller.listener.names=CONTROLLER\nauto.create.topics.enable=false\nbroker.session.timeout.ms=300000\n"
        "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1\ntransaction.state.log.min.isr=1\n"
        "transaction.state.log.replication.factor=1\ntransaction.state.log.num.partitions=1\n"
    )
    run(cluster.java("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", str(file)))
    cluster.servers[1] = cluster.start("kafka", cluster.java("kafka.Kafka", str(file)))
    cluster.launch(0, "--kafka-auto-create=false", among=[0])

    def connect() -> list[Connection]:
        return [Connection(cluster.options.jars, it) for it in (port, cluster.base)]

    return until(connect, "the servers", 5 * TIMEOUT_SECONDS, 0.5, (OSError,), cluster.check_servers)


def check(cluster: Cluster, seed: int, steps: int) -> None:
    kafka, member = start(cluster)
    comparison = Comparison(kafka, member, seed)
    for step in range(steps):
        difference = comparison.step()
        require(not difference, f"seed {seed}, step {step}: {difference}")
    calls = len({call for call, _ in comparison.outcomes})
    print(
        f"seed {seed}: {steps} equal answers to {calls} calls, with {len(comparison.outcomes)} pairs of call and code"
    )
    create(member, "planted")
    found = next(filter(None, (comparison.step() for _ in range(PLANTED_STEPS))), "")
    require("planted" in found, f"the planted difference is not the first that is found: {found}")
    print(f"the planted difference is found by {found.split()[0]}")


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=3000)
    arguments = parser.parse_args()
    cluster = Cluster(Options.of_check(arguments, heap="400m"))
    try:
        with cluster.stack:
            check(cluster, arguments.seed, arguments.steps)
    except Failure as failure:
        raise SystemExit(f"{failure}\nthe logs are in {cluster.work}") from None
    shutil.rmtree(cluster.work)


if __name__ == "__main__":
    main()
