#!/usr/bin/env bash
# Every fault of one member or link on a leader and on a follower, and drawn faults under Paxos and Zab: docs/develop/chaos.md.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

# chaos NAME FLAG...: the members run the release build. The clients are paced, so their debug build is fast enough.
chaos() {
    PYTHONPATH=target/clients/shop target/debug/quorate-lab chaos --binary target/release/quorate --keep-going \
        --application "examples/shop/shop.py \$ENV_FILE soak" --logs "target/chaos/$1" "${@:2}"
}

install_consumers() {
    hash mvn javac 2>/dev/null || .ci/debian maven default-jdk-headless
    PYTHONPATH=target/clients/shop proof/clients/kafka/consumers.py --install
}

consumers() {
    PYTHONPATH=target/clients/shop target/debug/quorate-lab chaos --binary target/release/quorate --keep-going \
        --application "proof/clients/kafka/consumers.py \$ENV_FILE" --logs target/chaos/consumers \
        --seed 4 --seconds "${CHAOS_SECONDS:-900}"
}

step .ci/debian e2fsprogs faketime iproute2 mount util-linux
step install_shop
step install_consumers
step build_release
step cargo build --locked --workspace --tests --bins

step chaos raft --protocol raft --sweep
step consumers
step chaos operator --operator --seed 6 --seconds "${CHAOS_SECONDS:-2700}"
step chaos erasure --erasure --seed 5 --seconds "${CHAOS_SECONDS:-300}"
step chaos paxos --protocol paxos --seed 2 --seconds "${CHAOS_SECONDS:-300}"
step chaos zab --protocol zab --seed 3 --seconds "${CHAOS_SECONDS:-300}"
