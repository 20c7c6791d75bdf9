#!/usr/bin/env bash
# The licences and sources of the dependencies, and unused ones. ADVISORIES=1 adds RustSec's advisories, which need the internet.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

step from_conda clients/audit cargo-deny=0.19 cargo-machete=0.9
PATH=$PWD/target/clients/audit/bin:$PATH

for workspace in . compute; do
    step cargo deny --locked --manifest-path "$workspace/Cargo.toml" check --config deny.toml licenses sources ${ADVISORIES:+advisories}
done
step cargo machete --skip-target-dir
