# shellcheck shell=bash
# Formatters, linters and type checkers. Clippy sees the main workspace while that is built.

workspaces=(. compute fuzz tools/protoc tools/codegen)

# Fails if a lock file is out of date, so that README's commands need no --locked.
check_lock_files() {
    local workspace
    for workspace in "${workspaces[@]}"; do cargo fetch --quiet --locked --manifest-path "$workspace/Cargo.toml"; done
}

check_rust_format() {
    local workspace
    for workspace in . compute; do cargo fmt --manifest-path "$workspace/Cargo.toml" --all --check; done
    for workspace in fuzz tools/*/; do cargo fmt --manifest-path "$workspace/Cargo.toml" --check; done
}

# These are only checked, which takes far less time than building them. The tools are built with Clippy anyway.
lint_other_workspaces() {
    step cargo check --quiet --manifest-path compute/Cargo.toml --workspace --all-targets
    # Nothing is linked, so libFuzzer's C++ need not be compiled.
    CUSTOM_LIBFUZZER_PATH=/dev/null step cargo check --quiet --manifest-path fuzz/Cargo.toml --target-dir target/fuzz
}

lint_python() {
    local pins
    mapfile -t pins < <(python3 -c 'import tomllib
print(*tomllib.load(open("pyproject.toml", "rb"))["dependency-groups"]["lint"], sep="\n")')
    from_pypi lint "${pins[@]}"
    target/lint/bin/ruff check --no-cache
    PYTHONPATH=target/lint python3 -m mypy --cache-dir /dev/null
}

lint_javascript() {
    npm run --silent --prefix web lint
    proof/clients/redis/clients.py --install --only bullmq
    web/node_modules/.bin/tsc --project proof/clients/redis/programs
    proof/clients/amqp/install.sh node
    web/node_modules/.bin/tsc --project proof/clients/amqp/programs
}

# Every script with a shell in its first line. The libraries in .ci/lib are checked as parts of these.
lint_shell() {
    .ci/debian shellcheck
    git grep --untracked -nE '^#!.*\b(ba)?sh$' | awk -F : '$2 == 1 { print $1 }' |
        xargs shellcheck --external-sources --check-sourced
}
