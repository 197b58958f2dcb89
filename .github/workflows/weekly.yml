name: Every part

on:
  schedule:
    - cron: "17 1 * * 6"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}

jobs:
  table:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.table.outputs.parts }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: table
        name: Read ci/parts/table
        run: |
          source ci/parts/table.sh
          echo "parts=$(jq --null-input --compact-output '$ARGS.positional' --args "${parts[@]}")" >>"$GITHUB_OUTPUT"

  part:
    needs: table
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.table.outputs.parts) }}
    uses: ./.github/workflows/test.yml
    with:
      arguments: --optimised ${{ matrix.part }}
