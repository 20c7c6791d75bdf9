"""Dramatiq's roles for jobs.py."""

import os
import sys

import dramatiq
from common import PREFIX, URL, paced_tasks, record, run_task
from dramatiq.brokers.rabbitmq import RabbitmqBroker

dramatiq.set_broker(RabbitmqBroker(url=URL, confirm_delivery=True))


@dramatiq.actor(queue_name=PREFIX)
def job(number: int) -> None:
    run_task(number)


def work() -> None:
    os.execl(sys.executable, sys.executable, "-m", "dramatiq", "with_dramatiq", "--processes=1", "--threads=2")


def produce() -> None:
    for number in paced_tasks():
        job.send(number)
        record("sent", number)


if __name__ == "__main__":
    {"work": work, "produce": produce}[sys.argv[1]]()
