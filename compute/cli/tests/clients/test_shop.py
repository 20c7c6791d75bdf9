"""One query joins the shop's topic, its keys and a Delta Lake table in its bucket, as DuckDB does with copies."""

import concurrent.futures
import decimal
import functools
import json

import duckdb
import pyarrow as pa
from deltalake import DeltaTable, write_deltalake

from examples.shop.shop import Order, Shop, connect_s3
from proof.clients.processes import until

from .fixtures import SECONDS, Case, store

ITEMS = ["apples", "pears", "plums", "figs", "limes"]
TABLES = "--table=orders=topic:orders", "--table=stored=keys:orders/", "--table=prices=s3://shop/lake/prices"
QUERY = """
    SELECT o.item, count(*), sum(o.quantity * p.price), max(s.value)
    FROM orders o JOIN stored s ON s.key = 'orders/' || o.id JOIN prices p ON p.item = o.item
    GROUP BY o.item ORDER BY o.item
"""


@functools.cache
def fill_shop():
    """Returns DuckDB's answer."""
    shop, folder = Shop(store().shop), store().folder / "prices"
    shop.set_up()
    ids = [str(id) for id in range(60)]
    for number, id in enumerate(ids):
        shop.place(Order(id, ITEMS[number % len(ITEMS)], 1 + number % 7))
    prices = [decimal.Decimal(f"{at}.25") for at in range(len(ITEMS))]
    write_deltalake(folder, pa.table({"item": ITEMS, "price": prices}))
    DeltaTable(folder).delete("item = 'figs'")
    DeltaTable(folder).update({"price": "price + 1"}, predicate="item = 'pears'")
    s3 = connect_s3(store().shop, store().shop["AWS_ENDPOINT_URL"])
    for path in filter(lambda path: path.is_file(), folder.rglob("*")):
        s3.put_object(Bucket="shop", Key=f"lake/prices/{path.relative_to(folder)}", Body=path.read_bytes())
    copies = duckdb.connect()
    copies.register("orders", pa.Table.from_pylist([json.loads(it) for each in shop.records().values() for it in each]))
    copies.register("stored", pa.table({"key": [f"orders/{id}" for id in ids], "value": [*map(shop.stored_order, ids)]}))
    copies.register("prices", DeltaTable(folder).to_pyarrow_table(engine="datafusion"))
    return copies.execute(QUERY).fetchall()


class Join(Case):
    def setUp(self):
        super().setUp()
        self.variables = store().shop
        self.expected = fill_shop()
        self.assertEqual(len(self.expected), len(ITEMS) - 1)

    def test_in_one_process(self):
        self.assertEqual(self.fetch(self.connect(self.serve(*TABLES)[1]), QUERY), self.expected)

    def test_on_a_cluster_with_an_executor_killed(self):
        [(executor, scratch), _] = self.start_cluster()
        connection = self.connect(self.serve("--cluster", "--partitions=8", *TABLES)[1])
        with concurrent.futures.ThreadPoolExecutor() as pool:
            answer = pool.submit(self.fetch, connection, QUERY)
            until(lambda: any(scratch.rglob("*.arrow")), "intermediate data", SECONDS, 0.005)
            executor.kill()
            self.assertEqual(answer.result(SECONDS), self.expected)
        self.assertIn("computed again", self.compute("lineage", "query-1").stdout)
        self.assertEqual(self.fetch(connection, "SELECT id FROM orders WHERE id = ?", ("7",)), [("7",)])
        self.assertEqual(self.fetch(connection, "SELECT id FROM orders WHERE id = ?", ("none",)), [])
        self.assertEqual(list(self.folder.glob("quorate-output-*")), [])
