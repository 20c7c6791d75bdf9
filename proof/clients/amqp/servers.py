"""Three members of Quorate, or three nodes of RabbitMQ, with default settings and one virtual host."""

import contextlib
import http.client
import os
import pathlib
import secrets
import socket

from proof.clients.processes import ROOT, SERVERS, Command, counter, free_ports, member_flags, program, until, url
from proof.clients.servers import START_SECONDS, Servers

RABBITMQ = ROOT / "target/clients/rabbitmq"
# What rabbitmqctl needs to find the nodes.
CONTROL_VARIABLES = "PATH", "CONDA_PREFIX", "HOME", "ERL_EPMD_ADDRESS", "ERL_EPMD_PORT", "RABBITMQ_ERLANG_COOKIE"


class Brokers(Servers):
    """The first processes serve AMQP at `ports`."""

    def __init__(self) -> None:
        super().__init__()
        self.ports = free_ports(SERVERS)

    def url(self, at: int) -> str:
        return f"amqp://guest:guest@127.0.0.1:{self.ports[at]}/%2F"

    def leader(self) -> int:
        """Returns the position of a server that leads the queues which its own clients declare."""
        raise NotImplementedError

    def resident(self, at: int, field: str = "VmRSS") -> int:
        return 1024 * counter(self.processes[at], "status", field)

    def await_ports(self) -> None:
        def are_open() -> bool:
            for port in self.ports:
                socket.create_connection(("127.0.0.1", port)).close()
            return True

        until(are_open, "the ports of AMQP", START_SECONDS, 0.2, (OSError,), self.check_servers)


class Quorate(Brokers):
    def __init__(self, quorate: str) -> None:
        super().__init__()
        self.quorate = quorate
        self.client_ports = free_ports(SERVERS)
        peers = dict(enumerate(free_ports(SERVERS)))
        self.commands = [
            [quorate, "serve", *member_flags(self.folder, at, client, peers), f"--listen-amqp-urls={url(self.ports[at])}"]
            for at, client in enumerate(self.client_ports)
        ]

    def prepare(self) -> None:
        endpoints = f"--endpoints={','.join(map(url, self.client_ports))}"
        self.until_success(self.quorate, "endpoint", "health", endpoints)
        self.until_success(self.quorate, "vhost", "create", "default", endpoints)
        self.await_ports()

    def is_leader(self, at: int) -> bool:
        """Only the leader of a virtual host reports its metrics."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.client_ports[at], timeout=30)) as connection:
            connection.request("GET", "/metrics")
            return b'\nquorate_amqp_queues{vhost="default"}' in connection.getresponse().read()

    def leader(self) -> int:
        return until(lambda: list(filter(self.is_leader, self.processes)), "a leader", START_SECONDS, check=self.check_servers)[0]


class RabbitMQ(Brokers):
    """Runs conda-forge's package from the folder of its environment."""

    def __init__(self, installed: pathlib.Path) -> None:
        super().__init__()
        self.installed = installed.resolve()
        self.nodes = [f"m{at}@localhost" for at in range(SERVERS)]
        mapper_port, *distribution_ports = free_ports(1 + SERVERS)
        self.environment |= {
            "PATH": f"{self.installed}/bin:{os.environ['PATH']}",
            "CONDA_PREFIX": str(self.installed),
            "HOME": str(self.folder),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(mapper_port),
            "RABBITMQ_ERLANG_COOKIE": secrets.token_hex(),
            "RABBITMQ_MNESIA_BASE": f"{self.folder}/data",
            "RABBITMQ_LOG_BASE": f"{self.folder}/logs",
            "RABBITMQ_ENABLED_PLUGINS_FILE": f"{self.folder}/plugins",
            # With this, the script replaces itself with Erlang's process, which can then be measured and killed.
            "RUNNING_UNDER_SYSTEMD": "true",
        }
        self.commands = [self.node_command(at, port) for at, port in enumerate(distribution_ports)]
        # Otherwise the first node would start Erlang's port mapper as a daemon, which stays.
        self.commands.append([self.tool("epmd")])

    def tool(self, name: str) -> str:
        return program(f"{self.installed}/bin/{name}")

    def node_command(self, at: int, distribution_port: int) -> Command:
        settings = [
            f"listeners.tcp.1 = 127.0.0.1:{self.ports[at]}",
            "distribution.listener.interface = 127.0.0.1",
            "cluster_formation.peer_discovery_backend = classic_config",
            *(f"cluster_formation.classic_config.nodes.{number} = {node}" for number, node in enumerate(self.nodes, 1)),
        ]
        file = self.folder / f"m{at}.conf"
        file.write_text("".join(f"{line}\n" for line in settings))
        return [
            "env", f"RABBITMQ_NODENAME={self.nodes[at]}", f"RABBITMQ_DIST_PORT={distribution_port}",
            f"RABBITMQ_CONFIG_FILE={file}", self.tool("rabbitmq-server"),
        ]

    def prepare(self) -> None:
        self.await_ports()
        # Nodes that had not joined would measure quorum queues with a single replica.
        variables = [f"{name}={self.environment[name]}" for name in CONTROL_VARIABLES]
        self.until_success("env", *variables, self.tool("rabbitmqctl"), "--node", self.nodes[0], "await_online_nodes", SERVERS)

    def leader(self) -> int:
        return 0
