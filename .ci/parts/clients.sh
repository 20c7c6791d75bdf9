#!/usr/bin/env bash
# The checks of proof/clients, at small sizes, against the release build or the program that QUORATE names.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

quorate=$(realpath --canonicalize-missing "${QUORATE:-target/release/quorate}")
installed=$PWD/target/clients
jars=$installed/kafka/jars
etcdctl34=/usr/bin/etcdctl

# The gate's build has the load generator of S3 and the differential test of caches.
build_programs() {
    [ -n "${QUORATE:-}" ] || build_release
    cargo build --locked --workspace --tests --bins --examples --message-format json-render-diagnostics >"$scratch/artifacts"
}

install_clients() {
    .ci/debian amqp-tools iproute2 kcat libmemcached-tools memcached openssl php-memcached postgresql
    hash mvn javac 2>/dev/null || .ci/debian maven default-jdk-headless
    install_etcd
    install_s3_clients
    install_cache_servers
    install_shop
    from_conda clients/containers kubernetes-helm docker-compose
    # kafkajs is one of the packages of web/.
    install_browser
    from_conda clients/minio minio-server=2025.01.20
    local packages
    mapfile -t packages <proof/clients/kafka/programs/requirements.txt
    from_pypi clients/kafka/python "${packages[@]}"
    proof/clients/kafka/install.sh
    proof/clients/redis/clients.py --install
    proof/clients/mirror/clients.py --install
    proof/clients/s3/clients.py --install
}

# endpoints PORT: the addresses of all members of a `quorate dev`, from a port of the first.
endpoints() {
    echo "http://127.0.0.1:$1,http://127.0.0.1:$(($1 + 10)),http://127.0.0.1:$(($1 + 20))"
}

# last_address NAME PROTOCOL: where the last member of a `quorate dev` serves S3 or Redis.
last_address() {
    awk -v label="$2:" '$1 == label { print $NF }' "$scratch/$1.nodes"
}

# Runs the acceptance script against etcd itself, to prove its expectations.
genuine() {
    local port client peer
    port=$(free_port 1)
    client=http://127.0.0.1:$port
    peer=http://127.0.0.1:$((port + 1))
    # Its fsyncs would wait for what other steps write, for longer than etcdctl waits.
    "$etcd35" --data-dir "$scratch/etcd" --unsafe-no-fsync --listen-client-urls "$client" --advertise-client-urls "$client" \
        --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" \
        >"$scratch/etcd.log" 2>&1 &
    started[$!]=yes
    until_says "$scratch/etcd.log" 'ready to serve client requests' $! /dev/null
    proof/clients/etcd/etcdctl-acceptance.sh "$etcdctl34" "$client"
    proof/clients/etcd/etcdctl-acceptance.sh "$etcdctl35" "$client"
}

# dev_cluster PROTOCOL: etcd's clients against each member of a `quorate dev`.
dev_cluster() {
    local port all greeting
    port=$(free_port 3)
    all=$(endpoints "$port")
    start_dev "$1" "$quorate" dev --protocol "$1" --client-port "$port"
    "$quorate" put greeting hello --endpoints "$all"
    greeting=$("$quorate" get greeting --endpoints "$all")
    [ "$greeting" = $'greeting\nhello' ] || fail "quorate get printed: $greeting"
    "$quorate" status --endpoints "$all"
    [ "$1" != raft ] || proof/clients/etcd/etcdctl-acceptance.sh "$etcdctl34" "$all"
    proof/clients/etcd/etcdctl-acceptance.sh "$etcdctl35" "$all"

    # A keyspace with a port of its own is an etcd, too. Two of the members pass its calls on.
    "$quorate" keyspace create tenant --port $((port + 5)) --replicas 1 --endpoints "$all"
    KEYSPACE=yes proof/clients/etcd/etcdctl-acceptance.sh "$etcdctl35" "$(endpoints $((port + 5)))"
    stop_dev "$1"
}

etcd_clients() {
    local protocol
    step genuine
    for protocol in raft paxos zab; do step dev_cluster "$protocol"; done
}

with_s3_clients() {
    PYTHONPATH=$installed/s3 PATH=$installed/s3/bin:$PATH:$installed/conda/bin:$installed/minio/bin "$@"
}

s3_clients() {
    local port
    port=$(free_port 3)
    start_dev s3 "$quorate" dev --client-port "$port"
    with_s3_clients proof/clients/s3/s3-acceptance.py --key quorate --secret quorate-dev-secret \
        --endpoints "$(endpoints $((port + 7)))" --quorate "${quorate@Q} --endpoints http://127.0.0.1:$port"
    proof/clients/s3/clients.py --url "$(last_address s3 S3)"
    stop_dev s3
}

s3_differential() {
    with_s3_clients proof/clients/s3/differential.py "$quorate"
}

# s3_check NAME FLAG...
s3_check() {
    S3_LOAD=$PWD/target/debug/examples/s3-load with_s3_clients proof/clients/s3/checks.py "$1" "$quorate" "${@:2}"
}

redis_clients() {
    local peer
    start_dev redis "$quorate" dev --client-port "$(free_port 3)"
    peer=$(free_port 1)
    "$cache_kits/valkey/bin/valkey-server" --bind 127.0.0.1 --port "$peer" --dir "$scratch" --save '' >"$scratch/valkey.log" 2>&1 &
    started[$!]=yes
    until_says "$scratch/valkey.log" 'Ready to accept connections' $! /dev/null
    proof/clients/redis/clients.py --url "$(last_address redis Redis)" --peer-url "redis://127.0.0.1:$peer"
    stop_dev redis
}

# `cargo xtask test --long` has the first seed.
redis_differential() {
    local tests
    tests=$(grep -F services/redis/commands/tests/it/main.rs "$scratch/artifacts" | grep -oP '"executable":"\K[^"]+')
    COMMANDS_TEST=$tests with_programs proof/clients/redis/differential.sh 2
}

redis_jobs() {
    proof/clients/redis/jobs.py --program "$quorate" --jobs 600 --kills 1 --pauses 1 --outages 1
}

mirror_clients() {
    proof/clients/mirror/clients.py --program "$quorate"
}

# kafka SCRIPT FLAG...
kafka() {
    PYTHONPATH=$installed/kafka/python "proof/clients/kafka/$1.py" "$jars" --program "$quorate" "${@:2}"
}

kafka_connect() {
    proof/clients/kafka/connect.py tools "$jars" --program "$quorate"
    proof/clients/kafka/connect.py debezium "$jars" "$installed/kafka/debezium" --program "$quorate"
    proof/clients/kafka/flink.py "$jars" "$installed/kafka/flink" --program "$quorate"
    proof/clients/kafka/connect.py mirror "$installed/kafka/mirror" --program "$quorate"
}

# from_nothing SCRIPT: clusters of `quorate init` and `quorate join`.
from_nothing() {
    PATH=${etcdctl35%/*}:$installed/s3/bin:$PATH:$cache_kits/redis/bin:$installed/containers/bin \
        PYTHONPATH=$installed/s3:$installed/shop "proof/clients/$1.sh" "$quorate"
}

all_of_s3() {
    step s3_clients
    step s3_differential
    step s3_check delta --seconds 15
}

all_of_kafka() {
    step kafka clients --records 30000
    step kafka_connect
    step kafka moving
    step kafka groups
    step kafka security
    step kafka tools
    step kafka differential
    step kafka faults --scale 0.005
}

# Debian's Go is too old for the clients.
go list -C proof/clients/kafka/programs -m >/dev/null || fail 'the clients need Go 1.27 or newer on PATH'
step .ci/debian curl
step build_programs
# This waits for up to 20 minutes, until the members have swept by themselves.
beside space s3_check space
step install_clients
# The clusters are on the disk, where their fsyncs must not wait for what has been built and installed.
step sync

# These bound the pause after a failure or in a resharding, so they run before the processors are busy.
beside queues redis_jobs
step kafka acceptance --seconds 10
finish queues
step proof/clients/redis/sentinel.py --program "$quorate"
step proof/clients/redis/resharding.py --program "$quorate"

step from_nothing production
step from_nothing containers

beside etcd etcd_clients
beside s3 all_of_s3
beside kafka all_of_kafka
step redis_clients
step redis_differential
step proof/clients/redis/cluster.py --program "$quorate"
step proof/clients/redis/memcached.py --program "$quorate"
step mirror_clients
for name in etcd s3 kafka space; do finish "$name"; done
