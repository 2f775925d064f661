# The long tests, and searches that begin somewhere else each night. scripts/lib/release_jobs.py has the jobs.
name: Nightly

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: echo "jobs=$(scripts/nightly --list | jq --compact-output --null-input --raw-input '[inputs | split(" ")[0]]')" >>"$GITHUB_OUTPUT"

  test:
    name: ${{ matrix.job }}
    needs: list
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and mount overlays, which cannot be on the container's own overlay.
      options: --init --privileged --volume /tmp
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.jobs) }}
    steps:
      - uses: actions/checkout@v5
        with:
          # Several jobs build earlier releases.
          fetch-depth: 0
      - uses: ./.github/actions/set-up
      - name: Continue with the last night's inputs
        if: matrix.job == 'fuzz'
        uses: actions/cache@v4
        with:
          path: fuzz/corpus
          key: fuzz-corpus-${{ github.run_id }}
          restore-keys: fuzz-corpus-
      - run: scripts/nightly ${{ matrix.job }}
      - if: failure() && matrix.job == 'fuzz'
        uses: actions/upload-artifact@v4
        with:
          name: crashing-inputs
          path: fuzz/artifacts
