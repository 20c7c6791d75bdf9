# Runs the long tier every night, each part on a machine of its own.
name: Long tier

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-latest
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: echo "names=$(basename -s .sh .ci/parts/*.sh | jq -cRn '[inputs]')" >>"$GITHUB_OUTPUT"

  part:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.parts.outputs.names) }}
    uses: ./.github/workflows/check.yml
    with:
      command: .ci/long ${{ matrix.name }}
