"""Clusters of etcd's API under the load of `quorate bench`, for suite.py and for the table of side-by-side.sh."""

import argparse
import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import signal
import statistics
import sys
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from benches.tables import heading, row
from proof.clients.processes import Failure, counter, program, progress, require, run
from proof.clients.servers import Etcd

ROUND_SECONDS = 2.5

# A long round is divided into so many intervals, and a compaction is due after each.
COMPACTIONS = 6

# A cluster has settled once it uses less than this share of a core during one window.
QUIET_SHARE = 0.12
WINDOW_SECONDS = 0.2
MOST_WINDOWS = 25

WARMUP_CALLS = 1000

# A short round that began right after a checkpoint of quorate would leave its last writes unsaved, and so be too cheap.
# Its warm-up therefore fills a varying share of the next checkpoint. etcd saves ten times a second, and needs none of that.
CHECKPOINT_BYTES = 4 << 20
CHECKPOINT_SHARES = 0.5, 0.1, 0.9, 0.3, 0.7
BYTES_PER_CALL = {"put": 320, "mix": 64, "kubernetes update": 2200}

OPERATIONS = {
    "put": "put",
    "range": "linearizable range",
    "mix": "80 % ranges, 20 % puts",
    "put-alone": "put, one client per connection",
    "range-alone": "linearizable range, one client per connection",
}

Report = dict[str, Any]


class Store(Etcd):
    """Three members of etcd or of quorate, with default settings except for the quota."""

    def __init__(self, command: list[str], quorate: str, has_tls: bool = False) -> None:
        super().__init__([*command, "--quota-backend-bytes=8000000000"], quorate)
        self.client_flags: list[str] = []
        self.compacted = 0
        self.shares = itertools.cycle(CHECKPOINT_SHARES if command[0] == quorate else [0.0])
        if has_tls:
            self.use_tls()

    def issue(self, name: str, *flags: str) -> tuple[str, str]:
        """Returns the files of a new certificate and of its key."""
        stem = self.folder / name
        run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
             "-subj", f"/CN={name}", "-keyout", f"{stem}.key", "-out", f"{stem}.pem", *flags])
        return f"{stem}.pem", f"{stem}.key"

    def use_tls(self) -> None:
        authority, authority_key = self.issue("ca")
        certificate, key = self.issue(
            "member", "-CA", authority, "-CAkey", authority_key, "-addext", "subjectAltName=IP:127.0.0.1",
            "-addext", "basicConstraints=critical,CA:FALSE", "-addext", "extendedKeyUsage=serverAuth,clientAuth")
        flags = f"cert-file={certificate}", f"key-file={key}", f"trusted-ca-file={authority}", "client-cert-auth"
        for command in self.commands:
            command[:] = [word.replace("http:", "https:") for word in command]
            command += [f"--{prefix}{flag}" for prefix in ("", "peer-") for flag in flags]
        self.endpoints = self.endpoints.replace("http:", "https:")
        self.client_flags = ["--cacert", authority, "--cert", certificate, "--key", key]

    def client_command(self, *words: str) -> list[str]:
        return [*super().client_command(*words), *self.client_flags]

    def settle(self) -> float:
        """Waits for the work in the background to end. Returns its processor time."""
        first = latest = self.cpu_seconds()
        for _ in range(MOST_WINDOWS):
            time.sleep(WINDOW_SECONDS)
            if self.cpu_seconds() - latest < QUIET_SHARE * WINDOW_SECONDS:
                break
            latest = self.cpu_seconds()
        else:
            progress("the members are still busy")
        return latest - first

    def report(self, load: str, **flags: object) -> Report:
        words = [f"--{name.replace('_', '-')}={value}" for name, value in ({"warmup": 0} | flags).items()]
        report = json.loads(run(self.client_command("bench", *load.split(), "--json", *words)))
        if errors := report["errors"]:
            progress(f"failed calls, which do not count: {errors}")
            require(sum(errors.values()) < report["succeeded"] / 100, "more than 1 % of the calls have failed")
        return report

    def bench(self, load: str, **flags: object) -> Report:
        """Returns the tool's report, with `cpu_us` for each call, which includes the work that the load leaves behind."""
        report = self.report(load, **flags)
        return report | {"cpu_us": report["server_cpu_us_per_op"] + 1e6 * self.settle() / report["succeeded"]}

    def remove_history(self) -> None:
        timeout = "--command-timeout=120s"
        revision = json.loads(run(self.client_command("get", "any", "-w", "json", timeout)))["header"]["revision"]
        if revision != self.compacted:
            run(self.client_command("compact", str(revision), "--physical", timeout))
            self.compacted = revision

    def compact(self) -> None:
        self.remove_history()
        self.settle()

    def fill(self, keys: int) -> None:
        progress(f"writing {keys:,} keys")
        self.bench("put", clients=1000, keys="sequential", key_space=keys, total=keys)

    def round(self, load: str, **flags: object) -> Report:
        """Runs a load and removes its history, so that the faster store does not hold more data afterwards."""
        report = self.bench(load, **flags)
        if load != "range":
            self.compact()
        return report

    def timed(self, load: str, seconds: float, **flags: object) -> Report:
        """Runs a round of a fixed duration, after a warm-up."""
        unsaved = round(next(self.shares) * CHECKPOINT_BYTES / BYTES_PER_CALL[load]) if load in BYTES_PER_CALL else 0
        return self.round(load, duration=seconds, warmup=WARMUP_CALLS + unsaved, **flags)

    def sustained(self, load: str, seconds: float, **flags: object) -> Report:
        """Runs a long round while the history is compacted. `cpu_us` includes the compaction of all that it wrote."""
        before = self.cpu_seconds()
        begun = time.monotonic()
        compactions = 0
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            running = pool.submit(self.report, load, duration=seconds, **flags)
            for number in range(1, COMPACTIONS):
                time.sleep(max(0, begun + seconds * number / COMPACTIONS - time.monotonic()))
                if running.done():
                    break
                try:
                    self.remove_history()
                    compactions += 1
                except Failure as failure:
                    progress(f"a compaction has failed, so the next has more to do: {failure}")
            report = running.result()
        require(compactions, "no compaction has run during the round")
        self.compact()
        return report | {"cpu_us": 1e6 * (self.cpu_seconds() - before) / report["succeeded"], "compactions": compactions}

    def warm_page_cache(self) -> None:
        """Reads the states' files. Some machines evict pages that were unused for seconds, even with free memory."""
        for path in pathlib.Path(self.folder).glob("**/*.redb"):
            with path.open("rb", buffering=0) as file:
                while file.read(1 << 20):
                    pass

    def read_from_disk_mb(self) -> float:
        return sum(counter(process, "io", "read_bytes") for process in self.processes.values()) / 1e6

    def reset_peak(self) -> None:
        for process in self.processes.values():
            pathlib.Path(f"/proc/{process.pid}/clear_refs").write_text("5")

    def memory_mb(self, field: str) -> float:
        return max(counter(process, "status", field) for process in self.processes.values()) * 1024 / 1e6

    def peak_mb(self) -> float:
        return self.memory_mb("VmHWM")


@contextlib.contextmanager
def both(quorate: str, etcd: str, has_tls: bool = False) -> Iterator[list[Store]]:
    with Store([quorate, "serve"], quorate, has_tls) as ours, Store([etcd], quorate, has_tls) as theirs:
        yield [ours, theirs]


def compare(stores: list[Store], operation: str, clients: int, options: argparse.Namespace) -> None:
    load = operation.removesuffix("-alone")
    flags = {} if load == operation else {"connections": clients}
    samples: list[list[tuple[float, ...]]] = [[], []]
    for number in range(options.rounds):
        progress(f"{operation}, {clients} clients, round {number + 1}")
        for store, taken in zip(reversed(stores), samples):
            report = store.timed(load, ROUND_SECONDS, clients=clients, key_space=options.keys, **flags)
            latency = report["latency_us"]
            taken.append((report["per_second"], latency["p50"] / 1e3, latency["p99"] / 1e3, report["cpu_us"], store.peak_mb()))
    rates, p50, p99, cpu, memory = zip(*(map(statistics.median, zip(*taken)) for taken in samples))
    row(OPERATIONS[operation], clients, *(f"{it:,.0f}" for it in rates), f"{rates[1] / rates[0]:.2f}",
        *(f"{usual:.2f} / {slow:.1f}" for usual, slow in zip(p50, p99)), *(f"{it:.0f}" for it in cpu + memory))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("quorate", type=program)
    parser.add_argument("etcd", type=program)
    parser.add_argument("--clients", type=int, nargs="+", required=True)
    parser.add_argument("--operations", choices=OPERATIONS, nargs="+", required=True)
    parser.add_argument("--rounds", type=int, required=True)
    parser.add_argument("--keys", type=int, required=True)
    parser.add_argument("--tls", action="store_true")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with both(options.quorate, options.etcd, options.tls) as stores:
            for store in stores:
                store.fill(options.keys)
            costs = "p50 / p99 ms", "CPU us per op", "peak MB per node"
            heading("operation", "clients", "etcd per second", "quorate per second", "ratio",
                    *(f"{side} {cost}" for cost in costs for side in ("etcd", "quorate")))
            for operation in options.operations:
                for clients in options.clients:
                    compare(stores, operation, clients, options)
    except Failure as failure:
        raise SystemExit(str(failure)) from None


if __name__ == "__main__":
    main()
