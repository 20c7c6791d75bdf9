#!/usr/bin/env bash
# The long tests of the platform and the services, also under Paxos and Zab. Real processes run the release build.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

# The clients that the programs of the manual use.
install_libraries() {
    install_node
    .ci/debian golang-go golang-etcd-server-dev
    install_once clients/node npm install --silent --prefix target/clients/node etcd3
    proof/clients/redis/clients.py --install --only rq bullmq sidekiq
}

beside build build_release
step install_test_programs
step install_libraries
finish build

others=()
for filter in "${simulated_crates[@]}" compute/ web/; do others+=(--skip "$filter"); done
QUORATE_TEST_FULL_RENEWAL=1 QUORATE_TEST_PROGRAM=$PWD/target/release/quorate \
    step with_programs cargo xtask test --only-long "${others[@]}"
# Only the debug build has assertions and overflow checks, so the tests with the most varied faults and requests run on it, too.
step with_programs cargo xtask test --only-long through_a_storm raft::no_money_appears 'proof/e2e differential::'
