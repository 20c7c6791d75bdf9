# Runs the gate for each change.
name: Gate

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: gate-${{ github.head_ref || github.sha }}
  cancel-in-progress: true

jobs:
  gate:
    uses: ./.github/workflows/check.yml
    with:
      command: .ci/run
