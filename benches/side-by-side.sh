#!/usr/bin/env bash
# Three members of quorate beside three of genuine etcd, for loads and numbers of clients of your choice. Prints a
# Markdown table, in about ten minutes. The method is that of the short rounds of suite.py.
#
#   cargo build --release && benches/side-by-side.sh [ETCD_BINARY] > table.md
#
# With TLS=1 clients and peers of both talk TLS, and clients show a certificate.
set -euo pipefail

# shellcheck disable=SC2086 # The lists are split into words.
exec python3 -B "$(dirname "$0")/etcd/side_by_side.py" "${QUORATE:-target/release/quorate}" "${1:-etcd}" \
    --clients ${CLIENTS:-1 64 256 1000} --operations ${OPERATIONS:-put range mix put-alone range-alone} \
    --rounds "${ROUNDS:-3}" --keys "${KEYS:-100000}" ${TLS:+--tls}
