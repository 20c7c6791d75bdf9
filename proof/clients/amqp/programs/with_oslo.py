"""The roles of oslo.messaging for jobs.py. A task is a call, so its reply must arrive, too."""

import concurrent.futures
import logging
import sys
import time
import urllib.parse

import oslo_messaging
from common import PREFIX, TASK_SECONDS, URL, journal, paced_tasks, record, run_task, same
from oslo_config import cfg

CALLERS = 4

logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
hosts = ",".join(urllib.parse.urlsplit(url).netloc for url in URL.split(";"))
transport = oslo_messaging.get_rpc_transport(cfg.CONF, f"rabbit://{hosts}/")


class Endpoint:
    def square(self, _context: object, number: int) -> int:
        run_task(number)
        return number * number


def work() -> None:
    server = oslo_messaging.get_rpc_server(transport, oslo_messaging.Target(topic=PREFIX, server="worker"), [Endpoint()])
    server.start()
    journal("listening").touch()
    server.wait()


def produce() -> None:
    # Only the server declares its queue, and a call before that would be dropped.
    while not journal("listening").exists():
        time.sleep(TASK_SECONDS)
    client = oslo_messaging.get_rpc_client(transport, oslo_messaging.Target(topic=PREFIX))

    def call(number: int) -> None:
        same(client.call({}, "square", number=number), number * number)
        record("sent", number)

    with concurrent.futures.ThreadPoolExecutor(CALLERS) as pool:
        list(pool.map(call, paced_tasks()))


if __name__ == "__main__":
    {"work": work, "produce": produce}[sys.argv[1]]()
