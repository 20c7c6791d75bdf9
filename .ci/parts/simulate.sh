#!/usr/bin/env bash
# The simulator with many seeds, the exhaustive search, and the long tests of the protocols.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

lab=target/release/quorate-lab

# Each commit also tries seeds of its own. A failure prints the command that repeats it.
first_own_seed=$((16#$(git rev-parse HEAD | cut -c -8)))

# simulate SEEDS FLAG...: runs the first SEEDS seeds of a world, and a tenth as many of this commit.
simulate() {
    "$lab" sim "${@:2}" --seeds "$1"
    "$lab" sim "${@:2}" --start "$first_own_seed" --seeds $(($1 / 10))
}

# same_in_every_build PROTOCOL SEEDS: the seed alone decides a simulated run. So the test build, with overflow checks and debug
# assertions, and the release build produce the same trace hashes.
same_in_every_build() {
    local build
    for build in debug release; do
        "target/$build/quorate-lab" sim --protocol "$1" --seeds "$2" --hashes >"$scratch/$build.hashes"
    done
    [ "$(wc -l <"$scratch/debug.hashes")" = "$2" ] || fail "no hashes of $2 seeds of $1"
    diff "$scratch/debug.hashes" "$scratch/release.hashes"
}

QUORATE_TEST_NO_SKIPS=1 step cargo xtask test --only-long "${simulated_crates[@]}"
# With both packages named, the libraries keep the features that they have in the server, and are not compiled again.
step without_clippy cargo build --locked --release --package quorate --package quorate-lab --bin quorate-lab --no-default-features

for protocol in raft paxos zab; do step simulate 600 --protocol "$protocol"; done
# Atomic commit, among single processes and among groups.
for protocol in two-phase three-phase; do step simulate 150 --protocol "$protocol"; done
step simulate 300 --protocol consensus --set keyspaces=3
step simulate 100 --protocol consensus --set sickness=3
step simulate 40 --protocol consensus --set operations=30,buckets=2
# From eight nodes on, some are observers.
step simulate 60 --protocol consensus --nodes 8 --set keyspaces=1
step simulate 20 --protocol consensus --nodes 8 --set operations=30,keyspaces=1
step simulate 1000 --protocol chord
step simulate 800 --protocol files
step simulate 100 --protocol topics
step simulate 100 --protocol files --set files.has_growth=1
step simulate 20 --protocol topics --set files.has_growth=1
step simulate 200 --protocol files --nodes 6 --set files.has_erasure=1
step simulate 20 --protocol topics --nodes 6 --set files.has_erasure=1
step simulate 100 --protocol files --set files.has_paging=1,retain_entries=2,checkpoint_every=3
step simulate 200 --protocol files --set files.has_block_index=1
step simulate 20 --protocol files --nodes 6 --faults none --set files.has_lost_folders=1,files.has_erasure=1,files.dead_ms=3000
step simulate 600 --protocol caches
step simulate 600 --protocol shards
step simulate 600 --protocol queues
step simulate 2000 --protocol mirror
step "$lab" search

step same_in_every_build raft 100
step same_in_every_build paxos 40
step same_in_every_build zab 40
step same_in_every_build files 12
