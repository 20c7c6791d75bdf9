#!/usr/bin/env python3
"""Check Redis Cluster's protocol beside Valkey, and with the clients and tools that resharding.py does not use.

    proof/clients/redis/cluster.py [--valkey FOLDER] [--program QUORATE]

FOLDER has Valkey's programs. `clients.py --install` installs the clients, which get the variables HOST and PORT.
"""

import argparse
import os
import pathlib
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.processes import QUORATE, free_ports, progress, require, run, until
from proof.clients.redis.kits import COMMANDS, INSTALLED, SOURCES, Link
from proof.clients.redis.members import Members
from proof.clients.servers import START_SECONDS, Servers

# Each line has a connection of its own. The keys a, b and c are on different shards.
CONVERSATIONS = """\
CLUSTER KEYSLOT {a}b; CLUSTER KEYSLOT {}b; CLUSTER KEYSLOT; CLUSTER; CLUSTER what; CLUSTER REPLICAS x; CLUSTER LINKS
SET a 1; SET b 2; MSET {c}1 3 {c}2 4; MGET a b; MGET {c}2 {c}1; DEL a b; RENAME a b; DBSIZE; KEYS b; SCAN x
CLUSTER COUNTKEYSINSLOT 7365; CLUSTER GETKEYSINSLOT 3300 9; CLUSTER GETKEYSINSLOT 1 0; ASKING; READONLY; READWRITE
MULTI; INCR a; PING; EXEC; MULTI; INCR a; INCR b; EXEC; MULTI; MGET a b; EXEC; MULTI; GET; EXEC; MULTI; EXEC
EXEC; DISCARD; WATCH a; INCR a; MULTI; INCR a; EXEC; WATCH b; UNWATCH; INCR b; MULTI; INCR b; EXEC; WATCH a b
MULTI; INCR a; RESET; GET a; SELECT 0; CLIENT SETNAME n; CLIENT GETNAME; CLIENT REPLY x; CLIENT CACHING YES
SCRIPT LOAD return(1); EVAL return(KEYS[1]) 1 c; EVAL return(1) 2 a b; BLPOP x 0.01; BLPOP x y 0.01; WAIT 0 0
SSUBSCRIBE a b; SSUBSCRIBE a; SSUBSCRIBE b; SUBSCRIBE c; PING; GET a; SUNSUBSCRIBE a; SUNSUBSCRIBE; UNSUBSCRIBE; PING
SUNSUBSCRIBE; SPUBLISH a x; PUBLISH a x; PUBSUB SHARDNUMSUB a; FLUSHALL x; FLUSHALL; RANDOMKEY; DBSIZE; QUIT"""


class Valkey(Servers):
    """A cluster of one node."""

    def __init__(self, folder: str) -> None:
        super().__init__()
        self.port, bus = free_ports(2)
        flags = f"--bind 127.0.0.1 --port {self.port} --cluster-enabled yes --cluster-port {bus}".split()
        self.commands = [[f"{folder}/valkey-server", *flags, "--dir", str(self.folder)]]

    def prepare(self) -> None:
        with connect(self.port) as link:
            link.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
            until(lambda: b"cluster_state:ok" in link.call("CLUSTER", "INFO"), "Valkey's cluster", START_SECONDS)


def connect(port: int) -> Link:
    return until(lambda: Link(port), "a port", START_SECONDS, retried=(OSError,))


def create(members: Members, shards: int) -> int:
    port = free_ports(1)[0]
    flags = f"--shards={shards}", f"--port={port}", "--memory=192MB", "--no-password"
    members.operate("cache", "create", f"shards{shards}", *flags)
    return port


def reply(link: Link, request: str) -> object:
    try:
        return link.call(*request.split())
    except OSError as error:
        return str(error)


def compare(own_port: int, valkey_port: int) -> None:
    differences = []
    for line in CONVERSATIONS.splitlines():
        with connect(own_port) as own, connect(valkey_port) as valkey:
            replies = [(it, reply(own, it), reply(valkey, it)) for it in line.split("; ")]
        differences += [f"{it}: {got!r}, not {wanted!r}" for it, got, wanted in replies if got != wanted]
    require(not differences, "\n".join(differences))


def run_clients(valkey: str, port: int) -> None:
    host = "127.0.0.1"
    paths = f"PYTHONPATH={INSTALLED}/python", f"NODE_PATH={INSTALLED}/node/node_modules"
    for command in (
        [f"{valkey}/valkey-cli", "--cluster", "check", f"{host}:{port}"],
        [f"{valkey}/valkey-benchmark", "--cluster", "-h", host, "-p", str(port), "-n", "600", "-c", "6", "-t", "set,get"],
        [sys.executable, f"{SOURCES}/clustered.py"],
        ["node", f"{SOURCES}/clustered.cjs"],
        [*COMMANDS["java"][:-1], "Clustered"],
    ):
        progress(" ".join(map(os.path.basename, command)))
        run(["env", *paths, f"HOST={host}", f"PORT={port}", *command])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default=str(QUORATE), type=os.path.abspath)
    parser.add_argument("--valkey", default=f"{INSTALLED}/valkey/bin", metavar="FOLDER")
    options = parser.parse_args()
    with Members(options.program, 1) as members, Valkey(options.valkey) as valkey:
        compare(create(members, 3), valkey.port)
    with Members(options.program) as members:
        for shards in (6, 1):
            run_clients(options.valkey, create(members, shards))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
