#!/usr/bin/env bash
# Careless clients of every protocol, each alone and then all together: docs/develop/chaos.md.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

step build_release
step cargo build --locked --workspace --tests --bins
step target/debug/quorate-lab chaos --binary target/release/quorate --careless --seconds "${CARELESS_SECONDS:-900}" \
    --keep-going --logs target/chaos/careless
