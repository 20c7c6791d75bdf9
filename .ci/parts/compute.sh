#!/usr/bin/env bash
# The tests of compute/, and its comparison with DuckDB.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

# The first command of compute/README.md.
count_words() {
    local command='cargo run --manifest-path compute/Cargo.toml -- run word-count docs'
    grep -qF "$command" compute/README.md
    $command >"$scratch/words"
    head -3 "$scratch/words"
    grep -qP '^the\t\d+$' "$scratch/words"
}

step .ci/debian bzip2 procps xz-utils zstd
step from_pypi clients/tables duckdb==1.5.5 pandas pyarrow==27.0.0 pytz
export PYTHONPATH=$PWD/target/clients/tables
# The store coordinates the tests' clusters.
step cargo build --locked
# Many tests wait for processes, so more of them run than there are processors.
RUST_TEST_THREADS=$((2 * $(nproc))) QUORATE_TEST_NO_SKIPS=1 step cargo xtask test --only-long compute/
step count_words
# Random tables, as Python's programs write them.
step compute/cli/tests/differential.py compute/target/debug/quorate-compute --cases 200
