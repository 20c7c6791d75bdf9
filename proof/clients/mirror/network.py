"""The namespaces of benchmarks and of clients.py: a set for the whole run, and a network for each host in it."""

import contextlib
import ctypes
import dataclasses
import itertools
import os
import pathlib
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterator

from proof.clients.processes import run

LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNS = 0x0002_0000
CLONE_NEWUSER = 0x1000_0000
CLONE_NEWPID = 0x2000_0000
CLONE_NEWNET = 0x4000_0000
PR_SET_PDEATHSIG = 1

HOST_NUMBERS = itertools.count()


def system_call(name: str, *arguments: int) -> None:
    if getattr(LIBC, name)(*arguments):
        raise OSError(ctypes.get_errno(), f"{name}: {os.strerror(ctypes.get_errno())}")


def become_root_of_user_namespace() -> None:
    files = {"setgroups": "deny", "uid_map": f"0 {os.geteuid()} 1", "gid_map": f"0 {os.getegid()} 1"}
    system_call("unshare", CLONE_NEWUSER)
    for name, text in files.items():
        pathlib.Path("/proc/self", name).write_text(text)


def isolate() -> None:
    """Continues in a child with its own network, process ids, mounts and temporary folder.

    All ports are free there, and no other machine can be reached. When the child ends, the kernel removes its
    processes, links and mounts. The parent then removes the folder, and exits.
    """
    if os.geteuid():
        become_root_of_user_namespace()
    system_call("unshare", CLONE_NEWPID)
    folder = tempfile.mkdtemp(prefix="quorate-mirror-")
    if child := os.fork():
        for number in signal.SIGTERM, signal.SIGINT, signal.SIGHUP:
            signal.signal(number, lambda *_: os.kill(child, signal.SIGKILL))
        # The child is not reaped, so its id stays valid for the handlers.
        ended = os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)
        shutil.rmtree(folder)
        sys.exit(ended.si_status if ended and ended.si_code == os.CLD_EXITED else 143)
    system_call("prctl", PR_SET_PDEATHSIG, signal.SIGKILL)
    system_call("unshare", CLONE_NEWNET | CLONE_NEWNS)
    tempfile.tempdir = folder
    os.environ["PATH"] += ":/usr/sbin"
    run(["mount", "--make-rprivate", "/"])
    run(["mount", "--types=proc", "proc", "/proc"])
    run(["mount", "--types=tmpfs", "tmpfs", "/run"])
    ip("link set lo up")


def ip(*commands: str) -> None:
    run(["ip", "-batch", "-"], "\n".join(commands) + "\n")


@dataclasses.dataclass(frozen=True)
class Host:
    address: str
    # The name of its network namespace, and of the router's link to it.
    name: str | None = None

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Sockets and processes that this thread creates meanwhile belong to the host."""
        if not self.name:
            yield
            return
        with open("/proc/thread-self/ns/net") as previous, open(f"/run/netns/{self.name}") as own:
            system_call("setns", own.fileno(), CLONE_NEWNET)
            try:
                yield
            finally:
                system_call("setns", previous.fileno(), CLONE_NEWNET)


LOOPBACK = Host("127.0.0.1")


def limit(link: str, megabits: int | None) -> None:
    if megabits:
        # With a burst below 64 KiB, the kernel would spend its time on splitting TCP's large packets.
        run(["tc", "qdisc", "add", "dev", link, "root", "tbf", "rate", f"{megabits}mbit", "burst", "128kb", "latency", "50ms"])


def new_host(megabits: int | None = None, side: int = 0) -> Host:
    """Returns a host with this rate in each direction. `side` is 0 or 1, for `partitioned`.

    The run's own namespace routes between hosts. On a bridge, 64 of them would overflow a default ARP table.
    """
    number = next(HOST_NUMBERS)
    name = f"host{number}"
    host = Host(f"10.{side}.{number // 250}.{number % 250 + 1}", name)
    router = "10.2.0.1"
    pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    ip(f"netns add {name}", f"link add {name} type veth peer name uplink netns {name}",
       f"address add {router} peer {host.address} dev {name}", f"link set {name} up")
    limit(name, megabits)
    with host.entered():
        ip("link set lo up", f"address add {host.address} peer {router} dev uplink", "link set uplink up",
           f"route add default via {router}")
        limit("uplink", megabits)
    return host


def received_bytes(hosts: list[Host]) -> int:
    names = {f"{host.name}:" for host in hosts}
    links = map(str.split, pathlib.Path("/proc/net/dev").read_text().splitlines())
    return sum(int(fields[9]) for fields in links if fields[0] in names)


@contextlib.contextmanager
def partitioned() -> Iterator[None]:
    """The router silently drops all packets between the two sides."""
    rules = [f"from 10.{side}.0.0/16 to 10.{1 - side}.0.0/16 blackhole" for side in (0, 1)]
    ip(*(f"rule add {rule}" for rule in rules))
    try:
        yield
    finally:
        ip(*(f"rule delete {rule}" for rule in rules))
