# When a maintainer publishes the draft that release.yml has made: pushes its images, and publishes the manual.
# In the repository's settings, the source of Pages must be GitHub Actions, and the environment github-pages must allow the tags.
name: Publish

on:
  release:
    types: [published]

permissions:
  contents: read

jobs:
  images:
    runs-on: ubuntu-24.04
    permissions:
      attestations: read
      contents: read
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - run: gh release download "$GITHUB_REF_NAME" --pattern "zkd-${GITHUB_REF_NAME#v}-image*.tar"
      - name: Check that release.yml has built these files, which it attests only after all its tests
        run: |
          for file in ./*.tar; do
            gh attestation verify "$file" --repo "$GH_REPO" --signer-workflow "$GH_REPO/.github/workflows/release.yml"
          done
      - name: Push the default image and the tag for each image that zkd replaces
        run: |
          skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          version=${GITHUB_REF_NAME#v}
          for suffix in "" -shell -official -bitnami -confluent; do
            skopeo copy --all "oci-archive:zkd-$version-image$suffix.tar" "docker://ghcr.io/${GITHUB_REPOSITORY,,}:$version$suffix"
          done

  manual:
    needs: images
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      pages: write
      id-token: write
    environment: github-pages
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: scripts/build-manual
      - uses: actions/upload-pages-artifact@v3
        with:
          path: target/manual
      - uses: actions/deploy-pages@v4
