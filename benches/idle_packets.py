#!/usr/bin/env python3
"""Count the packets per second that idle members with all services send each other.

    unshare --net --map-root-user sh -c 'ip link set lo up && benches/idle_packets.py'

It reads the counter of the loopback interface, so it needs a network namespace of its own. Ends what it has started.
"""

import argparse
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from benches.members import Cluster
from proof.clients.processes import QUORATE


def sent_packets() -> int:
    rows = (line.partition(":") for line in pathlib.Path("/proc/net/dev").read_text().splitlines())
    return next(int(counters.split()[9]) for name, _, counters in rows if name.strip() == "lo")


class IdleCluster(Cluster):
    """Has one keyspace, bucket, topic and cache."""

    def prepare(self) -> None:
        super(Cluster, self).prepare()
        self.operate("keyspace create bench")
        self.operate("topic create bench --partitions 12")
        self.operate(f"cache create bench --memory 64MB --no-password --port {self.cache_port}")
        self.await_placement()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default=str(QUORATE))
    parser.add_argument("--members", type=int, default=9)
    parser.add_argument("--seconds", type=int, default=120, help="long enough for the periodic sweeps and repairs")
    options = parser.parse_args()
    with IdleCluster(options.program, options.members, "") as cluster:
        before = sent_packets()
        begun = time.monotonic()
        time.sleep(options.seconds)
        cluster.check_servers()
        print(f"{(sent_packets() - before) / (time.monotonic() - begun):.0f} packets per second")


if __name__ == "__main__":
    main()
