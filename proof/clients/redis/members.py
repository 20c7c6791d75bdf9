"""A cluster without TLS whose members have addresses of their own, so that a cache has one port at all of them."""

from proof.clients.processes import Failure, free_ports, run, until
from proof.clients.servers import START_SECONDS, Servers


class Members(Servers):
    def __init__(self, program: str, count: int = 3) -> None:
        super().__init__()
        self.program = program
        client, peer = free_ports(2)
        self.hosts = [f"127.0.0.{at + 1}" for at in range(count)]
        self.endpoints = ",".join(f"http://{host}:{client}" for host in self.hosts)
        listed = ",".join(f"m{at}=http://{host}:{peer}" for at, host in enumerate(self.hosts))
        self.commands = [
            [
                program, "serve", f"--name=m{at}", f"--data-dir={self.folder}/m{at}", f"--initial-cluster={listed}",
                f"--listen-client-urls=http://{host}:{client}", f"--advertise-client-urls=http://{host}:{client}",
                f"--listen-peer-urls=http://{host}:{peer}", f"--initial-advertise-peer-urls=http://{host}:{peer}",
            ]
            for at, host in enumerate(self.hosts)
        ]

    def prepare(self) -> None:
        self.operate("endpoint", "health")

    def operate(self, *words: str) -> str:
        """Repeats a command until it succeeds."""
        command = [self.program, *words, "--endpoints", self.endpoints]
        return until(lambda: [run(command)], " ".join(words), START_SECONDS, 0.5, (Failure,), self.check_servers)[0]

    def restart(self, at: int) -> None:
        """Starts a member that was killed, and waits until the cluster can lose the next."""
        self.launch(at)
        self.operate("node", "can-stop", f"m{(at + 1) % len(self.hosts)}")
