"""Compares the metrics of redis_exporter with a known load. Valkey must give the same values."""

import contextlib
import subprocess
import time
import urllib.error
import urllib.request

from proof.clients.processes import Failure, free_ports, require
from proof.clients.redis.kits import Link, new_prefix, started

SECONDS = 60

# Distinct names, without those that describe the exporter itself.
LEAST_METRICS = 100

# A metric, without the prefix `redis_`, has this value or lies in this range.
EXPECTED: dict[str, float | tuple[float, float]] = {
    "up": 1,
    'exporter_last_scrape_error{err=""}': 0,
    'key_size{db="db0",key="list"}': 3,
    'commands_total{cmd="get"}': 1501,
    'commands_total{cmd="incr"}': 40,
    'commands_failed_calls_total{cmd="hset"}': 7,
    'commands_rejected_calls_total{cmd="get"}': 5,
    'commands_duration_seconds_total{cmd="get"}': (0.00001, 5),
    'latency_percentiles_usec_count{cmd="get"}': 1501,
    'latency_percentiles_usec{cmd="get",quantile="50"}': (0.001, 1000),
    'errors_total{err="WRONGTYPE"}': 7,
    "total_error_replies": (12, 14),
    # The exporter adds a few of its own.
    "commands_processed_total": (1558, 1562),
    "keyspace_hits_total": 1000,
    "keyspace_misses_total": 501,
    "expired_keys_total": 1,
    "evicted_keys_total": 0,
    'db_keys{db="db0"}': 3,
    'db_keys_expiring{db="db0"}': 1,
    "connected_clients": 4,
    "connections_received_total": 3,
    "rejected_connections_total": 0,
    "blocked_clients": 1,
    "clients_in_timeout_table": 1,
    "pubsub_channels": 2,
    "tracking_clients": 1,
    "tracking_total_keys": 3,
    "net_input_bytes_total": (4_030_000, 4_050_000),
    "net_output_bytes_total": (13_000, 40_000),
    "memory_used_bytes": (1, 2**26),
    "memory_used_peak_bytes": (4_000_000, 2**31),
    "memory_used_lua_bytes": (1000, 2**26),
    "cpu_user_seconds_total": (0.01, 86_400),
    "uptime_in_seconds": (0, 86_400),
    "config_maxmemory": (0, 2**40),
    "memory_max_bytes": (0, 2**40),
    "slowlog_length": (0, 128),
}


def scrape(listen: str) -> dict[str, float]:
    for _ in range(10 * SECONDS):
        try:
            with urllib.request.urlopen(f"http://{listen}/metrics", timeout=SECONDS) as answer:
                pairs = [line.rsplit(" ", 1) for line in answer.read().decode().splitlines() if line.startswith("redis_")]
                return {name.removeprefix("redis_"): float(value) for name, value in pairs}
        except urllib.error.URLError:
            time.sleep(0.1)
    raise Failure("the exporter does not answer")


def apply_load(link: Link) -> float:
    """Returns the seconds that the one script has taken, as the client sees them."""
    link.call("SET", "brief", "v", "PX", 1)
    link.call("SET", "large", bytes(4_000_000))
    link.call("SET", "text", "value", "EX", 1000)
    link.call("RPUSH", "list", "a", "b", "c")
    # Valkey samples its memory ten times a second.
    time.sleep(0.3)
    link.call("DEL", "large")
    begun = time.monotonic()
    link.call("EVAL", "for i = 1, 40 do redis.call('incr', 'n') end for i = 1, 3e6 do end", 0)
    seconds = time.monotonic() - begun
    link.call("CLIENT", "TRACKING", "ON")
    for count, line in (1000, "GET text"), (500, "GET absent"), (1, "GET brief"), (5, "GET"), (7, "HSET text a b"):
        for _ in range(count):
            link.send(*line.split())
        for _ in range(count):
            with contextlib.suppress(OSError):
                link.receive()
    return seconds


def check_exporter(host: str, port: int) -> None:
    url = f"redis://{host}:{port}"
    listen = f"127.0.0.1:{free_ports(1)[0]}"
    flags = [f"-redis.addr={url}", f"-web.listen-address={listen}", "-check-single-keys=db0=list"]
    with Link(port, host) as link:
        link.call("FLUSHALL")
        link.call("CONFIG", "RESETSTAT")
        with Link(port, host) as worker, Link(port, host) as subscriber:
            worker.send("BLPOP", "jobs", 1000)
            subscriber.call("SUBSCRIBE", "a", "b")
            seconds = apply_load(link)
            with started("redis_exporter", flags, url, new_prefix(), stderr=subprocess.DEVNULL):
                metrics = scrape(listen)
    wrong = []
    for name, value in (EXPECTED | {'commands_duration_seconds_total{cmd="eval"}': (0.001, seconds)}).items():
        low, high = value if isinstance(value, tuple) else (value, value)
        if not low <= metrics.get(name, -1) <= high:
            wrong.append(f"{name} is {metrics.get(name)} instead of {value}")
    require(not wrong, "; ".join(wrong))
    names = {name.split("{")[0] for name in metrics if not name.startswith(("exporter_", "target_"))}
    print(f"redis_exporter: {len(names)} metrics from {url}")
    require("instance_info" in names and len(names) >= LEAST_METRICS, f"fewer than {LEAST_METRICS} metrics")
