#!/usr/bin/env python3
"""Record anew what genuine Kafka answers to conversation.txt, and compare a member with it.

    proof/e2e/tests/it/topics/oracle/record.py JARS [COMMAND...]

JARS is a folder with `kafka_2.13` of Kafka 4.4 and its dependencies, as Maven's `dependency:copy-dependencies`
fills it. COMMAND runs the test, if `cargo test` should not. Writes layouts.txt and answers.txt. Listens on
loopback only, and ends what it has started.
"""

import json
import os
import pathlib
import re
import socket
import subprocess
import sys
import tempfile
import time
import zipfile
from typing import Any

HERE = pathlib.Path(__file__).parent
TEST = ["cargo", "test", "-p", "quorate-e2e", "--test", "it", "topics::oracle::every_version"]

HEADING = """\
# The messages of the calls in conversation.txt, from the definitions in {jar}, which are
# copyright of the Apache Software Foundation under the Apache License 2.0. Written by record.py; do not edit.
# A message has its key, its versions and its flexible versions. A field is name:type:vVERSIONS:#TAG:=DEFAULT.
"""

# Kafka's defaults are changed only for a single broker, for shorter waits, and for repeatable answers.
SETTINGS = """\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
log.dirs={work}/data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
transaction.abort.timed.out.transaction.cleanup.interval.ms=500
group.initial.rebalance.delay.ms=500
group.consumer.assignor.offload.enable=false
broker.session.timeout.ms=300000
"""


def words(fields: list[Any], common: dict[str, Any]) -> list[str]:
    found = []
    for field in fields:
        kind = field["type"].removeprefix("[]")
        inner = field.get("fields", common.get(kind))
        word = f"{field['name']}:{field['type'].replace(kind, '{') if inner else field['type']}"
        word += f":v{field['versions']}" if field["versions"] != "0+" else ""
        word += f":#{field['tag']}" if "tag" in field else ""
        word += f":={str(field['default']).lower()}" if field.get("default", "") != "" else ""
        is_nullable_struct = inner and kind == field["type"] and "nullableVersions" in field
        word += ":=null" if is_nullable_struct and "default" not in field else ""
        found += [word, *words(inner, common), "}"] if inner else [word]
    return found


def write_layouts(jars: pathlib.Path) -> None:
    calls = set(re.findall(r"(?m)^[^#= ][^:\n]*: (\w+)", (HERE / "conversation.txt").read_text()))
    jar = next(jars.glob("kafka-clients-*.jar"))
    text = HEADING.format(jar=jar.name)
    for name in sorted(call + side for call in calls for side in ("Request", "Response")):
        source = zipfile.Path(jar, f"common/message/{name}.json").read_text()
        message = json.loads(re.sub(r"(?m)^\s*//.*$", "", source))
        versions = message["validVersions"].split("-")
        last = int(versions[-1]) - message.get("latestVersionUnstable", False)
        common = {struct["name"]: struct["fields"] for struct in message.get("commonStructs", [])}
        heading = f"{name} {message['apiKey']} {versions[0]}-{last} {message['flexibleVersions']}"
        text += " ".join([heading, *words(message["fields"], common)]) + "\n"
    (HERE / "layouts.txt").write_text(text)


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def main() -> int:
    if len(sys.argv) < 2:
        raise SystemExit(__doc__)
    jars = pathlib.Path(sys.argv[1])
    write_layouts(jars)
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        port, controller = first.getsockname()[1], second.getsockname()[1]
    java = ["java", "-Xmx400m", "-XX:TieredStopAtLevel=1", "-cp", f"{jars}/*"]
    with tempfile.TemporaryDirectory() as work:
        file = pathlib.Path(work, "server.properties")
        file.write_text(SETTINGS.format(port=port, controller=controller, work=work))
        tool = ["kafka.tools.StorageTool", "format", "-t", "cXVvcmF0ZS1yZWNvcmRlZA", "-c", str(file)]
        subprocess.run([*java, *tool], check=True, capture_output=True)
        with subprocess.Popen([*java, "kafka.Kafka", str(file)]) as broker:
            try:
                while not is_listening(port):
                    if broker.poll() is not None:
                        raise SystemExit("Kafka has not started")
                    time.sleep(0.2)
                environment = {**os.environ, "QUORATE_RECORD_KAFKA_PORT": str(port)}
                return subprocess.run(sys.argv[2:] or TEST, env=environment, check=False).returncode
            finally:
                broker.kill()


if __name__ == "__main__":
    sys.exit(main())
