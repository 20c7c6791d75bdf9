"""What all checks and benchmarks need to run servers: command lines, ports, waiting and processor time."""

import fcntl
import functools
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping

ROOT = pathlib.Path(__file__).resolve().parents[2]
QUORATE = ROOT / "target/release/quorate"

# All members and commands that a check starts share one admin token.
os.environ.setdefault("QUORATE_ADMIN_TOKEN_FILE", str(ROOT / "proof/harness/admin.token"))

SERVERS = 3
TIMEOUT_SECONDS = 900
REPORT_SECONDS = 20

# These lie below the ports of outgoing connections. A process tries each only once.
UNTRIED_PORTS = iter(range(10_000, 32_000))

Server = subprocess.Popen[bytes]
Command = list[str]


class Failure(Exception):
    """A wrong result, or a step that did not work."""


def require(condition: object, failure: str) -> None:
    if not condition:
        raise Failure(failure)


def progress(text: str) -> None:
    print(f"  {time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)


def run(command: Command, text: str = "") -> str:
    done = subprocess.run(command, input=text, check=False, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    require(done.returncode == 0, f"{' '.join(command)}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


def program(name: str) -> str:
    """The path of a program, which is looked for on PATH if it is only a name."""
    found = shutil.which(name)
    if not found:
        raise SystemExit(f"there is no program {name}")
    return found


def debian(*packages: str) -> None:
    run([f"{ROOT}/.ci/debian", *packages])


def url(port: int, scheme: str = "http") -> str:
    return f"{scheme}://127.0.0.1:{port}"


@functools.cache
def port_locks() -> int:
    """Opens the file that has a byte for each port. It ignores TMPDIR, in which two scripts may differ."""
    return os.open(f"/tmp/quorate-ports-{os.getuid()}.lock", os.O_CREAT | os.O_WRONLY | os.O_NOFOLLOW, 0o600)


def free_ports(count: int, distance: int = 0) -> list[int]:
    """Reserves consecutive ports until this process ends, so that no other script takes those of a killed member.

    Also reserves the ports at `distance` above them, where `quorate dev` serves another protocol.
    """
    locks = port_locks()
    ports: list[int] = []
    while len(ports) < count:
        port = next(UNTRIED_PORTS, 0)
        require(port, "no free ports")
        try:
            for needed in port, port + distance:
                fcntl.lockf(locks, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, needed)
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", needed))
            ports.append(port)
        except OSError:
            ports.clear()
    return ports


def member_flags(
    folder: pathlib.Path | str, at: int, client_port: int, peer_ports: Mapping[int, int], scheme: str = "http"
) -> Command:
    """The flags of member `m{at}`, for `quorate serve` or etcd. `peer_ports` has the initial cluster, by position."""
    client = url(client_port, scheme)
    peer = url(peer_ports[at], scheme)
    listed = ",".join(f"m{other}={url(port, scheme)}" for other, port in peer_ports.items())
    return [
        f"--name=m{at}", f"--data-dir={folder}/m{at}", f"--initial-cluster={listed}",
        f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
    ]


def until[T](
    attempt: Callable[[], T],
    what: str,
    seconds: float,
    pause_seconds: float = 0.05,
    retried: tuple[type[Exception], ...] = (),
    check: Callable[[], None] = lambda: None,
) -> T:
    """Returns the first result that is true. `check` runs before each attempt, and its errors are never retried."""
    begun = reported = time.monotonic()
    while True:
        check()
        reason = ""
        try:
            if result := attempt():
                return result
        except retried as failure:
            reason = f": {failure}"
        now = time.monotonic()
        require(now < begun + seconds, f"timed out after {seconds} s waiting for {what}{reason}")
        if now > reported + REPORT_SECONDS:
            progress(f"waiting for {what}{reason}")
            reported = now
        time.sleep(pause_seconds)


def cpu_seconds(server: Server) -> float:
    """User and system time of all threads, without child processes."""
    fields = pathlib.Path(f"/proc/{server.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def counter(server: Server, file: str, name: str) -> int:
    """Reads a field of a file in /proc/PID. Sizes are in KiB in `status`, and in bytes in `io`."""
    text = pathlib.Path(f"/proc/{server.pid}/{file}").read_text()
    return int(f"\n{text}".split(f"\n{name}:")[1].split()[0])
