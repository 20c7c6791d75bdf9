#!/usr/bin/env bash
# The tests of compute/, its comparison with DuckDB, and its clients in Python and Java.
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

step .ci/debian bzip2 openssl procps xz-utils zstd
step from_pypi clients/tables adbc-driver-flightsql==1.13.0 deltalake==1.8.0 duckdb==2.0.1 pandas polars==2.2.0 \
    pyarrow==27.0.0 pytz
step install_shop
step install_once clients/flight mvn --quiet --batch-mode org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
    -Dartifact=org.apache.arrow:flight-sql-jdbc-driver:19.0.0 -DoutputDirectory=target/clients/flight
export PYTHONPATH=$PWD/target/clients/tables:$PWD/target/clients/shop
# The store coordinates the tests' clusters.
step cargo build --locked
# Many tests wait for processes, so more of them run than there are processors.
RUST_TEST_THREADS=$((2 * $(nproc))) QUORATE_TEST_NO_SKIPS=1 step cargo xtask test --only-long compute/
step count_words
# Random tables, as Python's programs write them.
step compute/cli/tests/differential.py compute/target/debug/quorate-compute --cases 200
step python3 -m unittest --verbose compute/cli/tests/clients/test_*.py
