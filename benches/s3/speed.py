"""Three members of quorate beside MinIO with four folders, on this machine. speed.sh runs this.

Both sync what they acknowledge, and get the same requests from the same load generator. They take turns, each time with new
processes and empty folders, so that neither pays for what the other does in the background. Prints a Markdown table of medians.
With the defaults it takes about eight minutes.

cells:
  small      PUT, then GET, of 4 KiB with 32 clients
  large      PUT, then GET, of 16 MiB with 4 clients
  encrypted  the same in a plain bucket and in one that encrypts by default, in turn; and what encryption costs
  list       all keys, and the first page of 1,000 folders; the memory for each object. Filled once, listed in every round
  neighbour  one client's put of a key beside uploads at full rate; for MinIO that is three members of genuine etcd
"""

import argparse
import contextlib
import json
import pathlib
import statistics
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from proof.clients.processes import program
from proof.clients.s3.servers import FOLDERS, Minio, Quorate, load_generator
from proof.clients.servers import Etcd

SMALL_BYTES, SMALL_CLIENTS = 4 << 10, 32
LARGE_BYTES, LARGE_CLIENTS = 16 << 20, 4
MIB = 1 << 20

# Bound the space that a round takes.
MOST_SMALL, MOST_LARGE, MOST_BESIDE = 200_000, 128, 500

# For checkpoints, after which a member keeps no value in memory.
SETTLE_SECONDS = 15

ENCRYPTION = """<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>
<SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"""
FIRST_OBJECT = f"/folder-000/object-{0:042}"


def small(servers, options):
    put = servers.load("put", SMALL_CLIENTS, SMALL_BYTES, MOST_SMALL, options.seconds)
    # As many for both, and few enough that MinIO has had the time to write them.
    get = servers.load("get", SMALL_CLIENTS, SMALL_BYTES, min(put["count"], 1_000), options.seconds)
    for name, run in ("PUT", put), ("GET", get):
        yield f"{name} of 4 KiB, {SMALL_CLIENTS} clients: requests per second", run["count"] / run["seconds"]
        yield f"{name} of 4 KiB: processor time of the servers, µs per request", 1e6 * run["cpu_seconds"] / run["count"]


def large(servers, options):
    put = servers.load("put", LARGE_CLIENTS, LARGE_BYTES, MOST_LARGE, options.seconds)
    get = servers.load("get", LARGE_CLIENTS, LARGE_BYTES, put["count"], options.seconds)
    for name, run in ("PUT", put), ("GET", get):
        yield f"{name} of 16 MiB, {LARGE_CLIENTS} clients: MiB per second", run["count"] * LARGE_BYTES / MIB / run["seconds"]
        yield f"{name} of 16 MiB: processor time of the servers, ms per request", 1e3 * run["cpu_seconds"] / run["count"]


def encrypted(servers, options):
    servers.put("?encryption=", ENCRYPTION)
    for name, value in large(servers, options):
        yield f"encrypted {name}", value
    if b"AES256" not in subprocess.check_output(servers.curl_command(FIRST_OBJECT, "--head")):
        raise SystemExit("the objects are not encrypted")


def neighbour(servers, options):
    with contextlib.ExitStack() as stack:
        store = servers if isinstance(servers, Quorate) else stack.enter_context(Etcd([options.etcd], options.quorate))

        def latency_ms():
            words = ["bench", "put", "--json", "--warmup=20", "--pause-ms=2", f"--total={options.puts}"]
            report = json.loads(subprocess.run(store.client_command(*words), check=True, stdout=subprocess.PIPE).stdout)
            if report["errors"]:
                raise SystemExit(f"puts have failed: {report['errors']}")
            return {name: micros / 1e3 for name, micros in report["latency_us"].items()}

        alone = latency_ms()
        command = servers.load_command("put", LARGE_CLIENTS, LARGE_BYTES, MOST_BESIDE, 0)
        # The uploads end with their standard input.
        uploads = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        time.sleep(1)
        beside = latency_ms()
        if uploads.poll() is not None:
            raise SystemExit(f"the uploads have ended before the puts; try fewer --puts\n{servers.logs()}")
        run = json.loads(uploads.communicate()[0])
    yield "put of a key (etcd on MinIO's side), alone: p99, ms", alone["p99"]
    yield "put of a key beside uploads: p50, ms", beside["p50"]
    yield "put of a key beside uploads: p99, ms", beside["p99"]
    yield "the uploads meanwhile: MiB per second", run["count"] * LARGE_BYTES / MIB / run["seconds"]


def listing(servers, options):
    is_quorate = isinstance(servers, Quorate)
    count, empty = options.objects, servers.resident_bytes()
    servers.fill(count)
    yield "listing: objects, with keys of 60 bytes", count
    if is_quorate:
        time.sleep(SETTLE_SECONDS)
        yield "memory after writing them: bytes per object and replica", (servers.resident_bytes() - empty) / 3 / count
    for _ in range(options.rounds):
        folders, keys = servers.load("folders"), servers.load("list")
        if (keys["count"], folders["count"]) != (count, min(count, FOLDERS)):
            raise SystemExit(f"{keys['count']} of {count} objects are listed, in {folders['count']} folders")
        yield "listing all: µs per key", 1e6 * keys["seconds"] / count
        yield "listing all: processor time of the servers, µs per key", 1e6 * keys["cpu_seconds"] / count
        yield "the first page of 1,000 folders: ms", 1e3 * folders["seconds"]
    if is_quorate:
        for at in range(3):
            servers.kill(at)
            servers.launch(at)
        servers.until_success(*servers.client_command("endpoint", "health"))
        servers.until_success(*servers.load_command("folders"))
        time.sleep(SETTLE_SECONDS / 3)
        yield "memory after a restart: bytes per object and replica", (servers.resident_bytes() - empty) / 3 / count


# Each run of a cell gets new servers.
CELLS = {"small": [small], "large": [large], "encrypted": [large, encrypted], "list": [listing], "neighbour": [neighbour]}


def figure(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def measure(cell: str, options: argparse.Namespace) -> None:
    """Print the rows of a cell."""
    rows: dict[str, tuple[list[float], list[float]]] = {}
    for number in range(1 if cell == "list" else options.rounds):
        for side, (kind, path) in enumerate([(Quorate, options.quorate), (Minio, options.minio)]):
            print(f"{cell}, round {number + 1}, {kind.__name__}", file=sys.stderr)
            for run in reversed(CELLS[cell]) if number % 2 else CELLS[cell]:
                with kind(path, has_master_key=run is encrypted) as servers:
                    for name, value in run(servers, options):
                        print(f"  {name}: {figure(value)}", file=sys.stderr)
                        rows.setdefault(name, ([], []))[side].append(value)
    for name in [it for it in rows if it.endswith("MiB per second") and f"encrypted {it}" in rows]:
        shares = rows[f"encrypted {name.split(',')[0]}: % of the plain throughput"] = ([], [])
        for share, parts, wholes in zip(shares, rows[f"encrypted {name}"], rows[name]):
            share.extend(100 * part / whole for part, whole in zip(parts, wholes))
    for name, sides in rows.items():
        ours, theirs = (statistics.median(values) if values else None for values in sides)
        ratio = f"{ours / theirs:.2f}" if ours and theirs else ""
        cells = ["" if value is None else figure(value) for value in (ours, theirs)]
        print(f"| {name} | {cells[0]} | {cells[1]} | {ratio} |", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("quorate", type=program, help="the binary")
    parser.add_argument("--minio", type=program, default="minio", help="default: on PATH")
    parser.add_argument("--etcd", default="etcd", help="the program itself, not a script that starts it; default: on PATH")
    parser.add_argument("--cells", nargs="+", choices=CELLS, default=list(CELLS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5, help="of each run of PUT or GET")
    parser.add_argument("--puts", type=int, default=1_000, help="of each run in the cell neighbour")
    parser.add_argument("--objects", type=int, default=100_000, help="to list; MinIO takes 16 KiB of disk for each")
    options = parser.parse_args()
    if min(options.rounds, options.seconds, options.puts, options.objects) < 1:
        parser.error("numbers must be 1 or more")
    if "neighbour" in options.cells:
        options.etcd = program(options.etcd)
    load_generator()
    print("| | quorate | MinIO | ratio |\n|---|---:|---:|---:|", flush=True)
    for cell in options.cells:
        measure(cell, options)


if __name__ == "__main__":
    main()
