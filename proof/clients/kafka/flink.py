#!/usr/bin/env python3
"""Check that Flink's exactly-once sink runs after one line of kafka-configs, in a cluster of three members.

    proof/clients/kafka/flink.py JARS FLINK

install.sh fills both folders. Keeps the logs of a failure. Listens on loopback only, and ends what it has started.
"""

import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.kafka.acceptance import Cluster
from proof.clients.kafka.servers import Options, argument_parser
from proof.clients.processes import TIMEOUT_SECONDS, Failure, require, run

RECORDS = 10_000
LINE = "--entity-type brokers --entity-default --alter --add-config transaction.max.timeout.ms=3600000"


def check(cluster: Cluster, flink: pathlib.Path) -> None:
    source = pathlib.Path(__file__).with_name("programs") / "FlinkSink.java"
    run(["javac", "-proc:none", "-cp", f"{flink}/*", "-d", str(cluster.work), str(source)])
    job = ["java", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={cluster.work}", "-cp", f"{flink}/*:{cluster.work}"]
    job += ["FlinkSink", cluster.brokers, str(RECORDS)]
    cluster.create("numbers", 1)
    said = subprocess.run(job, check=False, capture_output=True, text=True, timeout=TIMEOUT_SECONDS).stderr
    require("transaction.max.timeout.ms" in said, f"Kafka's default limit does not stop the job: {said[-2000:]}")
    cluster.run_tool("ConfigCommand", *LINE.split())
    run(job)
    committed, written = (
        run(cluster.kcat("-C", "-e", "-t", "numbers", "-X", f"isolation.level={isolation}")).split()
        for isolation in ("read_committed", "read_uncommitted")
    )
    require(committed == [str(number) for number in range(RECORDS)], "a record is lost, repeated or out of order")
    require(len(written) > RECORDS, "the job has not aborted a transaction")
    print(f"flink: {RECORDS} records are committed once, and {len(written) - RECORDS} are aborted")


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("flink", type=pathlib.Path)
    arguments = parser.parse_args()
    options = Options.of_check(arguments, heap="512m")
    try:
        with Cluster(options).running() as cluster:
            check(cluster, arguments.flink)
    except Failure as failure:
        raise SystemExit(f"flink: {failure}") from None


if __name__ == "__main__":
    main()
