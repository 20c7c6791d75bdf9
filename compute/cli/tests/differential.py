#!/usr/bin/env python3
"""Random tables, written as Python's programs write them, give the answers that DuckDB gives, or a refusal.

    differential.py PROGRAM [--cases 200] [--first 0]

Needs the packages duckdb, pandas and pyarrow. A case is decided by its number. DuckDB is told the types, the separator and the
lines of the title of each file, so it stands for a careful person; `quorate-compute` is told nothing. A refusal is accepted only
for a file that has a row with a field too many or too few. Where it asks whether a point separates thousands, it gets the answer.
"""

import argparse
import csv
import datetime
import decimal
import json
import math
import pathlib
import random
import subprocess
import sys
import tempfile

import duckdb
import pandas
import pyarrow
import pyarrow.csv
import pyarrow.parquet

UTC = datetime.UTC

# The types for DuckDB and for Arrow.
COLUMNS = {
    "id": ("BIGINT", pyarrow.int64()),
    "town": ("VARCHAR", pyarrow.string()),
    "zip": ("VARCHAR", pyarrow.string()),
    "units": ("BIGINT", pyarrow.int64()),
    "price": ("DECIMAL(18, 3)", pyarrow.decimal128(18, 3)),
    "x": ("DOUBLE", pyarrow.float64()),
    "day": ("DATE", pyarrow.date32()),
    "stamp": ("TIMESTAMPTZ", pyarrow.timestamp("us", "UTC")),
}
TOWNS = ["York", "Bath", "St Ives, Cornwall", 'The "Old" Town', "Łódź", "two\nlines", "a;b"]
TITLES = ["Sales of 2026\n", "Sales of 2026\n\n", "# exported on 2026-12-01\n", "# one\n# two, three\n", "Sales\nby town\n\n"]

QUERIES = [
    "SELECT count(*), count(units), count(price), count(x), count(day), count(stamp), count(DISTINCT zip) FROM t",
    "SELECT min(units), max(units), sum(units), min(price), max(price), sum(price), min(x), max(x), sum(x) FROM t",
    "SELECT min(day), max(day), min(stamp), max(stamp), min(zip), max(town) FROM t",
    *(f"SELECT id, {column} FROM t ORDER BY {column} NULLS LAST, id" for column in ("price", "day", "stamp")),
    # -0.0 comes before 0.0 here, and is no other value to DuckDB.
    "SELECT id, x FROM t WHERE x IS NULL OR x <> 0 ORDER BY x NULLS LAST, id",
    "SELECT id FROM t WHERE x = 0 ORDER BY id",
    "SELECT town, count(*), sum(price), max(x) FROM t GROUP BY town ORDER BY town NULLS LAST",
    "SELECT price, count(*) FROM t GROUP BY price ORDER BY price NULLS LAST",
    "SELECT x, count(*) FROM t GROUP BY x ORDER BY x NULLS LAST",
    "SELECT id FROM t WHERE price > 20 OR x <> 3 AND units < 5 ORDER BY id",
    "SELECT id, units / price AS ratio FROM t WHERE price IN (8.2, 4.5, 0.35, 14.1) OR price BETWEEN 1.15 AND 9.3 ORDER BY id",
    "SELECT a.id AS a, b.id AS b FROM t a JOIN t b ON a.units = b.id AND a.price <= b.price ORDER BY 1, 2",
]


def table(rng):
    """Rows as dictionaries. What is odd occurs in some tables only, so that the plain ones are tried, too."""
    empty, odd = rng.choice([0, 0, 0.2, 0.8]), rng.choice([0, 0.2])
    offsets = rng.choice([[0], [120], [60, 120], [-300, 0, 330]])
    scales = rng.choice([[2], [1, 2], [0, 1, 2, 3]])

    def row(number):
        moment = datetime.datetime(2026, 10, 25, tzinfo=UTC) + datetime.timedelta(minutes=rng.randrange(600))
        usual = [3.0, float(rng.randrange(-3, 100)), round(rng.uniform(-50, 200), 2), rng.random(), 10.0 ** rng.randrange(-9, 9)]
        values = {
            "town": rng.choice(TOWNS),
            "units": rng.randrange(-2, 30),
            "price": decimal.Decimal(rng.choice([5, 10, 100]) * rng.randrange(300)).scaleb(-rng.choice(scales)),
            "x": rng.choice([math.nan, math.inf, -math.inf, -0.0]) if rng.random() < odd else rng.choice(usual),
            "day": datetime.date(rng.choice([1999, 2026, 2026, 9999]), rng.randrange(1, 13), rng.randrange(1, 29)),
            "stamp": moment.astimezone(datetime.timezone(datetime.timedelta(minutes=rng.choice(offsets)))),
        }
        values = {name: None if rng.random() < empty else value for name, value in values.items()}
        return {"id": number, "zip": f"{rng.randrange(20000 if number else 9999):05}", **values}

    return [row(number) for number in range(rng.choice([1, 3, 10, 60]))]


def arrow(rows, names):
    return pyarrow.table({name: pyarrow.array([row[name] for row in rows], COLUMNS[name][1]) for name in names})


def frame(rows, names):
    """As pandas has it: whole numbers with gaps are floating-point numbers, and NaN is a gap."""
    data = pandas.DataFrame(rows, columns=names)
    return data.astype({name: float for name in ("price", "x") if name in names})


def csv_source(path, names, separator=",", skip=0):
    types = {name: COLUMNS[name][0] for name in names}
    return (
        f"read_csv('{path}', auto_detect=false, header=true, columns={types}, delim='{separator}', quote='\"', escape='\"', "
        f"skip={skip}, strict_mode=false, null_padding=true, parallel=false)"
    )


def json_source(path, names):
    return f"read_json('{path}', columns={ {name: COLUMNS[name][0] for name in names} })"


# Each writes a file, and returns how DuckDB reads it.


def by_csv(rng, path, rows, names):
    separator, title = rng.choice(",,;\t|"), rng.choice(["", "", *TITLES])
    ends = rng.choice([[[]], [[]], [[None]], [[], [None]]])
    with path.open("w", newline="") as file:
        file.write(title)
        writer = csv.writer(file, delimiter=separator, lineterminator="\n" if title else rng.choice(["\n", "\r\n"]))
        writer.writerow(names)
        writer.writerows([row[name] for name in names] + rng.choice(ends) for row in rows)
    return csv_source(path, names, separator, title.count("\n"))


def by_pandas_csv(rng, path, rows, names):
    frame(rows, names).to_csv(path, index=False, float_format=rng.choice([None, None, "%.3f", "%.6e"]))
    return csv_source(path, names)


def by_arrow_csv(_, path, rows, names):
    pyarrow.csv.write_csv(arrow(rows, names), path)
    return csv_source(path, names)


def by_json(rng, path, rows, names):
    def plain(value):
        return float(value) if isinstance(value, decimal.Decimal) else value.isoformat()

    objects = [{name: row[name] for name in names} for row in rows]
    if rng.random() < 0.5:
        path.write_text(json.dumps(objects, default=plain, indent=rng.choice([None, 2])))
    else:
        path.write_text("".join(json.dumps(one, default=plain) + "\n" for one in objects))
    return json_source(path, names)


def by_pandas_json(rng, path, rows, names):
    texts = [{**row, **{name: row[name] and row[name].isoformat() for name in ("day", "stamp")}} for row in rows]
    frame(texts, names).to_json(path, orient="records", lines=rng.random() < 0.5)
    return json_source(path, names)


def by_arrow_parquet(rng, path, rows, names):
    pyarrow.parquet.write_table(arrow(rows, names), path, row_group_size=rng.choice([2, 1000]))
    return f"read_parquet('{path}')"


def by_pandas_parquet(_, path, rows, names):
    frame(rows, names).to_parquet(path, index=False)
    return f"read_parquet('{path}')"


WRITERS = {
    "csv": [by_csv, by_csv, by_pandas_csv, by_arrow_csv],
    "json": [by_json, by_pandas_json],
    "parquet": [by_arrow_parquet, by_pandas_parquet],
}


def write(rng, folder, database):
    """Writes a table into files and into DuckDB. Returns whether a file is damaged."""
    rows, extension, files = table(rng), rng.choice(["csv", "csv", "json", "parquet"]), rng.choice([1, 1, 2, 5])
    database.execute(f"CREATE OR REPLACE TABLE t ({', '.join(f'{name} {kind}' for name, (kind, _) in COLUMNS.items())})")
    is_damaged = False
    for at in range(min(files, len(rows))):
        names = rng.sample(list(COLUMNS), len(COLUMNS))
        if at > 0 and rng.random() < 0.3:
            names.remove(rng.choice(["units", "price", "x", "day"]))
        path = folder / rng.choice(["", "", "late/", "late/later/"] if at else [""]) / f"{at}.{extension}"
        path.parent.mkdir(parents=True, exist_ok=True)
        source = rng.choice(WRITERS[extension])(rng, path, rows[at::files], names)
        database.execute(f"INSERT INTO t BY NAME SELECT * FROM {source}")
        if extension == "csv" and rng.random() < 0.02:
            is_damaged = True
            with path.open("a") as file:
                file.write("Total\n")
    return is_damaged


def is_same(ours, theirs):
    if ours is None or theirs is None:
        return ours is theirs
    if isinstance(theirs, datetime.datetime):
        return datetime.datetime.fromisoformat(ours) == theirs
    if isinstance(theirs, datetime.date):
        return ours == theirs.isoformat()
    if isinstance(theirs, str) or isinstance(ours, str):
        return ours == theirs
    # Floating-point numbers are added in another order.
    return math.isnan(theirs) if math.isnan(ours) else math.isclose(ours, theirs, rel_tol=1e-11, abs_tol=1e-7 * (abs(theirs) > 1e-7))


def answers(program, folder, partitions):
    """For each query its rows, or the message of a refusal."""
    script = "".join(f"SELECT 0 AS next_query; {query};" for query in QUERIES)
    words = [program, "sql", script, "--table", f"t={folder}", "--format", "json", "--partitions", str(partitions)]
    result = subprocess.run(words, capture_output=True, text=True, check=False, timeout=600)
    if "may separate thousands" in result.stderr:
        result = subprocess.run([*words, "--read", "decimal=."], capture_output=True, text=True, check=False, timeout=600)
    if result.returncode:
        return result.stderr
    parts = result.stdout.split('{"next_query":0}\n')[1:]
    return [[list(json.loads(line).values()) for line in part.splitlines()] for part in parts]


def check(program, number, database, plant=None):
    """Returns "agreed", "refused", or what is wrong."""
    rng = random.Random(number)
    with tempfile.TemporaryDirectory() as folder:
        is_damaged = write(rng, pathlib.Path(folder), database)
        found = answers(program, folder, rng.choice([1, 3]))
    if isinstance(found, str):
        return "refused" if is_damaged and ", line " in found else found
    if is_damaged:
        return "a damaged file was read"
    if plant:
        database.execute(plant)
    for query, ours in zip(QUERIES, found, strict=True):
        theirs = database.execute(query).fetchall()
        if len(ours) != len(theirs):
            return f"{query}: {len(ours)} rows, and {len(theirs)} in DuckDB"
        for our, their in zip(ours, theirs, strict=True):
            if not all(is_same(a, b) for a, b in zip(our, their, strict=True)):
                return f"{query}: {our}, and {their} in DuckDB"
    return "agreed"


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("program")
    arguments.add_argument("--cases", type=int, default=200)
    arguments.add_argument("--first", type=int, default=0)
    arguments = arguments.parse_args()
    database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    database.execute("SET TimeZone = 'UTC'")
    for plant in ("UPDATE t SET price = coalesce(price, 0) + 0.01 WHERE id = 0", "DELETE FROM t WHERE id = 0"):
        if "DuckDB" not in check(arguments.program, 0, database, plant):
            sys.exit(f"a planted difference was not found: {plant}")
    counts = {"agreed": 0, "refused": 0, "wrong": 0}
    for number in range(arguments.first, arguments.first + arguments.cases):
        outcome = check(arguments.program, number, database)
        if outcome not in counts:
            print(f"case {number}: {outcome}", flush=True)
        counts[outcome if outcome in counts else "wrong"] += 1
        if number % 1000 == 999:
            print(counts, file=sys.stderr)
    print(", ".join(f"{count} {outcome}" for outcome, count in counts.items()))
    sys.exit(counts["wrong"] > 0)


main()
