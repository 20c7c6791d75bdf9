# Runs the gate or a part of the long tier on a new Debian.
name: Check

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      # Tests create namespaces, mount small disks, listen on IPv6, and keep their data in memory.
      options: --init --privileged --sysctl net.ipv6.conf.all.disable_ipv6=0 --tmpfs /dev/shm:rw,exec,size=10g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-go@v5
        with:
          go-version: '1.27'
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The builds of actions/setup-python are for the runner's C library, which is newer than the container's.
      - run: |
          micromamba create --yes --quiet --prefix /opt/python --override-channels --channel conda-forge "python=$(cat .python-version)"
          /opt/python/bin/python3 -m venv /opt/venv
          echo /opt/venv/bin >>"$GITHUB_PATH"
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add clippy rustfmt
      - run: bash -c "$COMMAND"
        env:
          COMMAND: ${{ inputs.command }}
