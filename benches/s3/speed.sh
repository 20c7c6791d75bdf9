#!/usr/bin/env bash
# The object store beside MinIO: builds the load generator, and runs speed.py, which says what is measured.
#
#   cargo build --release && benches/s3/speed.sh target/release/quorate [--help] > table.md
#
# S3_LOAD names a load generator that is built already.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
if [ -z "${S3_LOAD:-}" ]; then
    cargo build --release --manifest-path "$root/Cargo.toml" --package quorate-harness --example s3-load
    export S3_LOAD=$root/target/release/examples/s3-load
fi
exec python3 -B "$root/benches/s3/speed.py" "$@"
