"""A cluster of three members with TLS and the application `shop`, and the processes of `quorate-compute`."""

import atexit
import contextlib
import functools
import json
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import unittest

from adbc_driver_flightsql import dbapi
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from examples.shop.shop import kafka_settings
from proof.clients.processes import ROOT, Failure, free_ports, run, until

QUORATE = os.environ.get("QUORATE_TEST_PROGRAM", f"{ROOT}/target/debug/quorate")
COMPUTE = os.environ.get("QUORATE_TEST_COMPUTE", f"{ROOT}/compute/target/debug/quorate-compute")
SECONDS = 120

# No variable of the developer's own servers reaches a test.
ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "KAFKA_", "ETCDCTL_", "QUORATE_"))
}


def end(process):
    process.kill()
    process.wait()


class Store:
    def __init__(self):
        self.stack = contextlib.ExitStack()
        atexit.register(self.stack.close)
        self.folder = pathlib.Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        # The members have fixed ports, so a reserved port's number selects addresses that no other run uses.
        high, low = divmod(free_ports(1)[0], 256)
        self.hosts = [f"127.{high}.{low}.{at}" for at in (1, 2, 3)]
        self.members = {}
        for host in self.hosts:
            self.launch(host)
            until((self.folder / host / "admin.env").exists, f"the member {host}", SECONDS)
        self.operate("node", "can-stop", self.hosts[-1])
        self.shop = self.application("shop")

    def launch(self, host):
        verb = "init" if host == self.hosts[0] else "join"
        flags = [f"--data-dir={self.folder / host}", f"--address={host}", f"--token-file={self.folder}/token"]
        with (self.folder / f"{host}.log").open("a") as log:
            self.members[host] = subprocess.Popen([QUORATE, verb, *flags], stdout=log, stderr=log, env=ENVIRONMENT)
        self.stack.callback(end, self.members[host])

    def command(self, *words):
        return ["sh", "-ec", '. "$0"; exec "$@"', f"{self.folder}/{self.hosts[0]}/admin.env", QUORATE, *words]

    def operate(self, *words):
        command = self.command(*words)
        return until(lambda: [run(command)], " ".join(words), SECONDS, 1, retried=(Failure,))[0]

    def application(self, name):
        return json.loads(self.operate("app", "create", name, "--format=json"))

    def create_topic(self, name, partitions=1, **settings):
        admin = AdminClient(kafka_settings(self.shop))
        topic = NewTopic(f"shop.{name}", partitions, config={"retention.ms": "-1", **settings})
        admin.create_topics([topic])[f"shop.{name}"].result(SECONDS)

    def producer(self, **settings):
        return Producer(kafka_settings(self.shop) | {"enable.idempotence": True} | settings)

    def produce(self, name, records, **settings):
        """Each record is a value, or the arguments of `Producer.produce`."""
        producer, errors = self.producer(**settings), []
        for record in records:
            arguments = record if isinstance(record, dict) else {"value": record}
            producer.produce(f"shop.{name}", on_delivery=lambda error, _: error and errors.append(error), **arguments)
        assert (producer.flush(SECONDS), errors) == (0, [])


store = functools.cache(Store)


class Case(unittest.TestCase):
    """Runs `quorate-compute` in a folder of its own, with the variables in `self.variables`."""

    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.variables = {}

    def environment(self):
        return ENVIRONMENT | self.variables | {"TMPDIR": str(self.folder), "XDG_STATE_HOME": str(self.folder)}

    def compute(self, *words, text=""):
        return subprocess.run(
            [COMPUTE, *words], input=text, capture_output=True, text=True, check=False,
            timeout=SECONDS, cwd=self.folder, env=self.environment(),
        )

    def rows(self, query, *flags):
        done = self.compute("sql", query, "--format=json", *flags)
        self.assertEqual(done.returncode, 0, done.stderr)
        return [json.loads(line) for line in done.stdout.splitlines()]

    def value(self, query, *flags):
        [row] = self.rows(query, *flags)
        [value] = row.values()
        return value

    def assert_refused(self, cause, query, *flags):
        done = self.compute("sql", query, *flags)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        self.assertIn(cause, done.stderr)

    def start(self, name, ready, *words):
        """Returns the process, and the match of the pattern `ready` in its output."""
        path = self.folder / f"{name}.log"
        with path.open("w") as log:
            process = subprocess.Popen(
                [COMPUTE, *words], stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                cwd=self.folder, env=self.environment(), start_new_session=True,
            )
        self.addCleanup(self.end_group, process)

        def is_running():
            self.assertIsNone(process.poll(), path.read_text())

        return process, until(lambda: re.search(ready, path.read_text()), name, SECONDS, check=is_running)

    @staticmethod
    def end_group(process):
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    def start_cluster(self):
        """Returns two executors, each with the folder of its intermediate data."""
        self.start("scheduler", "leads", "scheduler", f"--folder={self.folder}")
        executors = []
        for name in "executor-1", "executor-2":
            (self.folder / name).mkdir()
            flags = "--cores=1", "--memory=256", f"--scratch={self.folder / name}"
            executors.append((self.start(name, "serves", "executor", *flags)[0], self.folder / name))
        return executors

    def serve(self, *flags):
        """Returns the server and its URL."""
        process, found = self.start("server", r"served at (\S+)\n", "serve", "--port=0", *flags)
        return process, found[1]

    def connect(self, url, **options):
        return self.enterContext(dbapi.connect(url, db_kwargs=options, autocommit=True))

    def fetch(self, connection, query, parameters=None):
        with connection.cursor() as cursor:
            cursor.execute(query, parameters)
            return cursor.fetchall()
