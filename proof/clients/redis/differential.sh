#!/usr/bin/env bash
# The long form of the differential test of caches. Four seeds give a million random requests beside Redis
# 7.2, and 100,000 beside Valkey 9.1. It fails at a difference that docs/redis/reference.md does not list.
#
#   REDIS_SERVER=PATH VALKEY_SERVER=PATH proof/clients/redis/differential.sh [SEED...]    # four seeds by default
#
# COMMANDS_TEST names a test program of quorate-commands that is built already. Do not suspend a run: the
# servers' clocks would go on.
set -euo pipefail

: "${REDIS_SERVER:?must name the program of Redis 7.2}" "${VALKEY_SERVER:?must name that of Valkey 9.1}"
tests=(cargo test --manifest-path "$(dirname "$0")/../../../Cargo.toml" --package quorate-commands --test it --)
[ -z "${COMMANDS_TEST:-}" ] || tests=("$COMMANDS_TEST")
[ $# -gt 0 ] || set -- 1 2 3 4
unset DIFFERENTIAL_GROUPS

# Runs a test for some steps. A name that matches no test prints no counts, so `grep` fails.
run() {
    echo -n "$2, "
    output=$(DIFFERENTIAL_STEPS=$1 "${tests[@]}" --show-output "$2") || { echo "$output"; exit 1; }
    grep '^seed ' <<<"$output"
}

for seed in "$@"; do
    export DIFFERENTIAL_SEED=$seed
    run 165000 replies_and_data_are_those_of_redis
    run 165000 conversations_are_those_of_redis
    run 21000 replies_and_data_are_those_of_valkey
done
