#!/usr/bin/env bash
# Writes through the first member of a running `quorate dev` and reads back through the last, with one real client for
# each protocol. Needs etcdctl, rclone, kcat, redis-cli and amqp-tools on PATH.
#
#   proof/clients/first-steps.sh FILE    # FILE has what `quorate dev` has printed
set -euo pipefail

printed=$(cat "${1:?usage: first-steps.sh FILE}")
name=first-steps-$$-$RANDOM
value="hello $name"
home=$(mktemp -d)
trap 'rm -rf "$home"' EXIT

fail() {
    echo "first-steps.sh: $*" >&2
    exit 1
}

# client [NAME=VALUE...] COMMAND...: runs a client without the user's variables and configuration files.
client() {
    timeout 60 env -i PATH="$PATH" HOME="$home" AWS_EC2_METADATA_DISABLED=true "$@"
}

# field PATTERN: prints what matches in FILE.
field() {
    grep -oP "$1" <<<"$printed" || fail "the output of quorate dev has nothing that matches $1"
}

# members ADDRESSES: sets `writer` and `reader`.
members() {
    writer=${1%%[[:space:]]*}
    reader=${1##*[[:space:]]}
    [ "$writer" != "$reader" ] || fail "expected the addresses of at least two members, found \"$1\""
}

# expect CLIENT COMMAND...: the command must print the value.
expect() {
    local found
    found=$("${@:2}") || fail "$1 cannot read at $reader"
    [ "$found" = "$value" ] || fail "$1 has read \"$found\" at $reader, and not \"$value\""
    echo "$1: written at $writer, read at $reader"
}

members "$(field '^ +n\d+ +\Khttp://\S+')"
client etcdctl --endpoints "$writer" --command-timeout 30s put "$name" "$value" >/dev/null
expect etcdctl client etcdctl --endpoints "$reader" --command-timeout 30s get "$name" --print-value-only

members "$(field '^S3: \K.*')"
key=$(field 'AWS_ACCESS_KEY_ID=\K\S+')
secret=$(field 'AWS_SECRET_ACCESS_KEY=\K\S+')
rclone=(rclone --config /dev/null --s3-provider Other --s3-access-key-id "$key" --s3-secret-access-key "$secret")
client "${rclone[@]}" --s3-endpoint "$writer" rcat ":s3:$name/greeting" <<<"$value"
expect rclone client "${rclone[@]}" --s3-endpoint "$reader" cat ":s3:$name/greeting"

# In `quorate dev`, only the first member is a broker.
writer=$(field '^Kafka: \K\S+')
reader=$writer
client kcat -b "$writer" -P -t "$name" <<<"$value"
expect kcat client kcat -b "$reader" -C -t "$name" -e -q

members "$(field '^Redis: \K.*')"
client redis-cli -e -u "$writer" set "$name" "$value" >/dev/null
expect redis-cli client redis-cli -e -u "$reader" get "$name"

# In `quorate dev`, only the first member listens for AMQP.
writer=$(field '^AMQP: \K\S+')
reader=$writer
client amqp-declare-queue -u "$writer" -q "$name" >/dev/null
client amqp-publish -u "$writer" -r "$name" -b "$value"
expect amqp-tools client amqp-get -u "$reader" -q "$name"
