#!/usr/bin/env bash
# Every fuzz target, for FUZZ_SECONDS each.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

command -v c++ >/dev/null || step .ci/debian g++
step cargo xtask fuzz --seconds "${FUZZ_SECONDS:-6}"
