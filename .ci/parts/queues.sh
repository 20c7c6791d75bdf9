#!/usr/bin/env bash
# The answers of a virtual host beside those of a running RabbitMQ. UPDATE_GOLDENFILES=1 records the latter for the gate.
# Then the checks of proof/clients/amqp, against the release build or the program that QUORATE names.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

quorate=$(realpath --canonicalize-missing "${QUORATE:-target/release/quorate}")
rabbitmq=$PWD/target/clients/rabbitmq

install_clients() {
    .ci/debian amqp-tools
    hash mvn javac 2>/dev/null || .ci/debian maven default-jdk-headless
    install_node
    proof/clients/amqp/install.sh
}

# start_rabbitmq PORT: Erlang's distribution takes two further ports.
start_rabbitmq() {
    local -x PATH=$rabbitmq/bin:$PATH HOME=$scratch CONDA_PREFIX=$rabbitmq
    local -x ERL_EPMD_ADDRESS=127.0.0.1 ERL_EPMD_PORT=$(($1 + 1)) RABBITMQ_DIST_PORT=$(($1 + 5))
    local -x RABBITMQ_NODENAME=oracle@localhost RABBITMQ_CONFIG_FILE=$scratch/rabbitmq.conf
    local -x RABBITMQ_MNESIA_BASE=$scratch/data RABBITMQ_LOG_BASE=$scratch/logs RABBITMQ_ENABLED_PLUGINS_FILE=$scratch/plugins
    printf '%s\n' "listeners.tcp.1 = 127.0.0.1:$1" 'distribution.listener.interface = 127.0.0.1' >"$RABBITMQ_CONFIG_FILE"
    # Otherwise RabbitMQ would start it as a daemon, which stays.
    epmd &
    started[$!]=yes
    rabbitmq-server >"$scratch/rabbitmq.log" 2>&1 &
    broker=$!
    started[$!]=yes
    until_says "$scratch/rabbitmq.log" 'Starting broker... completed' $! /dev/null
}

step from_conda clients/rabbitmq rabbitmq-server=4.2.5
step install_clients
[ -n "${QUORATE:-}" ] || step build_release
# The clusters are on the disk, where their fsyncs must not wait for what has been built and installed.
step sync
port=$(free_port 1)
start_rabbitmq "$port"
code=0
RABBITMQ_PORT=$port step cargo test --locked --package quorate-amqp --test it differential:: || code=$?
start_dev amqp "$quorate" dev --client-port "$(free_port 3)"
step proof/clients/amqp/clients.py --url "$(sed -n 's/^AMQP: //p' "$scratch/amqp.nodes")" \
    --peer-url "amqp://guest:guest@127.0.0.1:$port/%2F" || code=$?
stop_dev amqp
# RabbitMQ writes to the scratch folder while it stops.
kill "$broker"
wait "$broker" || true
unset "started[$broker]"
step proof/clients/amqp/jobs.py --program "$quorate" || code=$?
[ "$code" = 0 ]
