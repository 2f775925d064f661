# For a tag such as v0.2.0: runs the tests, and builds and tests the packages. If all have passed, it attests the packages and attaches
# them to a draft release. No file is published until a maintainer publishes that draft, which starts publish.yml.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      options: --init --privileged --volume /tmp
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          # The test of an upgrade builds the last release.
          fetch-depth: 0
      - uses: ./.github/actions/set-up
      - run: scripts/check-release ci peers

  build:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and mount overlays, which cannot be on the container's own overlay.
      options: --init --privileged --volume /tmp
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/set-up
      - name: Check that the tag names the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: scripts/install-release-tools --arm64
      - run: scripts/release --machine x86_64 --machine aarch64
      - run: scripts/test-peers --zkd target/static/zkd packages
      # The group above skips this test if the host cannot run containers. This run fails instead.
      - run: tests/system/run deployment/compose.py --zkd target/static/zkd
      - run: scripts/test-arm64 --zkd target/static/aarch64/zkd
      - run: scripts/build-manual
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/dist

  draft:
    needs: [test, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - name: Sign a statement that this workflow has built these files from this commit
        uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: SHA256SUMS
      - name: Attach the packages to a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "zkd ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md." ./*
