"""Random subqueries give DuckDB's rows, or are refused with a remedy."""

import os
import random
import subprocess

import duckdb

from .fixtures import COMPUTE, Case

QUERIES = int(os.environ.get("QUORATE_TEST_QUERIES", "1500"))
SEED = int(os.environ.get("QUORATE_TEST_SEED", "1"))

# All tables have the columns `k` and `v`, so that their names collide.
TABLES = {"a": "1,1 2,2 3, 4,4 0,0 ,2", "b": "1,1 2, 3,3 5,2 2,0", "c": "1,1 1, 2,3 3,2 3,2 ,4 4,0"}
REMEDIES = ("this subquery cannot run", "a subquery cannot refer to the outer query")


class Generator(random.Random):
    def rows(self, outer, depth):
        """Returns a query with the columns `k` and `v`. With `outer`, it may refer to the table of that name."""
        name = f"t{self.randrange(10**6)}"
        if depth == 0:
            table = self.choice([table for table in TABLES if table != outer])
            return f"SELECT k, v FROM {table} WHERE {self.condition(table, outer)}"
        inner = f"({self.rows(outer, depth - 1)}) {name}"
        other = self.rows(self.choice([None, None, outer]), self.randrange(depth))
        join = self.choice(["", "", "LEFT", "RIGHT", "FULL"])
        return self.choice([
            f"SELECT k, v FROM {inner} WHERE {self.condition(name, outer)}",
            f"SELECT v AS k, coalesce(k, 0) AS v FROM {inner}",
            f"SELECT DISTINCT k, v % 2 AS v FROM {inner}",
            f"SELECT k, count(v) AS v FROM {inner} GROUP BY k",
            f"SELECT count(*) AS k, max(v) AS v FROM {inner}",
            f"SELECT min(k) AS k, count(*) AS v FROM {inner} HAVING count(v) {self.choice('<>')} 1",
            f"SELECT k, max(v) OVER () AS v FROM {inner}",
            f"SELECT k, v FROM {inner} ORDER BY k NULLS LAST, v NULLS LAST LIMIT 2 {self.choice(['', 'OFFSET 1'])}",
            f"SELECT {name}.k, u.v FROM {inner} {join} JOIN ({other}) u ON {name}.v = u.k",
            f"SELECT u.k, {name}.v FROM ({other}) u {join} JOIN {inner} ON u.k = {name}.k",
            f"SELECT k, v FROM {inner} {self.choice(['UNION ALL', 'EXCEPT', 'INTERSECT'])} ({other})",
            f"SELECT k, v FROM {inner} WHERE {self.test(name, 0)}",
        ])

    def condition(self, table, outer):
        local = self.choice(["true", "true", f"{table}.v > 0", f"{table}.k <> 3"])
        if outer is None:
            return local
        return f"{local} AND " + self.choice([
            f"{table}.k = {outer}.k", f"{table}.k = {outer}.k", f"{table}.v = {outer}.k + 1", f"{table}.k % 2 = {outer}.v",
            f"CAST({table}.k AS BOOLEAN) = ({outer}.v > 1)", f"{table}.k < {outer}.k", f"{outer}.v > 1",
            f"({table}.k = {outer}.k OR {table}.v = 0)",
        ])

    def column(self, outer, depth):
        rows = self.rows(self.choice([None, outer, outer]), depth)
        value = self.choice(["v", "v", "coalesce(v, 0)", "v AS k"])
        return rows.replace("k, v", value, 1) if depth == 0 else f"SELECT {value} FROM ({rows}) s"

    def grouped(self, outer):
        rest = self.choice(["GROUP BY k", "GROUP BY k HAVING count(*) > 1", "HAVING count(v) < 1", "HAVING count(*) = 1"])
        return f"SELECT min(k) AS m, count(v) AS n FROM c WHERE {self.condition('c', outer)} {rest}"

    def scalar(self, outer, depth):
        total = self.choice(["count(*)", "max(v)", "coalesce(min(k), 0) + count(v)"])
        return f"(SELECT {total} FROM ({self.rows(self.choice([None, outer, outer]), depth)}) s)"

    def test(self, outer, depth):
        value = self.choice([f"{outer}.v", f"{outer}.v", f"{outer}.k", f"{outer}.k - 1", "0"])
        negation = self.choice(["", "NOT"])
        comparison = self.choice(["=", "<>", "<", ">="])
        test = self.choice([
            f"{negation} EXISTS ({self.rows(outer, depth)})",
            f"{value} {negation} IN ({self.column(outer, depth)})",
            f"{value} {comparison} {self.choice(['ANY', 'ALL'])} ({self.column(outer, depth)})",
            f"{value} {comparison} {self.scalar(outer, depth)}",
            f"{value} {negation} IN ({self.grouped(outer).replace('min(k) AS m, ', '')})",
        ])
        return self.choice([test, test, test, f"({test}) IS NULL", f"NOT ({test})", f"{test} OR {outer}.k = 1"])

    def query(self):
        depth = self.randrange(3)
        return self.choice([
            *[f"SELECT k, v FROM a WHERE {self.test('a', depth)}"] * 5,
            f"SELECT a.k, b.k AS v FROM a JOIN b ON a.v = b.v AND ({self.test('a', depth)})",
            f"SELECT k, {self.scalar('a', depth)} AS v FROM a",
            f"SELECT k, {self.test('a', depth)} AS v FROM a",
            f"SELECT a.k, s.v FROM a {self.choice(['', 'LEFT'])} JOIN LATERAL ({self.rows('a', depth)}) s ON true",
            f"SELECT a.k, s.n AS v FROM a {self.choice(['', 'LEFT'])} JOIN LATERAL ({self.grouped('a')}) s ON true",
        ])


class Subqueries(Case):
    def test_random_subqueries(self):
        peer = duckdb.connect(config={"threads": 1})
        for name, rows in TABLES.items():
            (self.folder / f"{name}.csv").write_text("\n".join(["k,v", *rows.split(), ""]))
            peer.execute(f"CREATE TABLE {name} AS FROM '{self.folder}/{name}.csv'")
        generator = Generator(SEED)
        queries = [generator.query() for _ in range(QUERIES)]
        # One process answers all queries. An answer of its own separates them.
        done = subprocess.run(
            [COMPUTE, "sql", "--format=csv", *(f"--table={name}={name}.csv" for name in TABLES)],
            input="".join(f"{query};\nSELECT 0 AS next;\n" for query in queries), cwd=self.folder, env=self.environment(),
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, timeout=QUERIES,
        )
        compared = 0
        for query, answer in zip(queries, done.stdout.split("next\n0\n")[:-1], strict=True):
            if any(remedy in answer for remedy in REMEDIES):
                continue
            try:
                rows = peer.execute(query).fetchall()
            except (duckdb.NotImplementedException, duckdb.BinderException):
                continue
            expected = [",".join("" if value is None else str(value).lower() for value in row) for row in rows]
            compared += 1
            with self.subTest(query):
                self.assertEqual(sorted(answer.replace('""', "").splitlines()), sorted(["k,v", *expected]), answer)
        self.assertGreater(compared, QUERIES // 2)
