"""Answers queries over the Parquet files in a folder, as DuckDB or as Spark. tpch.py runs it, with their libraries.

    peers.py queries               prints the queries of TPC-H
    peers.py duckdb|spark FOLDER   reads a query from each line, and prints its seconds and its rows

Each line is JSON.
"""

import json
import pathlib
import sys
import time
from collections.abc import Callable, Sequence

import duckdb
import duckdb_extension_tpch

Engine = Callable[[str], Sequence[Sequence[object]]]


def queries() -> list[str]:
    [extension] = pathlib.Path(duckdb_extension_tpch.__file__).parent.rglob("*.duckdb_extension")
    connection = duckdb.connect()
    connection.load_extension(str(extension))
    return [text for [text] in connection.execute("SELECT query FROM tpch_queries() ORDER BY query_nr").fetchall()]


def start_duckdb(folder: pathlib.Path) -> Engine:
    connection = duckdb.connect(config={"temp_directory": str(folder / "duckdb")})
    for file in folder.glob("*.parquet"):
        connection.read_parquet(str(file)).create_view(file.stem)
    return lambda query: connection.execute(query).fetchall()


def start_spark(folder: pathlib.Path) -> Engine:
    from pyspark.sql import SparkSession

    session = SparkSession.builder.master("local[*]").config(map={
        "spark.driver.memory": "9g", "spark.driver.host": "127.0.0.1", "spark.local.dir": str(folder / "spark"),
        "spark.ui.enabled": False, "spark.ui.showConsoleProgress": False, "spark.log.level": "ERROR",
    }).getOrCreate()
    for file in folder.glob("*.parquet"):
        session.read.parquet(str(file)).createTempView(file.stem)
    return lambda query: session.sql(query).collect()


def main() -> None:
    if sys.argv[1] == "queries":
        print(json.dumps(queries()))
        return
    answer = {"duckdb": start_duckdb, "spark": start_spark}[sys.argv[1]](pathlib.Path(sys.argv[2]))
    for line in sys.stdin:
        begun = time.monotonic()
        rows = answer(json.loads(line))
        print(json.dumps([time.monotonic() - begun, rows], default=str), flush=True)


if __name__ == "__main__":
    main()
