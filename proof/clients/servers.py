"""Servers in a temporary folder. All listen on loopback only, and end with their `with` block."""

import os
import pathlib
import shutil
import subprocess
import tempfile

from proof.clients.processes import Failure, counter, cpu_seconds, free_ports, member_flags, run, until, url

START_SECONDS = 120


class Servers:
    """Processes with a temporary folder. Subclasses set `commands`."""

    commands: list[list[str]]

    def __init__(self):
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="quorate-bench-"))
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(("ETCD", "MINIO"))}
        self.processes = {}

    def __enter__(self):
        try:
            for at in range(len(self.commands)):
                self.launch(at)
            self.prepare()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for at in list(self.processes):
            self.kill(at)
        shutil.rmtree(self.folder)
        # So that the next server does not pay for this one's writes.
        os.sync()

    def prepare(self):
        raise NotImplementedError

    def launch(self, at):
        with (self.folder / f"{at}.log").open("a") as log:
            self.processes[at] = subprocess.Popen(self.commands[at], stdout=log, stderr=log, env=self.environment)

    def kill(self, at):
        process = self.processes.pop(at)
        process.kill()
        process.wait()

    def until_success(self, *command):
        def attempt():
            run(list(map(str, command)))
            return True

        try:
            until(attempt, "a command", START_SECONDS, 0.1, retried=(Failure,), check=self.check_servers)
        except Failure as failure:
            raise SystemExit(f"{failure}\n{self.logs()}") from None

    def check_servers(self):
        if any(process.poll() is not None for process in self.processes.values()):
            raise Failure(f"a server has ended\n{self.logs()}")

    def logs(self):
        return "".join(f"--- {log.name}\n{log.read_text()[-2000:]}" for log in sorted(self.folder.glob("*.log")))

    def cpu_seconds(self):
        return sum(map(cpu_seconds, self.processes.values()))

    def resident_bytes(self):
        return 1024 * sum(counter(process, "status", "VmRSS") for process in self.processes.values())


class Etcd(Servers):
    """Members that take etcd's flags. `quorate` is their client."""

    def __init__(self, command, quorate, members=3):
        super().__init__()
        clients = free_ports(members)
        peers = free_ports(members)
        self.quorate, self.endpoints = quorate, ",".join(map(url, clients))
        self.commands = [
            [*command, *member_flags(self.folder, at, client, dict(enumerate(peers)))] for at, client in enumerate(clients)
        ]

    def client_command(self, *words):
        return [self.quorate, *words, "--endpoints", self.endpoints]

    def prepare(self):
        self.until_success(*self.client_command("endpoint", "health"))
