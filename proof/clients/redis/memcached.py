#!/usr/bin/env python3
"""Check the Memcached port of a plain and of a sharded cache.

    proof/clients/redis/memcached.py [--program QUORATE] [--seed N] [--steps N] [--only CHECK...]

protocol   `memccapable -a`, and random requests beside the memcached on the PATH; the newer flags need 1.6.45
failover   pymemcache, Django and PHP's sessions, while each member in turn is killed, and after a resharding
access     which certificates reach an application's cache, on a member of `quorate init`

`clients.py --install` installs the clients. The packages memcached, libmemcached-tools and php-memcached are needed, too.
"""

import argparse
import contextlib
import json
import os
import pathlib
import signal
import ssl
import subprocess
import sys
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.processes import QUORATE, Command, Failure, free_ports, progress, require, run, until
from proof.clients.redis.kits import INSTALLED, SOURCES
from proof.clients.redis.members import Members
from proof.clients.redis.memcached_differential import Peer, compare
from proof.clients.redis.sentinel import Check

CACHES = {"plain": [], "sharded": ["--shards=3"]}
CHECKS = ["protocol", "failover", "access"]
WAIT_SECONDS = 60
PROGRAMS = [
    ["env", f"PYTHONPATH={INSTALLED}/python", sys.executable, f"{SOURCES}/items.py"],
    ["php", f"{SOURCES}/items.php"],
]


def spawn(stack: contextlib.ExitStack, command: Command) -> subprocess.Popen[bytes]:
    process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0))
    stack.callback(process.kill)
    return process


def connect(port: int, host: str = "127.0.0.1") -> Peer:
    return until(lambda: Peer(port, host), f"the port {port}", WAIT_SECONDS, retried=(OSError,))


def check_protocol(port: int, seed: int, steps: int) -> None:
    with contextlib.ExitStack() as stack:
        other = free_ports(1)[0]
        # Whether `decr` pads a number depends on the references to its item, which these threads also hold.
        threads = "--extended=no_lru_maintainer,no_lru_crawler"
        spawn(stack, ["memcached", "--user=nobody", "--listen=127.0.0.1", f"--port={other}", threads])
        compare(connect(other), connect(port), seed, steps)
    run(["memccapable", "-a", "-h", "127.0.0.1", "-p", str(port), "-t", "30"])


def check_failover(members: Members, ports: list[int], victim: int, shards: int) -> None:
    """The clients keep their connections to a member that survives. None of their requests may fail."""
    host = members.hosts[victim - 1]
    with contextlib.ExitStack() as stack:
        clients = [spawn(stack, [*program, f"{host}:{port}"]) for port in ports for program in PROGRAMS]

        def run_round(number: int) -> None:
            for client in clients:
                assert client.stdin and client.stdout
                client.stdin.write(b"\n")
                require(client.stdout.readline() == b"%d\n" % number, f"round {number} has failed: {client.args!r}")

        run_round(1)
        members.kill(victim)
        run_round(2)
        members.restart(victim)
        members.operate("cache", "set", "sharded", f"--shards={shards}", "--no-wait")
        for number in range(3, 8):
            run_round(number)
        members.operate("cache", "set", "sharded", f"--shards={shards}")
        run_round(8)


def issue_certificate(folder: pathlib.Path, user: str) -> None:
    run([
        "openssl", "req", "-x509", "-noenc", "-newkey", "ed25519", "-subj", f"/CN={user}",
        "-addext", "basicConstraints=CA:FALSE", "-CA", f"{folder}/ca.pem", "-CAkey", f"{folder}/ca-key.pem",
        "-out", f"{folder}/{user}.pem", "-keyout", f"{folder}/{user}-key.pem",
    ])


def check_access(check: Check) -> None:
    host = check.hosts[0]
    folder = check.folder / host / "tls"
    port = free_ports(1)[0]
    check.launch(host)
    logins = {}
    for name in "shop", "other":
        url = json.loads(check.operate("app", "create", name, "--format=json"))["REDIS_URL"]
        logins[name] = urllib.parse.urlsplit(url).username
        issue_certificate(folder, logins[name])
    check.operate("cache", "set", "shop", f"--memcached-port={port}")

    def connect_as(user: str | None) -> Peer:
        context = ssl.create_default_context(cafile=folder / "ca.pem")
        if user:
            context.load_cert_chain(folder / f"{user}.pem", folder / f"{user}-key.pem")
        peer = connect(port, host)
        peer.socket = context.wrap_socket(peer.socket, server_hostname=host)
        return peer

    def is_refused(peer: Peer) -> bool:
        peer.socket.sendall(b"mg k\r\n")
        return peer.socket.recv(1000).startswith(b"CLIENT_ERROR unauthenticated")

    for user in "admin", logins["shop"]:
        require(connect_as(user).ask(f"ms k 500000\r\n{'x' * 500_000}") == "HD\r\n", f"{user} cannot write")
    require(is_refused(connect_as(None)) and is_refused(connect_as(logins["other"])), "a stranger gets in")
    check.operate("app", "grant", "other", "admin", "cache/shop")
    guest = connect_as(logins["other"])
    require(guest.ask("mg k s") == "HD s500000\r\n", "a grant has no effect")
    check.operate("app", "revoke", "other", "cache/shop")
    until(lambda: is_refused(guest), "the revocation", 10)


def run_checks(members: Members, options: argparse.Namespace) -> None:
    ports = free_ports(len(CACHES))
    for port, (name, flags) in zip(ports, CACHES.items(), strict=True):
        own = f"--port={free_ports(1)[0]}", f"--memcached-port={port}"
        members.operate("cache", "create", name, "--memory=128MB", "--no-password", *own, *flags)
        for host in members.hosts:
            connect(port, host)
        if "protocol" in options.only:
            check_protocol(port, options.seed, options.steps)
            progress(f"{name}: memccapable passes, and {options.steps} steps have Memcached's replies")
    if "failover" in options.only:
        for victim, shards in enumerate([4, 2, 3]):
            check_failover(members, ports, victim, shards)
            progress(f"the clients have survived a kill of m{victim}, and a change to {shards} shards")
    if "access" in options.only:
        with Check(members.program, members.folder) as check:
            check_access(check)
        progress("only the certificates of root, of the owner and of a guest get in")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default=str(QUORATE), type=os.path.abspath)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=4000)
    parser.add_argument("--only", nargs="+", choices=CHECKS, default=CHECKS)
    options = parser.parse_args()
    with Members(options.program) as members:
        try:
            run_checks(members, options)
        except (Failure, OSError) as failure:
            raise SystemExit(f"{members.logs()}\n{failure}") from None


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
