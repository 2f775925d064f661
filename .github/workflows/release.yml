# For a tag such as v0.2.0: builds and tests the packages, attests them, attaches them to a draft release, and publishes the images
# and the manual.
# In the repository's settings, the source of Pages must be GitHub Actions, and the environment github-pages must allow these tags.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95-bookworm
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
      - run: scripts/test-arm64 --zkd target/static/aarch64/zkd
      - run: scripts/build-manual
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/dist
      - uses: actions/upload-pages-artifact@v3
        with:
          path: target/manual

  packages:
    needs: build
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

  images:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - name: Push the default image and the tag for each image that zkd replaces
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          version=${GITHUB_REF_NAME#v}
          for suffix in "" -shell -official -bitnami -confluent; do
            skopeo copy --all "oci-archive:zkd-$version-image$suffix.tar" "docker://ghcr.io/${GITHUB_REPOSITORY,,}:$version$suffix"
          done

  manual:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment: github-pages
    steps:
      - uses: actions/deploy-pages@v4
