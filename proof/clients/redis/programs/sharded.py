"""Python's client for resharding.py, which describes the variables. It also writes and checks the keys at rest."""

import itertools
import os
import sys
import time

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError

RESTING = {f"resting:{number}": b"%0200d" % number for number in range(20_000)}


def count(client: RedisCluster) -> None:
    for tag in itertools.cycle(os.environ["TAGS"].split(",")):
        begun = time.monotonic_ns()
        try:
            value = client.incr(f"{{{tag}}}redis-py")
        except (RedisError, RedisClusterException) as error:
            print(repr(error), file=sys.stderr)
            value = 0
        print("redis-py", tag, value, (time.monotonic_ns() - begun) // 1000, flush=True)
        time.sleep(0.005)


def main() -> None:
    addresses = (node.split(":") for node in os.environ["NODES"].split(","))
    client = RedisCluster(startup_nodes=[ClusterNode(host, int(port)) for host, port in addresses], socket_timeout=30)
    match sys.argv[1:]:
        case ["fill"]:
            client.mset_nonatomic(RESTING)
        case ["verify"]:
            assert client.mget_nonatomic(list(RESTING)) == list(RESTING.values())
            assert {key.decode() for key in client.scan_iter("resting:*", 1000)} == set(RESTING)
        case _:
            count(client)


if __name__ == "__main__":
    main()
