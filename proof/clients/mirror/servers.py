"""The mirrors and the nginx of benches/mirror/speed.py and clients.py. They need `mirror_network.isolate`."""

import contextlib
import dataclasses
import http.client
import itertools
import json
import os
import pathlib
import secrets
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from typing import Any

from proof.clients.mirror.network import LOOPBACK, Host
from proof.clients.processes import Command, Failure, Server, counter, require, until

MIB = 1 << 20
STEP_SECONDS = 180
SEEDS = 3
PORTS = itertools.count(10_000)

# What ends one case, but not the run.
FAILURES = Failure, OSError, http.client.HTTPException, subprocess.TimeoutExpired


@dataclasses.dataclass(frozen=True)
class Endpoint:
    """An HTTP server, and the host from which it is called."""

    address: str = LOOPBACK.address
    port: int = dataclasses.field(default_factory=lambda: next(PORTS))
    caller: Host = LOOPBACK

    def __str__(self) -> str:
        return f"{self.address}:{self.port}"

    def connect(self) -> socket.socket:
        with self.caller.entered():
            return socket.create_connection((self.address, self.port), STEP_SECONDS)

    def is_listening(self) -> bool:
        with contextlib.suppress(ConnectionRefusedError), self.connect():
            return True
        return False

    def request(self, method: str, path: str, body: bytes | None = None) -> tuple[int, bytes]:
        with contextlib.closing(http.client.HTTPConnection(self.address, self.port, STEP_SECONDS)) as connection:
            with self.caller.entered():
                connection.request(method, path, body)
            answer = connection.getresponse()
            return answer.status, answer.read()


def kill(process: Server) -> None:
    if process.returncode is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Site(contextlib.ExitStack):
    """A folder and processes, which end with the `with` block. The folder is their home, too."""

    def __init__(self) -> None:
        super().__init__()
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "TMPDIR": str(self.folder),
                            "LANG": "C.UTF-8", "DO_NOT_TRACK": "1", "AWS_EC2_METADATA_DISABLED": "true"}

    def write(self, name: str, content: str | bytes) -> pathlib.Path:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return path

    def start(self, name: str, command: Command, host: Host = LOOPBACK) -> Server:
        with host.entered(), (self.folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL,
                                       stdout=log, stderr=log, start_new_session=True)
        self.callback(kill, process)
        return process

    def until_ready(self, process: Server, is_ready: Callable[[], bool]) -> None:
        until(lambda: process.poll() is not None or is_ready(), str(process.args), STEP_SECONDS)
        if process.returncode is not None:
            raise Failure(f"{process.args!r} has ended\n{self.logs()}")

    def run(self, *words: object) -> str:
        """Returns the output and the error output of a command that must succeed."""
        command = list(map(str, words))
        code = self.start("command", command).wait(STEP_SECONDS)
        output = (self.folder / "command.log").read_text(errors="replace")
        require(code == 0, f"{' '.join(command)}: {output[-3000:]}")
        return output

    def logs(self) -> str:
        return "".join(f"--- {log.name}\n{log.read_text()[-1000:]}" for log in sorted(self.folder.glob("*.log")))


class Nginx:
    """Serves the site's folder `files`, unless the directives for the blocks `server` and `http` say otherwise."""

    def __init__(self, site: Site, host: Host = LOOPBACK, server: str = "", http: str = "") -> None:
        self.endpoint = Endpoint(host.address)
        name = f"nginx{self.endpoint.port}"
        self.sent = site.folder / f"{name}.sent"
        temporary = " ".join(f"{it}_temp_path {name};" for it in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        configuration = site.write(f"{name}.conf", f"""
            daemon off; user root; pid {name}.pid; worker_processes auto;
            events {{ worker_connections 1000; }}
            http {{
                sendfile on; log_format sent $body_bytes_sent; access_log {self.sent} sent; {temporary} {http}
                server {{ listen {self.endpoint} reuseport; root files; {server} }}
            }}""")
        process = site.start(name, ["nginx", "-e", "stderr", "-p", str(site.folder), "-c", str(configuration)], host)
        site.until_ready(process, self.endpoint.is_listening)

    def sent_bytes(self) -> int:
        """Returns the size of the answers that have ended since the last call."""
        # nginx logs an answer after it has sent it, or has noticed that the client is gone.
        time.sleep(0.5)
        total = sum(map(int, self.sent.read_text().split()))
        self.sent.write_text("")
        return total


@dataclasses.dataclass
class Mirror:
    process: Server
    endpoint: Endpoint

    def status(self) -> Any:
        code, body = self.endpoint.request("GET", "/.quorate/status")
        require(code == 200, f"{self.endpoint} answers {code} for its status")
        return json.loads(body)

    def megabytes(self, field: str) -> float:
        return counter(self.process, "status", field) * 1024 / 1e6


def is_ring(mirrors: list[Mirror]) -> bool:
    """Says whether each has the right successor and predecessor among them."""
    views = sorted((mirror.status()["ring"] for mirror in mirrors), key=lambda view: int(view["id"], 16))
    return all(
        view["member"] and view["successors"] and view["successors"][0]["id"] == after["id"]
        and after["predecessor"] and after["predecessor"]["id"] == view["id"]
        for view, after in itertools.pairwise([*views, views[0]])
    )


def start_ring(site: Site, program: str, hosts: list[Host], origin: Endpoint | None, *flags: str) -> list[Mirror]:
    """Starts mirrors of the origin, or else stores, all at once. Returns when they are one ring."""
    secret = site.write("ring.key", secrets.token_hex(32))
    secret.chmod(0o600)
    peers = [f"{host.address}:{next(PORTS)}" for host in hosts]
    mirrors = []
    for host, peer in zip(hosts, peers):
        endpoint = Endpoint(caller=host)
        name = f"mirror{endpoint.port}"
        service = f"--origin={endpoint.port}=http://{origin}" if origin else f"--store={endpoint.port}"
        command = [program, "mirror", service, f"--join={','.join(peers[:SEEDS])}", f"--secret-file={secret}",
                   f"--peer-address={peer}", f"--data-dir={site.folder / name}", *flags]
        mirrors.append(Mirror(site.start(name, command, host), endpoint))
    for mirror in mirrors:
        site.until_ready(mirror.process, mirror.endpoint.is_listening)
    until(lambda: is_ring(mirrors), "one ring", STEP_SECONDS, pause_seconds=0.25)
    return mirrors
