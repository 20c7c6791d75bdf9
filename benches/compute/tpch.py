"""The 22 queries of TPC-H over Parquet files: in one process beside DuckDB, and on a cluster beside Spark.

The data are from tpchgen-cli, and the queries from DuckDB's extension. Every answer must equal DuckDB's.
"""

import contextlib
import csv
import dataclasses
import io
import json
import math
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence

from benches.suite_run import OURS, THEIRS, Run
from compute.benches import cluster
from proof.clients import processes
from proof.clients.processes import progress, require

PROGRAM = cluster.OURS
PEERS = pathlib.Path(__file__).with_name("peers.py")
# The option --memory in one process. The rest of 2 GiB is for what that limit does not count.
MEMORY_MIB = 1400

Rows = list[list[str | float]]


@dataclasses.dataclass
class Answer:
    seconds: float
    rows: Rows
    peak_mb: float = 0


Engine = Callable[[str], Answer]


def normalized(rows: Sequence[Sequence[object]]) -> Rows:
    """Numbers become floats, and the rows are sorted, since the order of equal sort keys is open."""

    def value(field: object) -> str | float:
        text = "" if field is None else str(field)
        try:
            return float(text)
        except ValueError:
            return text

    return sorted(([*map(value, row)] for row in rows), key=str)


def require_equal(found: Rows, expected: Rows, name: str) -> None:
    """Averages of decimals have six places in some systems. Sums of billions must still be right to the cent."""

    def is_equal(one: str | float, other: str | float) -> bool:
        if isinstance(one, float) and isinstance(other, float):
            return math.isclose(one, other, rel_tol=1e-14, abs_tol=2e-6)
        return one == other

    require(len(found) == len(expected), f"{name} has {len(found)} rows, and DuckDB has {len(expected)}")
    for row, right in zip(found, expected):
        require(len(row) == len(right) and all(map(is_equal, row, right)), f"{name} has {row}, and DuckDB has {right}")


@dataclasses.dataclass
class Workload:
    # The folder of the Python packages.
    tools: pathlib.Path
    folder: pathlib.Path
    queries: list[str] = dataclasses.field(default_factory=list)
    answers: list[Rows] = dataclasses.field(default_factory=list)

    def generate(self, scale: float) -> None:
        progress(f"generating scale {scale}")
        processes.run([f"{self.tools}/bin/tpchgen-cli", "parquet", f"--scale-factor={scale}", f"--output-dir={self.folder}"])
        os.sync()
        self.queries = json.loads(subprocess.check_output([sys.executable, PEERS, "queries"], env=self.environment()))
        # The specification divides this fraction by the scale.
        require("0.0001000000" in self.queries[10], "query 11 lacks its fraction")
        self.queries[10] = self.queries[10].replace("0.0001000000", f"{0.0001 / scale:.10f}")
        with self.peer("duckdb") as duckdb:
            self.answers = [duckdb(query).rows for query in self.queries]

    def environment(self) -> dict[str, str]:
        return os.environ | {"PYTHONPATH": str(self.tools), "SPARK_LOCAL_IP": "127.0.0.1"}

    @contextlib.contextmanager
    def peer(self, name: str) -> Iterator[Engine]:
        """One session answers all queries, and only they are timed."""
        command = [sys.executable, str(PEERS), name, str(self.folder)]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, cwd=self.folder, env=self.environment()) as process:

            def answer(query: str) -> Answer:
                assert process.stdin and process.stdout
                print(json.dumps(query), file=process.stdin, flush=True)
                line = process.stdout.readline()
                require(line, f"{name} has ended")
                seconds, rows = json.loads(line)
                status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
                return Answer(seconds, normalized(rows), int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6)

            yield answer

    def quorate(self, *flags: str) -> Engine:
        """Each query is a process of its own, which is timed from its start to its end."""

        def answer(query: str) -> Answer:
            tables = [f"--table={file.stem}={file}" for file in self.folder.glob("*.parquet") if file.stem in query]
            begun = time.monotonic()
            command = [str(PROGRAM), "sql", query, "--format=csv", *tables, *flags]
            with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
                assert process.stdout
                text = process.stdout.read()
                _, status, usage = os.wait4(process.pid, 0)
            seconds = time.monotonic() - begun
            require(status == 0, f"this query has failed: {query}")
            return Answer(seconds, normalized(list(csv.reader(io.StringIO(text)))[1:]), usage.ru_maxrss * 1024 / 1e6)

        return answer

    def measure(self, engine: Engine) -> dict[str, float]:
        answers = []
        for number, (query, expected) in enumerate(zip(self.queries, self.answers), 1):
            answers.append(engine(query))
            require_equal(answers[-1].rows, expected, f"query {number}")
        progress("seconds: " + " ".join(f"{number}: {it.seconds:.2f}" for number, it in enumerate(answers, 1)))
        return {"seconds": sum(it.seconds for it in answers), "memory": max(it.peak_mb for it in answers)}


def workloads(run: Run) -> Iterator[tuple[int, Workload]]:
    for scale in run.size((1, 10), (1,)):
        with tempfile.TemporaryDirectory() as folder:
            workload = Workload(run.options.tpch.absolute(), pathlib.Path(folder))
            workload.generate(run.size(scale, 0.01))
            yield scale, workload


def in_one_process(run: Run) -> None:
    for scale, workload in workloads(run):
        with workload.peer("duckdb") as duckdb:
            for side, engine in run.turns([workload.quorate(f"--memory={MEMORY_MIB}"), duckdb], 3 if scale == 1 else 2):
                run.record(side, f"scale-{scale}", **workload.measure(engine))


def on_a_cluster(run: Run) -> None:
    for scale, workload in workloads(run):
        with cluster.Cluster(workload.folder):
            run.record(OURS, f"scale-{scale}", seconds=workload.measure(workload.quorate("--cluster"))["seconds"])
        with workload.peer("spark") as spark:
            # At scale 10, the time in which the JVM compiles Spark's code hardly counts.
            if scale == 1:
                workload.measure(spark)
            run.record(THEIRS, f"scale-{scale}", seconds=workload.measure(spark)["seconds"])
