#!/usr/bin/env bash
# A modest load of keys, objects, records and cache calls for SOAK_MINUTES, under which no figure may keep growing.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

step .ci/debian curl kcat
step install_cache_servers
step build_release
# The gate's build has the load generator of S3.
step cargo build --locked --workspace --tests --bins --examples
# The members' fsyncs must not wait for what has been built.
step sync
S3_LOAD=$PWD/target/debug/examples/s3-load step benches/stack/soak.py --valkey "$cache_kits/valkey/bin" --minutes "${SOAK_MINUTES:-30}"
