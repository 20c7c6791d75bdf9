"""redis-py and GLIDE for cluster.py, which describes the variables."""

import os

import glide_sync
import redis

HOST = os.environ["HOST"]
PORT = int(os.environ["PORT"])
LIBRARY = "#!lua name=library\nredis.register_function('read', function(keys) return redis.call('get', keys[1]) end)"
KEYS = [f"key{number}" for number in range(50)]

for protocol in (2, 3):
    client = redis.RedisCluster(HOST, PORT, protocol=protocol, decode_responses=True)
    client.flushall()
    client.mset_nonatomic(dict.fromkeys(KEYS, 1))
    assert set(client.scan_iter()) == set(KEYS)
    assert client.cluster_shards()
    assert len(client.cluster_nodes()) == 3
    client.function_load(LIBRARY)
    assert all(client.fcall("read", 1, key) == "1" for key in KEYS)
    client.function_delete("library")
    with client.pipeline(transaction=True) as pipeline:
        pipeline.watch("key1")
        pipeline.multi()
        assert pipeline.incr("key1").execute() == [2]

addresses = [glide_sync.NodeAddress(HOST, PORT)]
settings = glide_sync.GlideClusterClientConfiguration(addresses, request_timeout=10_000)
glide = glide_sync.GlideClusterClient.create(settings)
assert glide.mget(KEYS[:3]) == [b"1", b"2", b"1"]
assert glide.dbsize() == len(KEYS)
assert glide.function_load(LIBRARY) == b"library"
cursor = glide_sync.ClusterScanCursor()
found = set()
while not cursor.is_finished():
    cursor, keys = glide.scan(cursor)
    found.update(keys)
assert len(found) == len(KEYS)
