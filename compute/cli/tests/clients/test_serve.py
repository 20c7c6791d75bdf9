"""`quorate-compute serve`, with ADBC, pandas, Polars and JDBC."""

import concurrent.futures
import contextlib
import os
import pathlib
import resource
import signal
import socket
import ssl

import adbc_driver_manager
import pandas
import polars
import pyarrow as pa
from adbc_driver_flightsql import DatabaseOptions
from adbc_driver_manager import Error
from pyarrow import flight

from proof.clients.processes import ROOT, run, until

from .fixtures import SECONDS, Case

JDBC = os.environ.get("QUORATE_TEST_JDBC", f"{ROOT}/target/clients/flight")
PASSWORD = "a password of some length"
ENDLESS = "SELECT value FROM generate_series(1, 1000000000000)"
COUNT = "SELECT count(*) FROM visits"


def workers(server):
    tasks = pathlib.Path(f"/proc/{server.pid}/task").iterdir()
    found = []
    for task in tasks:
        with contextlib.suppress(FileNotFoundError):
            found += map(int, (task / "children").read_text().split())
    return found


def field(number, data):
    """A short field of a Protobuf message."""
    assert len(data) < 128
    return bytes([number << 3 | 2, len(data)]) + data


def ticket(query):
    kind = field(1, b"type.googleapis.com/arrow.flight.protocol.sql.TicketStatementQuery")
    return flight.Ticket(kind + field(2, field(1, field(1, query.encode()))))


class Serve(Case):
    def setUp(self):
        super().setUp()
        (self.folder / "visits.csv").write_text("Page,seconds,day\nx,5,2026-01-01\ny,20,2026-01-02\nz,30,\n")

    def visits(self, *flags):
        return self.serve("--table=visits=visits.csv", *flags)

    def begin(self, url, query):
        """Reads the first rows of an answer, and leaves the rest."""
        cursor = self.connect(url).cursor()
        self.addCleanup(cursor.close)
        cursor.execute(query)
        cursor.fetchone()
        return cursor

    def secure(self):
        """Returns the flags for TLS and a login."""
        run([
            "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=server", "-days", "1",
            "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", f"{self.folder}/key", "-out", f"{self.folder}/cert",
        ])
        (self.folder / "users").write_text(f"# Analysts\nada:{PASSWORD}\n")
        return "--cert-file=cert", "--key-file=key", "--users-file=users"

    def test_pandas_and_polars(self):
        connection = self.connect(self.visits()[1])
        query = "SELECT page, seconds FROM visits WHERE seconds > 10 ORDER BY 1"
        expected = {"Page": ["y", "z"], "seconds": [20, 30]}
        self.assertEqual(pandas.read_sql(query, connection).to_dict("list"), expected)
        self.assertEqual(polars.read_database(query, connection).to_dict(as_series=False), expected)
        self.assertEqual(len(pandas.read_sql_table("visits", connection)), 3)
        self.assertEqual(list(pandas.read_sql(f"{query} LIMIT 0", connection)), ["Page", "seconds"])

    def test_parameters_stay_values(self):
        connection = self.connect(self.visits()[1])
        query = "SELECT seconds FROM visits WHERE page = ? OR seconds > ? ORDER BY 1"
        self.assertEqual(self.fetch(connection, query, ("x", 25)), [(5,), (30,)])
        self.assertEqual(self.fetch(connection, query, ("x' OR '1' = '1", 99)), [])
        self.assertEqual(self.fetch(connection, "SELECT '?', $1 + 1", (1,)), [("?", 2)])
        self.assertEqual(self.fetch(connection, r"SELECT 'é', ? + 1, E'\\n\', \''", (1,)), [("é", 2, r"\n', '")])
        unused = "SELECT count(*) FROM visits a WHERE EXISTS (SELECT count(*) + ? FROM visits WHERE page = a.page) AND seconds = ?"
        self.assertEqual(self.fetch(connection, unused.replace("page", '"Page"'), (1, 5)), [(1,)])
        with self.assertRaisesRegex(Error, "either all as"):
            self.fetch(connection, "SELECT $1, ?", (1,))
        with self.assertRaisesRegex(Error, "2 parameters, but 1"):
            self.fetch(connection, query, ("x",))

    def test_tables_are_listed(self):
        connection = self.connect(self.visits()[1])
        self.assertEqual(connection.adbc_get_table_schema("visits").names, ["Page", "seconds", "day"])
        [catalog] = connection.adbc_get_objects().read_all().to_pylist()
        [table] = catalog["catalog_db_schemas"][0]["db_schema_tables"]
        self.assertEqual((table["table_name"], len(table["table_columns"])), ("visits", 3))
        self.assertIn("visits", str(self.fetch(connection, "SHOW TABLES")))
        self.assertEqual(len(self.fetch(connection, "DESCRIBE visits")), 3)

    def test_a_client_reaches_no_path(self):
        (self.folder / "secret.csv").write_text("word\nhidden\n")
        connection = self.connect(self.visits()[1])
        before = {path: path.read_bytes() for path in self.folder.iterdir() if path.suffix != ".log"}
        for statement in [
            "SELECT * FROM 'secret.csv'",
            f'SELECT * FROM "file://{self.folder}/secret.csv"',
            "SELECT * FROM read_csv('secret.csv')",
            "DESCRIBE 'secret.csv'",
            "CREATE EXTERNAL TABLE s STORED AS CSV LOCATION 'secret.csv'",
            "EXPLAIN ANALYZE CREATE EXTERNAL TABLE s STORED AS CSV LOCATION 'secret.csv'",
            "COPY visits TO 'copy.csv'",
            "EXPLAIN ANALYZE COPY visits TO 'copy.csv'",
            "SELECT 1; COPY visits TO 'copy.csv'",
            "INSERT INTO visits VALUES ('w', 1, NULL)",
            "SELECT * INTO other FROM visits",
            "SET datafusion.runtime.temp_directory = 'spilled'",
        ]:
            # A client may also send a statement without preparing it, or as an update.
            with self.subTest(statement), adbc_driver_manager.AdbcStatement(connection.adbc_connection) as direct:
                direct.set_sql_query(statement)
                self.assertRaises(Error, direct.execute_query)
                self.assertRaises(Error, direct.execute_update)
                self.assertRaises(Error, self.fetch, connection, statement)
        self.assertEqual({path: path.read_bytes() for path in self.folder.iterdir() if path.suffix != ".log"}, before)

    def test_each_query_sees_the_files_of_its_time(self):
        (self.folder / "other.csv").write_text("x\n1\n")
        connection = self.connect(self.visits("--table=other=other.csv")[1])
        (self.folder / "visits.csv").write_text("Visits\n\npage,seconds\na,1\nb,5\n")
        (self.folder / "other.csv").unlink()
        with connection.cursor() as cursor:
            cursor.execute("SELECT sum(seconds) FROM visits")
            answer = cursor.fetch_arrow_table()
        self.assertEqual(answer.column(0).to_pylist(), [6])
        self.assertIn(b'left out as a title or a comment ("Visits")', answer.schema.metadata[b"quorate.warnings"])
        with self.assertRaisesRegex(Error, "no file matches other.csv"):
            self.fetch(connection, "SELECT * FROM other")

    def test_a_late_value_does_not_break_a_long_answer(self):
        (self.folder / "visits.csv").write_text("n,text\n" + f"1,{'x' * 1000}\n" * 50_000 + "0.5,last\n")
        frame = pandas.read_sql("SELECT * FROM visits", self.connect(self.visits()[1]))
        self.assertEqual(frame["n"].sum(), 50_000.5)

    def test_an_answer_streams_and_ends_with_its_client(self):
        server, url = self.visits()
        cursor = self.begin(url, ENDLESS)
        self.assertEqual(len(workers(server)), 1)
        cursor.close()
        until(lambda: not workers(server), "the end of the query", SECONDS)
        # This one has sent nothing when its client gives up.
        impatient = self.connect(url, **{DatabaseOptions.TIMEOUT_FETCH.value: "2"})
        self.assertRaises(Error, self.fetch, impatient, f"SELECT sum(value % 7) FROM ({ENDLESS})")
        until(lambda: not workers(server), "the end of the query", SECONDS)

    def test_a_query_that_dies_is_an_error_of_its_client_alone(self):
        self.variables = {"RUST_BACKTRACE": "1"}
        server, url = self.visits("--memory=256")
        cursor = self.begin(url, ENDLESS)
        [worker] = workers(server)
        self.assertRaises(Error, self.fetch, self.connect(url), "SELECT " + "1 + " * 300_000 + "1")
        os.kill(worker, signal.SIGKILL)
        with self.assertRaisesRegex(Exception, "process has ended"):
            cursor.fetch_arrow_table()
        self.assertEqual(self.fetch(self.connect(url), COUNT), [(3,)])

    def test_a_client_that_does_not_read_makes_room(self):
        _, url = self.visits("--max-queries=1")
        cursor = self.begin(url, ENDLESS)
        self.assertEqual(self.fetch(self.connect(url), COUNT), [(3,)])
        with self.assertRaisesRegex(Exception, "was not read while other queries waited"):
            cursor.fetch_arrow_table()

    def test_one_client_leaves_room_for_another(self):
        server, url = self.visits("--max-queries=2")
        greedy = flight.connect(url)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            for _ in range(2):
                pool.submit(greedy.do_get, ticket(f"SELECT sum(value % 7) FROM ({ENDLESS})"))
            try:
                until(lambda: workers(server), "the first query", SECONDS)
                self.assertEqual(self.fetch(self.connect(url), COUNT), [(3,)])
            finally:
                self.end_group(server)

    def test_unread_answers_are_bounded(self):
        server, url = self.visits()
        other = self.begin(url, "SELECT value FROM generate_series(1, 3000000)")
        careless, unread = flight.connect(url), []
        for _ in range(6):
            with contextlib.suppress(flight.FlightError):
                unread.append(careless.do_get(ticket("SELECT repeat('x', 60000000)")))
            until(lambda: len(workers(server)) <= 1, "the end of the query", SECONDS)
        with self.assertRaises(flight.FlightError):
            unread[0].read_all()
        self.assertEqual(other.fetchall()[-1], (3_000_000,))

    def test_a_long_pattern_is_refused(self):
        connection = self.connect(self.visits()[1])
        for name in "table_name_filter", "db_schema_filter":
            with self.subTest(name), self.assertRaisesRegex(Exception, "may have 1 KiB"):
                connection.adbc_get_objects(**{name: "%_" * 1000}).read_all()

    def test_limits_of_a_query(self):
        connection = self.connect(self.visits("--memory=64", "--query-timeout=10")[1])
        for query, cause in [
            ("SELECT repeat(page, 70000000) FROM visits LIMIT 1", "more than 64 MiB"),
            ("SELECT cardinality(range(seconds * 40000000)) FROM visits LIMIT 1", "allocation failed"),
            (f"SELECT sum(value % 7) FROM ({ENDLESS})", "--query-timeout"),
        ]:
            with self.subTest(cause), self.assertRaisesRegex(Error, cause):
                self.fetch(connection, query)
        with self.assertRaisesRegex(Error, "may have 1 MiB"):
            self.fetch(connection, "SELECT length(?)", ("x" * 2**21,))

    def test_the_server_does_not_decompress_parameters(self):
        client = flight.connect(self.visits()[1])
        command = field(1, b"type.googleapis.com/arrow.flight.protocol.sql.CommandPreparedStatementQuery")
        descriptor = flight.FlightDescriptor.for_command(command + field(2, field(1, field(1, b"SELECT length($1)"))))
        row = pa.record_batch({"$1": ["x" * 2**21]})
        options = flight.FlightCallOptions(write_options=pa.ipc.IpcWriteOptions(compression="zstd"))
        writer, reader = client.do_put(descriptor, row.schema, options)
        with writer:
            writer.write(row)
            writer.done_writing()
            self.assertLess(len(reader.read()), 10_000)

    def with_few_descriptors(self, *flags):
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (128, limits[1]))
        try:
            return self.visits(*flags)[1]
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)

    def test_idle_connections_end_no_query(self):
        url = self.with_few_descriptors()
        cursor = self.begin(url, "SELECT value FROM generate_series(1, 20000000)")
        for _ in range(40):
            self.connect(url).adbc_get_table_types()
        self.assertEqual(cursor.fetch_arrow_table().column(0)[-1].as_py(), 20_000_000)

    def test_idle_connections_without_a_login_take_no_room(self):
        url = self.with_few_descriptors(*self.secure())
        login = {"username": "ada", "password": PASSWORD, DatabaseOptions.TLS_ROOT_CERTS.value: (self.folder / "cert").read_text()}
        cursor = self.connect(url, **login).cursor()
        self.addCleanup(cursor.close)
        cursor.execute("SELECT value FROM generate_series(1, 20000000)")
        tls = ssl.create_default_context(cafile=self.folder / "cert")
        for _ in range(150):
            plain = socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2])), timeout=10)
            self.enterContext(tls.wrap_socket(plain, server_hostname="127.0.0.1"))
        self.assertEqual(len(cursor.fetch_arrow_table()), 20_000_000)
        self.assertEqual(self.fetch(self.connect(url, **login), COUNT), [(3,)])

    def test_tls_and_logins(self):
        flags = self.secure()
        # An address of documentation, which no machine has: the refusal comes before any attempt to bind.
        for given in [], flags[:2], flags[2:]:
            self.assertIn("needs TLS and a login", self.compute("serve", "--host=192.0.2.1", *given).stderr)
        _, url = self.visits(*flags)
        trust = {DatabaseOptions.TLS_ROOT_CERTS.value: (self.folder / "cert").read_text()}
        self.assertEqual(self.fetch(self.connect(url, username="ada", password=PASSWORD, **trust), COUNT), [(3,)])
        forged = {DatabaseOptions.AUTHORIZATION_HEADER.value: "Bearer YWRhOg=="}
        for login in {}, {"username": "ada", "password": "wrong"}, {"username": "bob", "password": PASSWORD}, forged:
            with self.subTest(login), self.assertRaisesRegex(Error, "UNAUTHENTICATED"):
                self.fetch(self.connect(url, **login, **trust), COUNT)

    def test_a_table_that_cannot_be_read_stops_the_start(self):
        for table, cause in ("t=missing.csv", "no file matches missing.csv"), ("t=-", "is a pipe"):
            self.assertIn(cause, self.compute("serve", "--port=0", f"--table={table}").stderr)

    def test_jdbc(self):
        _, url = self.visits(*self.secure())
        url = url.replace("grpc+tls", "jdbc:arrow-flight-sql") + f"/?tlsRootCerts={self.folder}/cert"
        program = pathlib.Path(__file__).with_name("Jdbc.java")
        java = ["java", "--add-opens=java.base/java.nio=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow", "-cp", f"{JDBC}/*"]
        self.assertEqual(run([*java, str(program), url, "ada", PASSWORD]).splitlines(), [
            "tables: visits", "columns: Page seconds day", "keys:", "statement: x y z", "prepared: 2026-01-02", "refused",
        ])
