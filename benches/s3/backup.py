#!/usr/bin/env python3
"""Measure `quorate backup` and `quorate restore` beside `rclone sync` of the same objects.

    cargo build --release && benches/s3/backup.py [--gb 2] [--replicas 3]

The cluster has five members, TLS, users, 10 keyspaces and 10 buckets. Needs rclone, and disk space for one copy more
than the replicas. Prints a Markdown table. Listens on loopback only, and ends what it has started.
"""

import argparse
import contextlib
import os
import pathlib
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from benches.etcd.status import ROOT, S3, Cluster
from proof.clients.processes import QUORATE, until

GROUPS = 10
KEY = "benchmark"
SECRET = "benchmark-secret-0123456789"

# The sizes of the objects, which are taken in turn. Their mean is a megabyte.
SIZES = [1_000] * 4 + [49_000] * 4 + [1_800_000, 8_000_000]


def make_objects(folder: pathlib.Path, count: int) -> None:
    """Files of the same size are hard links, to save space. Neither program looks for equal contents."""
    originals: dict[int, pathlib.Path] = {}
    for number in range(count):
        turn, at = divmod(number, len(SIZES))
        path = folder / f"bucket-{turn % GROUPS}" / f"{number:08}"
        path.parent.mkdir(parents=True, exist_ok=True)
        if originals.setdefault(at, path) == path:
            path.write_bytes(random.Random(at).randbytes(SIZES[at]))
        else:
            path.hardlink_to(originals[at])


def measure(command: list[str]) -> tuple[float, float]:
    """Returns the seconds that a command takes, and its peak memory in MB."""
    os.sync()
    begun = time.monotonic()
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise SystemExit(f"{' '.join(command)} has failed")
    seconds = time.monotonic() - begun
    print(f"{' '.join(command[:4])}: {seconds:.1f} s", file=sys.stderr)
    return seconds, usage.ru_maxrss / 1024


@contextlib.contextmanager
def running(work: pathlib.Path) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(dir=work) as folder:
        cluster = Cluster(pathlib.Path(folder))
        cluster.start()
        try:
            until(lambda: cluster.run("backup", f"{folder}/empty").returncode == 0, "the cluster", 60, pause_seconds=1)
            yield cluster
        finally:
            cluster.kill()


def prepare(cluster: Cluster, replicas: int) -> None:
    cluster.ok("replicas", str(replicas), "--force")
    for number in range(GROUPS):
        cluster.ok("keyspace", "create", f"tenant-{number}")
        cluster.ok("put", "key", "value", f"--keyspace=tenant-{number}")
        cluster.ok("files", "bucket", "create", f"bucket-{number}")
    cluster.ok("files", "key", "create", KEY, f"--id={KEY}", f"--secret={SECRET}", "--admin=*")
    cluster.ok("user", "add", ROOT)
    cluster.ok("auth", "enable")


def compare(work: pathlib.Path, gb: float, replicas: int) -> None:
    def rclone(cluster: Cluster, *words: object) -> list[str]:
        return [
            "rclone", *map(str, words), "--config=", "--no-check-certificate", "--s3-provider=Other",
            f"--s3-endpoint={cluster.url(0, S3)}", f"--s3-access-key-id={KEY}",
            f"--s3-secret-access-key={SECRET}",
        ]

    def quorate(cluster: Cluster, verb: str) -> list[str]:
        return cluster.command(verb, str(work / "backups"), "--user", ROOT)

    count = round(gb * 1000)
    make_objects(work / "objects", count)
    with running(work) as cluster:
        prepare(cluster, replicas)
        upload = measure(rclone(cluster, "sync", work / "objects", ":s3:"))
        download = measure(rclone(cluster, "sync", ":s3:", work / "copy"))
        shutil.rmtree(work / "copy")
        backup = measure(quorate(cluster, "backup"))
    with running(work) as cluster:
        restore = measure(quorate(cluster, "restore"))
        measure(rclone(cluster, "check", work / "objects", ":s3:", "--download"))
    print(f"| {gb:g} GB in {count:,} objects | seconds | rclone | ratio | MB | rclone |\n|---|---:|---:|---:|---:|---:|")
    for name, (seconds, mb), (other, other_mb) in ("backup", backup, download), ("restore", restore, upload):
        print(f"| {name} | {seconds:.1f} | {other:.1f} | {seconds / other:.2f} | {mb:.0f} | {other_mb:.0f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--gb", type=float, default=2)
    parser.add_argument("--replicas", type=int, default=3)
    options = parser.parse_args()
    for program in str(QUORATE), "rclone":
        if not shutil.which(program):
            parser.error(f"{program} is not found")
    needed_gb = options.gb * (options.replicas + 1) + 3
    if shutil.disk_usage(tempfile.gettempdir()).free < needed_gb * 1e9:
        parser.error(f"this needs {needed_gb:g} GB in {tempfile.gettempdir()}: lower a flag, or set TMPDIR")
    with tempfile.TemporaryDirectory() as work:
        compare(pathlib.Path(work), options.gb, options.replicas)


if __name__ == "__main__":
    main()
