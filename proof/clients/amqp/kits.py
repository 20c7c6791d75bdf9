"""Starts the programs of clients.py and jobs.py with the libraries that install.sh has installed."""

import contextlib
import os
import pathlib
import signal
import subprocess
import sys
import uuid
from collections.abc import Iterator

from proof.clients.processes import ROOT, Command, Server

SOURCES = pathlib.Path(__file__).resolve().with_name("programs")
INSTALLED = ROOT / "target/clients/amqp"


def python(file: str, *words: str) -> Command:
    return [sys.executable, f"{SOURCES}/{file}", *words]


def new_prefix() -> str:
    return f"check{uuid.uuid4().hex[:12]}"


@contextlib.contextmanager
def started(command: Command, log: pathlib.Path, **variables: str) -> Iterator[Server]:
    """Runs a program in a process group of its own, and kills that group at the end."""
    paths = {"PYTHONPATH": f"{INSTALLED}/python:{SOURCES}", "NODE_PATH": f"{INSTALLED}/node/node_modules"}
    with log.open("ab") as file:
        process = subprocess.Popen(
            command, env=os.environ | paths | variables, stdout=file, stderr=file, start_new_session=True
        )
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def tail(log: pathlib.Path) -> str:
    return f"--- {log.name}\n{log.read_text(errors='replace')[-4000:]}"
