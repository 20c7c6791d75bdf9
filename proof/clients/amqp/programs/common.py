"""What the Python programs of clients.py and jobs.py share. These two describe the variables."""

import os
import pathlib
import time
from collections.abc import Iterator

URL = os.environ["AMQP_URL"]
PREFIX = os.environ["PREFIX"]
WAIT_SECONDS = 30

TASK_SECONDS = 0.01
# The producer stays this far ahead of the worker, so that a kill meets messages that are sent, ready and held.
BACKLOG_TASKS = 100


def same(found: object, expected: object) -> None:
    assert found == expected, f"found {found!r}, expected {expected!r}"


def journal(event: str) -> pathlib.Path:
    return pathlib.Path(os.environ["JOURNAL"], event)


def record(event: str, number: int) -> None:
    """Appends a line in one write, so that threads and processes can share the file."""
    with journal(event).open("a") as file:
        file.write(f"{number}\n")


def paced_tasks() -> Iterator[int]:
    for number in range(int(os.environ["TASKS"])):
        while number - journal("finished").read_text().count("\n") >= BACKLOG_TASKS:
            time.sleep(TASK_SECONDS)
        yield number


def run_task(number: int) -> None:
    time.sleep(TASK_SECONDS)
    record("finished", number)
