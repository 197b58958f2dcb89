# Publishes a tag on its release page, and keeps the latest page up to date with Debian's fixes. The job that runs the code of
# dependencies has neither the private key nor the right to write. docs/guides/releases.md describes the setup.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  schedule:
    - cron: "43 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}

env:
  RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/latest/download

jobs:
  tag:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      name: ${{ steps.tag.outputs.name }}
    steps:
      - id: tag
        name: Choose the new tag, or that of the latest release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          name=$GITHUB_REF_NAME
          [[ $GITHUB_EVENT_NAME == push ]] || name=$(gh release list --json tagName,isLatest --jq '.[] | select(.isLatest).tagName')
          echo "name=$name" >>"$GITHUB_OUTPUT"

  build:
    needs: tag
    if: needs.tag.outputs.name != ''
    runs-on: ${{ vars.RELEASE_RUNNER || 'ubuntu-latest' }}
    timeout-minutes: 360
    outputs:
      written: ${{ steps.release.outputs.written }}
    container:
      # The Debian package needs the C library of this container, or a newer one.
      image: rust:1.100-bookworm
      # The build creates namespaces and mounts.
      options: --privileged --init
      volumes:
        - /dev:/dev
    steps:
      - uses: actions/checkout@v7
        with:
          ref: refs/tags/${{ needs.tag.outputs.name }}
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - id: release
        name: ci/release
        shell: bash
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          options=()
          [[ $GITHUB_EVENT_NAME == push ]] || options=(--update)
          ci/release --url "$RELEASE_URL" --key .ci/release.pub "${options[@]}"
          [[ ! -f target/download/manifest.json ]] || echo "written=yes" >>"$GITHUB_OUTPUT"
      - if: steps.release.outputs.written == 'yes'
        uses: actions/upload-artifact@v7
        with:
          name: unsigned
          path: target/download
          compression-level: 0
          retention-days: 7

  publish:
    needs: [tag, build]
    if: needs.build.outputs.written == 'yes'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          ref: refs/tags/${{ needs.tag.outputs.name }}
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: unsigned
          path: target/download
      - name: Sign the manifest
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
        run: |
          key=$RUNNER_TEMP/release
          trap 'rm -f "$key"' EXIT
          (umask 077 && printenv RELEASE_KEY >"$key")
          cp .ci/release.pub "$key.pub"
          env -u RELEASE_KEY ci/release --sign target/download --key "$key"
      - name: Upload the files, and the manifest last
        working-directory: target/download
        env:
          GH_TOKEN: ${{ github.token }}
          TAG: ${{ needs.tag.outputs.name }}
        run: |
          gh release view "$TAG" >/dev/null ||
            gh release create "$TAG" --draft --verify-tag --title "Trilith ${TAG#v}" --notes "CHANGELOG.md has the upgrade steps."
          find . -type f ! -name 'manifest.json*' -exec gh release upload --clobber "$TAG" {} +
          gh release upload --clobber "$TAG" manifest.json manifest.json.sig
          gh release edit "$TAG" --draft=false --latest

  # No test runs this program, so it is only a file of this run, and not in the manifest.
  macos-untested:
    if: github.event_name == 'push'
    runs-on: macos-latest
    timeout-minutes: 120
    continue-on-error: true
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compile the tool
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
          TRILITH_RELEASE_KEY=$(<.ci/release.pub) TRILITH_RELEASE_URL=$RELEASE_URL \
            cargo build --release --locked --package trilith-image --no-default-features --bin trilith
      - uses: actions/upload-artifact@v7
        with:
          name: trilith-macos-arm64-untested
          path: target/release/trilith
