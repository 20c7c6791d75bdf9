"""Python's clients for sentinel.py. With `each` or `all`, GLIDE writes once, given each address or all of them."""

import os
import pathlib
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

ADDRESSES = [(it.split(":")[0], int(it.split(":")[1])) for it in os.environ["SENTINELS"].split(",")]
LOGIN = {"username": os.environ["REDIS_USER"], "password": os.environ["REDIS_PASSWORD"]}


def run_redis_py() -> None:
    import redis
    from redis.backoff import NoBackoff
    from redis.retry import Retry

    def repeat(setup: str, request: Callable[[str], object]) -> None:
        while True:
            try:
                request(setup)
                os.write(sys.stdout.fileno(), f"{setup}\n".encode())
            except redis.RedisError as error:
                print(f"{setup}: {error}", file=sys.stderr)
            time.sleep(0.2)

    # By default, redis-py retries a dead sentinel for many seconds before it asks the next one.
    options: dict[str, Any] = {**LOGIN, "ssl": True, "socket_timeout": 1, "socket_connect_timeout": 1}
    sentinel = redis.Sentinel(ADDRESSES, sentinel_kwargs=options | {"retry": Retry(NoBackoff(), 0)}, **options)
    name = os.environ["MASTER_NAME"]
    threading.Thread(target=repeat, args=["redis-py", sentinel.master_for(name).incr]).start()
    repeat("redis-py-replica", sentinel.slave_for(name).get)


def write_with_glide(addresses: list[tuple[str, int]]) -> None:
    import glide_sync as glide

    tls = glide.TlsAdvancedConfiguration(root_pem_cacerts=pathlib.Path(os.environ["SSL_CERT_FILE"]).read_bytes())
    configuration = glide.GlideClientConfiguration(
        [glide.NodeAddress(*address) for address in addresses],
        use_tls=True,
        credentials=glide.ServerCredentials(**LOGIN),
        request_timeout=10_000,
        advanced_config=glide.AdvancedGlideClientConfiguration(connection_timeout=10_000, tls_config=tls),
    )
    client = glide.GlideClient.create(configuration)
    client.incr("glide")
    client.close()


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["each"]:
            for address in ADDRESSES:
                write_with_glide([address])
        case ["all"]:
            write_with_glide(ADDRESSES)
        case _:
            run_redis_py()
