#!/usr/bin/env bash
# The lab as WebAssembly, and all tests of the lab and the console in a browser.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

step install_test_programs
step install_browser
step install_wasm_compiler
step cargo build --locked --package xtask
step with_wasm_compiler without_clippy target/debug/xtask lab --build
step with_programs cargo xtask test --only-long web/
