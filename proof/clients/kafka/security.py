#!/usr/bin/env python3
"""Check SCRAM, ACLs and the port for passwords with kcat and Kafka's tools, on one member with TLS.

    proof/clients/kafka/security.py JARS

Listens on loopback only, and ends what it has started.
"""

import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.kafka.servers import argument_parser
from proof.clients.processes import (
    TIMEOUT_SECONDS,
    Command,
    Failure,
    free_ports,
    member_flags,
    require,
    run,
    until,
    url,
)

CONFIGS = "org.apache.kafka.tools.ConfigCommand"
ACLS = "org.apache.kafka.tools.AclCommand"


class Member:
    """One certificate is the authority's, the member's and that of the user root."""

    def __init__(self, program: pathlib.Path, jars: pathlib.Path, work: pathlib.Path) -> None:
        self.program = str(program)
        self.jars = jars
        self.work = work
        self.client_port, self.peer_port, self.strict_port, self.password_port = free_ports(4)
        self.certificate = f"{work}/certificate.pem"
        self.key = f"{work}/key.pem"
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=root -addext subjectAltName=IP:127.0.0.1"
        run([*request.split(), "-addext", "basicConstraints=CA:FALSE", "-keyout", self.key, "-out", self.certificate])

    def serve(self) -> Command:
        client, strict, password = (url(it, "https") for it in (self.client_port, self.strict_port, self.password_port))
        flags = member_flags(self.work, 0, self.client_port, {0: self.peer_port})
        flags = [it.replace(url(self.client_port), client) for it in flags]
        flags += [f"--listen-kafka-urls={strict},{password}", f"--kafka-password-urls={password}", "--client-cert-auth"]
        flags += [f"--cert-file={self.certificate}", f"--key-file={self.key}", f"--trusted-ca-file={self.certificate}"]
        return [self.program, "serve", *flags, "--log-level=error"]

    def command(self, line: str) -> str:
        tls = [f"--cacert={self.certificate}", f"--cert={self.certificate}", f"--key={self.key}"]
        return run([self.program, *line.split(), f"--endpoints={url(self.client_port, 'https')}", *tls])

    def kcat(self, mechanism: str, user: str, line: str, port: int = 0) -> Command:
        settings = ["security.protocol=SASL_SSL", f"ssl.ca.location={self.certificate}", f"sasl.mechanism={mechanism}"]
        settings += [f"sasl.username={user}", "sasl.password=secret", "ssl.endpoint.identification.algorithm=none"]
        return ["kcat", "-b", f"127.0.0.1:{port or self.password_port}", *(f"-X{it}" for it in settings), *line.split()]

    def tool(self, main: str, line: str) -> Command:
        file = self.work / "root.properties"
        file.write_text(
            f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={self.certificate}\n"
            "sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule "
            'required username="root" password="secret";\n'
        )
        server = [f"--bootstrap-server=127.0.0.1:{self.password_port}", f"--command-config={file}"]
        return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{self.jars}/*", main, *server, *line.split()]


def prints(command: Command, *parts: str) -> None:
    output = run(command)
    require(all(it in output for it in parts), f"{parts} is not in {output}")


def fails(command: Command, cause: str) -> None:
    done = subprocess.run(command, input="x\n", check=False, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    output = done.stdout + done.stderr
    require(done.returncode != 0 and cause in output, f"{' '.join(command)} does not fail with {cause}: {output}")


def check_ports(member: Member) -> Iterator[str]:
    until(lambda: member.command("topic create orders"), "the member", TIMEOUT_SECONDS, 0.5, (Failure,))
    fails(member.kcat("PLAIN", "root", "-L -m 2"), "transport failure")
    for line in "user add root:secret", "user grant-role root root", "auth enable --all-keyspaces":
        member.command(line)
    for mechanism in "SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN":
        prints(member.kcat(mechanism, "root", "-L -m 30"), "orders")
    fails(member.kcat("PLAIN", "root", "-L", member.strict_port), "transport failure")
    yield "only the port for passwords needs no certificate, and it is closed while authentication is off"
    token = "-Xenable.sasl.oauthbearer.unsecure.jwt=true -Xsasl.oauthbearer.config=principal=root"
    fails(member.kcat("OAUTHBEARER", "root", f"-L {token}"), "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512")
    yield "a client of OAUTHBEARER is told which mechanisms there are"


def check_tools(member: Member) -> Iterator[str]:
    member.command("app create shop --cache-memory 0")
    run(member.tool(CONFIGS, "--alter --user alice --add-config SCRAM-SHA-256=[iterations=8192,password=secret]"))
    prints(member.tool(CONFIGS, "--describe --entity-type users"), "iterations=8192", "partitions=1000")
    run(member.tool(CONFIGS, "--describe --entity-type clients"))
    fails(member.tool(CONFIGS, "--alter --client c --add-config producer_byte_rate=1"), "only applications")
    yield "kafka-configs creates a user, and describes credentials and quotas"
    alice = "--allow-principal User:alice --topic orders --producer"
    produce = member.kcat("SCRAM-SHA-256", "alice", "-P -t orders")
    run(member.tool(ACLS, f"--add {alice} --idempotent --transactional-id t --consumer --group g"))
    run(produce, "record\n")
    prints(member.kcat("SCRAM-SHA-256", "alice", "-c 1 -Xauto.offset.reset=earliest -G g orders"), "record")
    prints(member.tool(ACLS, "--list --topic orders"), "User:alice", "operation=WRITE")
    run(member.tool(ACLS, f"--remove --force {alice}"))
    fails(produce, "authorization failed")
    fails(member.tool(ACLS, "--add --deny-principal User:alice --topic orders"), "no DENY")
    yield "kafka-acls adds, lists and removes the rights of a producer and a consumer"


def main() -> None:
    arguments = argument_parser(__doc__).parse_args()
    with tempfile.TemporaryDirectory(prefix="quorate-security-") as work:
        member = Member(arguments.program, arguments.jars, pathlib.Path(work))
        with subprocess.Popen(member.serve()) as server:
            try:
                for check in check_ports, check_tools:
                    for line in check(member):
                        print(f"security: {line}", flush=True)
            except Failure as failure:
                raise SystemExit(f"security: {failure}") from None
            finally:
                server.kill()


if __name__ == "__main__":
    main()
