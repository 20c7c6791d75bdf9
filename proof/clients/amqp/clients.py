#!/usr/bin/env python3
"""Check RabbitMQ's clients, with their default settings, against a virtual host.

    proof/clients/amqp/install.sh
    proof/clients/amqp/clients.py --url amqp://USER:PASSWORD@HOST:PORT/VHOST [--peer-url URL] [--only NAME...]

The peer is a RabbitMQ 4. Each check runs there first, which proves its expectations. Needs Node.js, a JDK and Debian's
amqp-tools. Use disposable servers, because the checks leave queues and exchanges behind.

The programs in proof/clients/amqp/programs exit with 0 if their check passes. The variable AMQP_URL has their server,
and PREFIX a new name for their queues and exchanges.
"""

import argparse
import pathlib
import signal
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.amqp.kits import INSTALLED, SOURCES, new_prefix, python, started, tail
from proof.clients.processes import Command, Failure, require

CHECK_SECONDS = 120

CHECKS = {
    "pika": python("with_pika.py"),
    "aio-pika": python("with_aio_pika.py"),
    "amqplib": ["node", f"{SOURCES}/client.cjs"],
    "amqp-tools": [f"{SOURCES}/tools.sh"],
    "spring": ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{INSTALLED}/spring/*", f"{SOURCES}/Spring.java"],
    "celery": python("with_celery.py", "results"),
    "celery-scheduled": python("with_celery.py", "scheduled"),
}

# Celery raises the prefetch count of a running consumer only for RabbitMQ 3. So the peer shows that this check can fail.
PEER_FAILURES = {"celery-scheduled": "the plain task is delayed"}


def execute(command: Command, url: str, expected_failure: str | None = None) -> None:
    with tempfile.TemporaryDirectory(prefix="quorate-amqp-") as folder:
        log = pathlib.Path(folder, "output")
        with started(command, log, AMQP_URL=url, PREFIX=new_prefix()) as process:
            try:
                outcome = f"exit code {process.wait(CHECK_SECONDS)}"
            except subprocess.TimeoutExpired:
                outcome = f"no result in {CHECK_SECONDS} s"
        if expected_failure:
            is_reported = expected_failure in log.read_text(errors="replace").splitlines()
            require(is_reported, f'{outcome}, but not the expected failure "{expected_failure}"\n{tail(log)}')
        else:
            require(process.returncode == 0, f"{outcome}\n{tail(log)}")


def passes(name: str, url: str, peer_url: str | None) -> bool:
    begun = time.monotonic()
    server = peer_url
    try:
        if server:
            execute(CHECKS[name], server, PEER_FAILURES.get(name))
        server = url
        execute(CHECKS[name], server)
    except (Failure, OSError) as failure:
        print(f"{name}: FAILED at {server}: {failure}", flush=True)
        return False
    print(f"{name}: passed in {time.monotonic() - begun:.1f} s", flush=True)
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--url", required=True)
    parser.add_argument("--peer-url")
    parser.add_argument("--only", nargs="+", choices=list(CHECKS), metavar="NAME", help=", ".join(CHECKS))
    options = parser.parse_args()
    if failed := [name for name in options.only or CHECKS if not passes(name, options.url, options.peer_url)]:
        raise SystemExit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
