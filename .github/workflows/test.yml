# Runs ci/test on Debian, for the other workflows.
name: ci/test

on:
  workflow_call:
    inputs:
      arguments:
        description: The arguments of ci/test, separated by spaces
        type: string
        required: true

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: rust:1.100-trixie
      # The tests create namespaces, containers and loop devices, and use KVM.
      options: --privileged --init
      volumes:
        - /dev:/dev
    steps:
      - uses: actions/checkout@v7
        with:
          # The parts `released-…` build earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
      - name: Prepare Rust and git
        run: |
          rustup component add clippy rustfmt
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: ci/test ${{ inputs.arguments }}
        shell: bash
        env:
          ARGUMENTS: ${{ inputs.arguments }}
        run: |
          read -ra arguments <<<"$ARGUMENTS"
          ci/test "${arguments[@]}"
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs ${{ inputs.arguments }}
          path: |
            target/test/*.log
            target/vm/**/*.console.log
