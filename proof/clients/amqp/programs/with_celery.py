"""Celery's checks for clients.py, and its roles for jobs.py."""

import contextlib
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import celery.exceptions
from celery import Celery
from common import PREFIX, URL, WAIT_SECONDS, paced_tasks, record, run_task, same

SCHEDULED_TASKS = 50
# This is longer than the check runs, so the scheduled tasks never free their places in the prefetch window.
COUNTDOWN_SECONDS = 600
PLAIN_TASK_SECONDS = 3

WORKER = ["worker", "--concurrency=2", "--loglevel=INFO"]

app = Celery("with_celery", broker=URL, backend="rpc://")
app.conf.task_default_queue = PREFIX


@app.task(bind=True)
def square(task: Any, number: int) -> int:
    if number == 3 and not task.request.retries:
        raise task.retry(countdown=0.1)
    return number * number


@app.task(ignore_result=True)
def job(number: int) -> None:
    run_task(number)


@contextlib.contextmanager
def worker() -> Iterator[None]:
    with subprocess.Popen([sys.executable, __file__, "work"]) as process:
        try:
            same(square.delay(2).get(WAIT_SECONDS), 4)
            yield
        finally:
            process.terminate()


def results() -> None:
    with worker():
        pending = [square.delay(number) for number in range(10)]
        same([it.get(WAIT_SECONDS) for it in pending], [number * number for number in range(10)])
        same((square.s(2) | square.s())().get(WAIT_SECONDS), 16)
        same(type(square.delay(None).get(WAIT_SECONDS, propagate=False)), TypeError)
        same(len(app.control.ping(timeout=WAIT_SECONDS, limit=1)), 1)


def scheduled() -> None:
    """A worker holds scheduled tasks unacknowledged, and must raise its prefetch count for each of them."""
    with worker():
        for number in range(SCHEDULED_TASKS):
            square.apply_async([number], countdown=COUNTDOWN_SECONDS)
        try:
            same(square.delay(5).get(PLAIN_TASK_SECONDS), 25)
        except celery.exceptions.TimeoutError:
            sys.exit("the plain task is delayed")
        [held] = app.control.inspect(timeout=WAIT_SECONDS, limit=1).scheduled().values()
        same(len(held), SCHEDULED_TASKS)


def work() -> None:
    app.worker_main(WORKER)


def produce() -> None:
    app.conf.broker_transport_options = {"confirm_publish": True}
    for number in paced_tasks():
        job.delay(number)
        record("sent", number)


if __name__ == "__main__":
    {role.__name__: role for role in (results, scheduled, work, produce)}[sys.argv[1]]()
