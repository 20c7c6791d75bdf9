"""Topics as tables, written by librdkafka."""

import json
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from examples.shop.shop import kafka_settings
from proof.clients.processes import until

from .fixtures import COMPUTE, SECONDS, Case, store

JANUARY_MS = 1_767_225_600_000


class Topics(Case):
    def setUp(self):
        super().setUp()
        self.variables = store().shop
        self.name = self.id().rpartition(".")[2]
        self.table = f"--table=t=topic:{self.name}"

    def fill(self, records, partitions=1, **settings):
        store().create_topic(self.name, partitions)
        store().produce(self.name, records, **settings)

    def transactional(self, name):
        producer = store().producer(**{"transactional.id": f"shop.{self.name}.{name}"})
        producer.init_transactions(SECONDS)
        return producer

    def offsets_read(self, condition):
        plan = self.rows(f"EXPLAIN SELECT n FROM t WHERE {condition}", self.table)
        return int(re.search(r"of (\d+) offsets", str(plan))[1])

    def test_a_record_is_a_row(self):
        headers = [("trace", b"a"), ("empty", None)]
        self.fill([
            {"key": "k", "value": '{"orderId":1,"price":1.50,"tags":["x"]}', "headers": headers, "timestamp": JANUARY_MS},
            {"key": "k", "value": None, "timestamp": JANUARY_MS + 1},
        ])
        common = {"partition": 0, "key": "k"}
        self.assertEqual(self.rows("SELECT * FROM t ORDER BY partition, offset", self.table), [
            common | {"offset": 0, "time": "2026-01-01T00:00:00Z", "headers": {"trace": "a", "empty": None},
                      "orderId": 1, "price": 1.5, "tags": ["x"]},
            common | {"offset": 1, "time": "2026-01-01T00:00:00.001Z", "headers": {},
                      "orderId": None, "price": None, "tags": None},
        ])
        query = "SELECT orderid, offset FROM t WHERE headers['trace'] = 'a'"
        self.assertEqual(self.rows(query, self.table), [{"orderId": 1, "offset": 0}])
        self.assertIn("| orderId", self.compute("schema", f"topic:{self.name}").stdout)

    def test_values_that_are_not_json(self):
        self.fill([{"key": b"\xff", "value": "plain"}])
        self.assertEqual(self.rows("SELECT key, value FROM t", self.table), [{"key": "ff", "value": "plain"}])

    def test_a_field_does_not_hide_a_column_of_the_record(self):
        self.fill([{"key": "outer", "value": '{"key":"inner","Time":1}'}])
        done = self.compute("sql", "SELECT key, key_2 FROM t", "--format=csv", self.table)
        self.assertEqual(done.stdout, "key,key_2\nouter,inner\n")
        self.assert_refused('is the column "key_2"', "SELECT key FROM t", self.table)
        self.assert_refused('is the column "Time"', "SELECT Time FROM t", self.table)
        self.assertEqual(self.value("SELECT key FROM t", self.table, "--read=same-names=record"), "outer")

    def test_a_sample_of_aborted_records_decides_nothing(self):
        store().create_topic(self.name)
        producer = store().producer(**{"transactional.id": f"shop.{self.name}"})
        producer.init_transactions(SECONDS)
        for count, end in (1500, producer.abort_transaction), (1, producer.commit_transaction), (300, producer.abort_transaction):
            producer.begin_transaction()
            for _ in range(count):
                producer.produce(f"shop.{self.name}", '{"n":1}')
            producer.flush(SECONDS)
            end(SECONDS)
        self.assertEqual(self.value("SELECT sum(n) FROM t", self.table), 1)

    def test_every_compression(self):
        store().create_topic(self.name)
        for codec in "none", "gzip", "snappy", "lz4", "zstd":
            store().produce(self.name, [json.dumps({"n": n}) for n in range(500)], **{"compression.type": codec})
        self.assertEqual(self.value("SELECT sum(n) FROM t", self.table, "--partitions=7"), 5 * sum(range(500)))

    def test_only_committed_records_are_read(self):
        self.fill(['{"n":1}'])
        producer = store().producer(**{"transactional.id": f"shop.{self.name}"})
        producer.init_transactions(SECONDS)
        for n, end in (2, producer.commit_transaction), (4, producer.abort_transaction), (8, producer.commit_transaction), (16, None):
            producer.begin_transaction()
            for _ in range(2):
                producer.produce(f"shop.{self.name}", json.dumps({"n": n}))
                producer.flush(SECONDS)
            if end:
                end(SECONDS)
        # With as many tasks as offsets, some begin within the aborted transaction.
        for tasks in 1, 10:
            self.assertEqual(self.value("SELECT sum(n) FROM t", self.table, f"--partitions={tasks}"), 21)
        producer.commit_transaction(SECONDS)
        until(lambda: self.value("SELECT sum(n) FROM t", self.table) == 53, "the last transaction", SECONDS)

    def test_an_open_transaction_splits_no_other(self):
        self.fill([{"partition": 0, "value": '{"n":0}', "timestamp": JANUARY_MS}], partitions=2)
        store().create_topic(f"{self.name}_other")
        store().produce(f"{self.name}_other", ['{"n":0}'])
        whole, unfinished = self.transactional("whole"), self.transactional("open")

        def write(producer, n, partition, suffix=""):
            producer.produce(f"shop.{self.name}{suffix}", json.dumps({"n": n}), partition=partition)
            producer.flush(SECONDS)

        whole.begin_transaction()
        unfinished.begin_transaction()
        for step in (whole, 1, 0), (unfinished, 100, 0), (whole, 2, 0), (whole, 4, 1), (whole, 8, 0, ".other"):
            write(*step)
        whole.commit_transaction(SECONDS)
        whole.begin_transaction()
        write(whole, 1000, 0)
        whole.abort_transaction(SECONDS)
        tables = self.table, f"--table=u=topic:shop.{self.name}.other"
        query = "SELECT sum(n) FROM (SELECT n FROM t UNION ALL SELECT n FROM u)"
        for tasks in 1, 10:
            self.assertEqual(self.value(query, *tables, f"--partitions={tasks}"), 15)
        self.assertEqual(self.value("SELECT sum(n) FROM t WHERE time > '2026-01-02T00:00:00Z'", self.table), 7)
        unfinished.commit_transaction(SECONDS)
        self.assertEqual(self.value(query, *tables), 115)

    def test_no_query_sees_half_a_transfer(self):
        topics = f"{self.name}.out", f"{self.name}.in"
        self.variables = store().application("audit")
        for topic in topics:
            store().create_topic(topic, 3)
            store().produce(topic, ['{"n":0}'])
            store().operate("app", "grant", "audit", "read", f"topic/shop.{topic}")
        tables = [f"--table={table}=topic:shop.{topic}" for table, topic in zip("tu", topics)]
        query = "SELECT sum(n) AS total, count(*) AS records FROM (SELECT n FROM t UNION ALL SELECT n FROM u);\n"
        until(lambda: self.compute("sql", query, *tables).returncode == 0, "the grants", SECONDS)
        ended = threading.Event()

        def transfer(producer):
            while not ended.is_set():
                producer.begin_transaction()
                for partition in range(3):
                    for topic, n in zip(topics, (-1, 1)):
                        producer.produce(f"shop.{topic}", json.dumps({"n": n}), partition=partition)
                producer.commit_transaction(SECONDS)

        with ThreadPoolExecutor() as pool:
            transfers = pool.map(transfer, [self.transactional(name) for name in "abc"])
            try:
                done = self.compute("sql", "--format=json", *tables, text=query * 10)
            finally:
                ended.set()
            list(transfers)
        answers = [json.loads(line) for line in done.stdout.splitlines()]
        self.assertEqual([(it["total"], it["records"] % 6) for it in answers], [(0, 2)] * 10, done.stderr)
        self.assertGreater(answers[-1]["records"], 2)

    def test_no_query_sees_half_a_transaction_with_keys(self):
        self.fill(['{"n":0}'], partitions=12)
        writes = (f"""write '{{"n":{(-1) ** at}}}' --partition {at}\n""" for at in range(12))
        script = f"\n@topic/shop.{self.name}\n{''.join(writes)}"
        ended = threading.Event()

        def transfer(_):
            while not ended.is_set():
                subprocess.run(store().command("txn"), input=script, text=True, capture_output=True, check=True)

        query = "SELECT sum(n) AS total, count(*) AS records FROM t;\n"
        with ThreadPoolExecutor() as pool:
            transfers = pool.map(transfer, range(4))
            try:
                done = self.compute("sql", "--format=json", self.table, text=query * 20)
            finally:
                ended.set()
            list(transfers)
        answers = [json.loads(line) for line in done.stdout.splitlines()]
        self.assertEqual([(it["total"], it["records"] % 12) for it in answers], [(0, 1)] * 20, done.stderr)
        self.assertGreater(answers[-1]["records"], 1)

    def test_conditions_limit_what_is_read(self):
        # The last record of each partition has an early time.
        self.fill([
            {"partition": partition, "value": json.dumps({"n": n}), "timestamp": JANUARY_MS + 1000 * (n % 99)}
            for partition in range(3) for n in range(100)
        ], partitions=3)
        for condition, read, rows in [
            ("n = 5", 300, 3),
            ("partition IN (0, 2)", 200, 200),
            ("partition = 7", 0, 0),
            ("offset BETWEEN 10 AND 19", 30, 30),
            ("partition = 0 AND offset < 5 OR partition = 1 AND offset = 99", 6, 6),
            ("offset IN (3, 7)", 15, 6),
            ("time >= '2026-01-01T00:01:30Z'", 30, 27),
            ("time > '2026-01-01T00:01:29.9995Z'", 30, 27),
            ("time > now() - INTERVAL '1 hour'", 0, 0),
            ("time < '2026-01-01T00:00:01Z'", 300, 6),
            ("time >= '2026-01-01T00:01:30Z' OR n = 0", 300, 30),
        ]:
            with self.subTest(condition):
                self.assertEqual(self.offsets_read(condition), read)
                self.assertEqual(self.value(f"SELECT count(*) FROM t WHERE {condition}", self.table), rows)

    def test_a_record_that_does_not_fit_is_named(self):
        self.fill(['{"n":1}'] * 300 + ['{"n":"many"}', "{broken"] + ['{"n":1}'] * 2000)
        place = f"topic shop.{self.name}, partition 0, offset"
        self.assert_refused(f'{place} 301: "{{broken" is not a JSON object', "SELECT n FROM t WHERE offset > 300", self.table)
        query = "SELECT sum(n) FROM t WHERE offset <= 300"
        self.assert_refused(f"{place} 300", query, self.table)
        self.assert_refused(f"{place} 300: ", query, self.table, "--read=type.n=bigint")
        self.assertEqual(self.value("SELECT sum(n) FROM t WHERE offset > 301", self.table), 2000)
        self.assertEqual(self.value("SELECT value FROM t WHERE offset = 301", self.table, "--read=format=text"), "{broken")

    def test_records_outside_the_sample_widen_the_columns(self):
        self.fill(['{"n":1}'] * 300 + ['{"n":0.5,"late":true}'] + ['{"n":1}'] * 2000)
        self.assertEqual(self.value("SELECT sum(n) FROM t", self.table), 2300.5)
        [row] = self.rows("SELECT * FROM t WHERE offset = 300", self.table)
        self.assertIs(row["late"], True)
        self.assert_refused("type.FIELD=TYPE", "SELECT count(late) FROM t", self.table)
        self.assertEqual(self.value("SELECT count(late) FROM t", self.table, "--read=type.late=boolean"), 1)

    def test_each_query_of_a_prompt_has_its_own_offsets(self):
        self.fill(['{"n":1}'])
        with subprocess.Popen(
            [COMPUTE, "sql", "--format=json", self.table], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            text=True, env=self.environment(),
        ) as prompt:
            for total in 1, 2:
                print("SELECT sum(n) AS total FROM t;", file=prompt.stdin, flush=True)
                self.assertEqual(json.loads(prompt.stdout.readline()), {"total": total})
                store().produce(self.name, ['{"n":1}'])

    def test_a_deleted_topic_fails_no_query_of_another(self):
        self.fill(['{"n":1}'])
        other = f"{self.name}_other"
        store().create_topic(other, 1)
        store().produce(other, ['{"n":2}'])
        with subprocess.Popen(
            [COMPUTE, "sql", "--format=json", self.table, f"--table=u=topic:{other}"], stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, text=True, env=self.environment(),
        ) as prompt:
            print("SELECT sum(n) AS total FROM u;", file=prompt.stdin, flush=True)
            self.assertEqual(json.loads(prompt.stdout.readline()), {"total": 2})
            store().operate("topic", "delete", f"shop.{other}")
            answer, _ = prompt.communicate("SELECT sum(n) AS total FROM t;\n", SECONDS)
        self.assertEqual(json.loads(answer), {"total": 1})

    def test_deleted_records_are_not_asked_for(self):
        self.fill([json.dumps({"n": n}) for n in range(10)])
        admin = AdminClient(kafka_settings(store().shop))
        [deleted] = admin.delete_records([TopicPartition(f"shop.{self.name}", 0, 7)]).values()
        deleted.result(SECONDS)
        self.assertEqual(self.value("SELECT sum(n) FROM t", self.table), 24)

    def test_the_gap_of_a_restore_is_passed_over(self):
        self.fill(['{"n":1}'] * 10)
        folder = str(self.folder / "backup")
        topic = f"topic/shop.{self.name}"
        store().operate("backup", folder, f"--only={topic}")
        store().operate("topic", "delete", f"shop.{self.name}")
        store().operate("restore", folder, f"--only={topic}")
        producer = store().producer(**{"transactional.id": f"shop.{self.name}"})
        producer.init_transactions(SECONDS)
        producer.begin_transaction()
        producer.produce(f"shop.{self.name}", '{"n":100}')
        producer.flush(SECONDS)
        # The committed records end where the gap does.
        self.assertEqual(self.value("SELECT sum(n) FROM t", self.table), 10)
        producer.commit_transaction(SECONDS)
        until(lambda: self.value("SELECT sum(n) FROM t", self.table) == 110, "the transaction", SECONDS)
        self.assertGreater(self.value('SELECT max("offset") FROM t', self.table), 10**15)
        self.assertLess(self.offsets_read("n > 0"), 20)

    def test_rights_and_names(self):
        self.fill(['{"n":1}'])
        self.assert_refused("topic shop.missing: there is no such topic", "SELECT 1", "--table=t=topic:missing")
        self.assertNotIn("shop.missing", store().operate("topic", "list"))
        self.variables = store().application("billing")
        table = f"--table=t=topic:shop.{self.name}"
        self.assert_refused("no right to read it", "SELECT n FROM t", table)
        store().operate("app", "grant", "billing", "read", f"topic/shop.{self.name}")
        until(lambda: self.compute("sql", "SELECT n FROM t", table).returncode == 0, "the grant", SECONDS)
        self.variables |= {"KAFKA_SASL_PASSWORD": "wrong"}
        self.assert_refused("the login was refused", "SELECT n FROM t", table)

    def test_a_query_outlasts_the_death_of_a_member(self):
        self.fill([{"partition": n % 6, "value": json.dumps({"n": n})} for n in range(600)], partitions=6)
        host = store().hosts[1]
        store().operate("node", "can-stop", host)
        store().members[host].kill()
        store().members[host].wait()
        self.addCleanup(store().launch, host)
        self.assertEqual(self.value("SELECT sum(n) FROM t", self.table), sum(range(600)))
