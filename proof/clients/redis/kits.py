"""Installs and starts the programs of clients.py, jobs.py and sentinel.py, and has a minimal client of its own."""

import contextlib
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import uuid
from collections.abc import Iterator
from typing import Any, Self

from proof.clients.processes import ROOT, Command, Server, debian, run

SOURCES = pathlib.Path(__file__).resolve().with_name("programs")
INSTALLED = ROOT / "target/clients/cache"

# The programs, by the kit that installs them.
KITS = {
    "java": ["jedis", "lettuce", "redisson", "spring-session"],
    "go-redis": ["go-redis"],
    "go": ["rueidis", "asynq"],
    "rq": ["rq"],
    "python": ["celery", "dramatiq", "django-redis", "limits"],
    "node": ["node-redis", "bullmq"],
    "ruby": ["sidekiq"],
    "php": ["php-redis"],
    "exporter": ["redis_exporter"],
    "fakeredis": ["fakeredis"],
}
KIT_OF = {name: kit for kit, names in KITS.items() for name in names}

DEBIAN = {
    "ruby": ["ruby-sidekiq"],
    "php": ["php-cli", "php-predis", "php-redis"],
    "exporter": ["prometheus-redis-exporter"],
}
GO = {"go-redis": "client.go", "go": "."}
NPM = ["redis@6.4.0", "bullmq@6.9.14", "ioredis@6.2.0"]
PYPI = {
    "rq": ["rq"],
    "python": [*KITS["python"], "pymemcache", "valkey-glide-sync"],
    "fakeredis": ["fakeredis[lua]", "valkey", "pytest", "pytest-asyncio", "pytest-mock", "pytest-timeout"],
}

COMMANDS = {
    "java": ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{INSTALLED}/java:{INSTALLED}/java/*", "Client"],
    "go-redis": [f"{INSTALLED}/go-redis/client"],
    "go": [f"{INSTALLED}/go/client"],
    "rq": [sys.executable, f"{SOURCES}/libraries.py"],
    "python": [sys.executable, f"{SOURCES}/libraries.py"],
    "node": ["node", f"{SOURCES}/client.cjs"],
    "ruby": ["ruby", f"{SOURCES}/client.rb"],
    "php": ["php", f"{SOURCES}/client.php"],
    "exporter": ["prometheus-redis-exporter"],
    "fakeredis": [sys.executable, "-m", "pytest"],
}


def pip(verb: str, *words: str) -> None:
    run([sys.executable, "-m", "pip", verb, "--quiet", f"--constraint={SOURCES}/constraints.txt", *words])


def install(kit: str) -> None:
    folder = INSTALLED / kit
    shutil.rmtree(folder, ignore_errors=True)
    if kit in DEBIAN:
        debian(*DEBIAN[kit])
    elif kit in PYPI:
        pip("install", "--no-compile", f"--target={folder}", *PYPI[kit])
    elif kit == "node":
        run(["npm", "install", "--ignore-scripts", "--no-audit", f"--prefix={folder}", *NPM])
    elif kit in GO:
        run(["go", "build", "-C", str(SOURCES), "-buildvcs=false", "-o", f"{folder}/client", GO[kit]])
    elif kit == "java":
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
        run(["mvn", "--quiet", "--batch-mode", f"--file={SOURCES}/pom.xml", goal, f"-DoutputDirectory={folder}"])
        run(["javac", "-proc:none", "-cp", f"{folder}/*", "-d", str(folder), *map(str, SOURCES.glob("*.java"))])
    if kit == "fakeredis":
        pip("download", "--no-deps", "--no-binary=fakeredis", f"--dest={folder}", "fakeredis")


def new_prefix() -> str:
    return f"check{uuid.uuid4().hex[:12]}"


@contextlib.contextmanager
def started(name: str, words: Command, url: str, prefix: str, **options: Any) -> Iterator[Server]:
    """Runs a program in a process group of its own, and kills that group at the end."""
    kit = KIT_OF[name]
    paths = {"PYTHONPATH": f"{INSTALLED}/{kit}", "NODE_PATH": f"{INSTALLED}/node/node_modules"}
    environment = os.environ | paths | {"REDIS_URL": url, "PREFIX": prefix}
    process = subprocess.Popen([*COMMANDS[kit], *words], env=environment, start_new_session=True, **options)
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Link:
    """A connection in RESP2. An error reply is raised as an OSError."""

    def __init__(self, port: int, host: str = "127.0.0.1") -> None:
        self.socket = socket.create_connection((host, port), timeout=30)
        self.replies = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.replies.close()
        self.socket.close()

    def send(self, *words: bytes | str | int) -> None:
        encoded = [it if isinstance(it, bytes) else str(it).encode() for it in words]
        self.socket.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in encoded))

    def receive(self) -> Any:
        line = self.replies.readline()
        if not line.endswith(b"\r\n") or line.startswith(b"-"):
            raise OSError(line.decode().strip() or "the connection is closed")
        text = line[1:-2]
        if line.startswith(b"$"):
            return None if text == b"-1" else self.replies.read(int(text) + 2)[:-2]
        return [self.receive() for _ in range(int(text))] if line.startswith(b"*") else text

    def call(self, *words: bytes | str | int) -> Any:
        self.send(*words)
        return self.receive()
