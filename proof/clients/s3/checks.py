#!/usr/bin/env python3
"""Two checks of the object store that are too long for the tests. Each starts three members, and fails if its promise is broken.

  delta  four Delta Lake writers append to one table while a member is killed every 10 s: no acknowledged row is lost.
         It needs the packages deltalake and pyarrow.
  space  everything is deleted, and nobody asks for a sweep: 95 % of the space in blocks and state files is free within 20 minutes.

Both need the load generator, which benches/s3/speed.sh builds; S3_LOAD names one that is elsewhere.
"""

import argparse
import concurrent.futures
import contextlib
import itertools
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.processes import program, url
from proof.clients.s3.servers import BUCKET, KEY_ID, SECRET, Quorate

TABLE = f"s3://{BUCKET}/table"
WRITERS = 4
KILL_SECONDS, DOWN_SECONDS = 10, 3
FREE_SECONDS = 20 * 60


def storage_options(port):
    return {"AWS_ENDPOINT_URL": url(port), "AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_REGION": "us-east-1", "AWS_ALLOW_HTTP": "true", "AWS_EC2_METADATA_DISABLED": "true"}


def append(port, row):
    import deltalake
    import pyarrow

    deltalake.write_deltalake(TABLE, pyarrow.table({"row": [row]}), mode="append", storage_options=storage_options(port))


def read_rows(port):
    import deltalake

    table = deltalake.DeltaTable(TABLE, storage_options=storage_options(port))
    return table.to_pyarrow_table(engine="datafusion").column("row").to_pylist()


def write_rows(writer, ports, deadline):
    """Returns the rows that were acknowledged, and those whose outcome is unknown."""
    from deltalake.exceptions import DeltaError

    acknowledged, unknown = [], []
    for number in itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.count()):
        row = f"{writer}-{number}"
        try:
            append(ports[(writer + number) % len(ports)], row)
            acknowledged.append(row)
        except (DeltaError, OSError):
            unknown.append(row)
    return acknowledged, unknown


def delta(servers, options):
    # In processes of their own, and none in this one: the library's threads do not survive a fork.
    with concurrent.futures.ProcessPoolExecutor(WRITERS) as pool:
        pool.submit(append, servers.s3_ports[0], "first").result()
        deadline, kills = time.monotonic() + options.seconds, 0
        writers = [pool.submit(write_rows, writer, servers.s3_ports, deadline) for writer in range(WRITERS)]
        while time.monotonic() + KILL_SECONDS < deadline:
            time.sleep(KILL_SECONDS - DOWN_SECONDS)
            servers.kill(kills % 3)
            time.sleep(DOWN_SECONDS)
            servers.launch(kills % 3)
            kills += 1
        acknowledged = {"first"}.union(*(writer.result()[0] for writer in writers))
        unknown = {row for writer in writers for row in writer.result()[1]}
        rows = pool.submit(read_rows, servers.s3_ports[0]).result()
    lost, foreign, twice = acknowledged - set(rows), set(rows) - acknowledged - unknown, len(rows) - len(set(rows))
    print(f"{kills} kills; {len(acknowledged)} rows acknowledged, {len(unknown)} appends failed; "
          f"the table has {len(rows)} rows: {len(lost)} lost, {twice} twice, {len(foreign)} that nobody wrote")
    if lost or foreign or twice or len(acknowledged) <= WRITERS:
        raise SystemExit(f"lost: {sorted(lost)}")


def allocated_bytes(servers):
    total = 0
    for file in [*servers.folder.glob("m*/files/*"), *servers.folder.glob("m*/state*/*")]:
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_blocks * 512
    return total


def space(servers, options):
    words = [4, options.kibibytes << 10, (options.mebibytes << 10) // options.kibibytes, 600]
    servers.load("put", *words)
    before = allocated_bytes(servers)
    if before < 2 * options.mebibytes << 20:
        raise SystemExit(f"only {before} bytes are allocated")
    servers.load("delete", *words)
    begun = time.monotonic()
    while (left := allocated_bytes(servers)) > before / 20 and time.monotonic() - begun < FREE_SECONDS:
        time.sleep(5)
    minutes = (time.monotonic() - begun) / 60
    print(f"{minutes:.1f} minutes after the deletion, {100 - 100 * left / before:.1f} % of {before >> 20} MiB are free")
    if left > before / 20:
        raise SystemExit(servers.logs())


def main():
    checks = {"delta": delta, "space": space}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("check", choices=checks)
    parser.add_argument("quorate", type=program, help="the binary")
    parser.add_argument("--seconds", type=int, default=65, help="of delta")
    parser.add_argument("--mebibytes", type=int, default=200, help="that space writes and deletes")
    parser.add_argument("--kibibytes", type=int, default=1024, help="of each of these objects")
    options = parser.parse_args()
    with Quorate(options.quorate) as servers:
        checks[options.check](servers, options)


if __name__ == "__main__":
    main()
