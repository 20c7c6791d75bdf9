"""The load balancer of jobs.py. What it sees on the wire decides who has lost a job."""

import contextlib
import dataclasses
import itertools
import math
import re
import socket
import socketserver
import threading
import time

from proof.clients.processes import require


def jobs_in(data: bytes) -> list[int]:
    return [int(number) for number in re.findall(rb"job#(\d+)#", data)]


@dataclasses.dataclass
class Pop:
    """A BRPOP. Without a job, it has ended because the server closed the connection before a reply."""

    sent: float
    ended: float
    job: int | None = None


def taken_unanswered(missing: set[int], pops: list[Pop]) -> set[int]:
    """Returns the jobs that pops without a reply can have taken.

    Jobs leave the queue in the order of their numbers. So such a pop accounts for at most one job, which lies after all
    that were delivered before the pop was sent, and before all that were asked for after it had ended.
    """
    first = {pop.job: pop for pop in reversed(pops) if pop.job is not None}
    bounds = []
    for unanswered in (pop for pop in pops if pop.job is None):
        low = max((job for job, pop in first.items() if pop.ended < unanswered.sent), default=-1)
        high = min((job for job, pop in first.items() if pop.sent > unanswered.ended), default=math.inf)
        bounds.append((high, low))
    taken: set[int] = set()
    for high, low in sorted(bounds):
        taken.update(sorted(job for job in missing - taken if low < job < high)[:1])
    return taken


def check_planted_losses() -> None:
    pops = [Pop(0, 1, job=10), Pop(2, 3), Pop(4, 5, job=13)]
    for missing, taken in ({12}, {12}), ({11, 12}, {11}), ({9, 14}, set()):
        require(taken_unanswered(missing, pops) == taken, f"the checker misjudges {missing}")


class Relay(socketserver.ThreadingTCPServer):
    """Passes each connection to the next member."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, ports: list[int]) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.url = f"redis://127.0.0.1:{self.server_address[1]}"
        self.ports = itertools.cycle(ports)
        self.pops: list[Pop] = []
        # The jobs that Celery has popped, and whose copy in its hash `unacked` the server has acknowledged.
        self.copied: set[int] = set()


class Connection(socketserver.BaseRequestHandler):
    """Relies on what Sidekiq and Celery do: they send a request in one write, and then wait for its reply."""

    server: Relay

    def handle(self) -> None:
        self.pop_sent: float | None = None
        self.copying: list[int] = []
        self.reply = b""
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", next(self.server.ports))) as member:
            for end in member, self.request:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.pass_requests, args=[member], daemon=True).start()
            while data := member.recv(1 << 16):
                self.note_reply(data)
                self.request.sendall(data)
        if self.pop_sent is not None:
            self.server.pops.append(Pop(self.pop_sent, time.monotonic()))

    def pass_requests(self, member: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := self.request.recv(1 << 16):
                self.note_request(data)
                member.sendall(data)
        # The other direction stays open, so that a reply for which the client has not waited is still seen.
        with contextlib.suppress(OSError):
            member.shutdown(socket.SHUT_WR)

    def note_request(self, data: bytes) -> None:
        self.reply = b""
        self.copying = jobs_in(data) if b"\nHSET\r\n$7\r\nunacked\r" in data else []
        if b"\nBRPOP\r" in data.upper():
            self.pop_sent = time.monotonic()
        elif b"\nHDEL\r" in data:
            # Celery moves these jobs back to the queue.
            self.server.copied.difference_update(jobs_in(data))

    def note_reply(self, data: bytes) -> None:
        if self.pop_sent is not None:
            self.reply += data
            jobs = jobs_in(self.reply)
            if jobs:
                self.server.pops.append(Pop(self.pop_sent, time.monotonic(), jobs[0]))
            if jobs or self.reply.startswith((b"*-1", b"_", b"-")):
                self.pop_sent = None
        elif self.copying:
            self.reply += data
            if b"*2\r\n:" in self.reply:
                self.server.copied.update(self.copying)
