# shellcheck shell=bash
# The settings of all builds. The gate and the parts of the long tier have the same, so they share what they compile.

# Cargo builds with Clippy in the place of the compiler, as `cargo clippy` does it. So what is linted is what the tests run, and
# the libraries are compiled once and not also checked.
RUSTC_WORKSPACE_WRAPPER=$(rustc --print sysroot)/bin/clippy-driver
export RUSTC_WORKSPACE_WRAPPER CLIPPY_ARGS=-Dwarnings__CLIPPY_HACKERY__

# Builds from scratch are quicker without what only later builds and debuggers would use.
export CARGO_PROFILE_DEV_INCREMENTAL=${CARGO_PROFILE_DEV_INCREMENTAL:-false} CARGO_PROFILE_DEV_DEBUG=false
# With huge pages for its allocator, the compiler is faster in a virtual machine.
export MALLOC_CONF=thp:always,metadata_thp:always

# without_clippy COMMAND...: for optimised builds, since Clippy turns some optimisations off.
without_clippy() {
    env -u RUSTC_WORKSPACE_WRAPPER -u CLIPPY_ARGS "$@"
}

# Builds target/release/quorate.
build_release() {
    without_clippy cargo build --locked --release
}
