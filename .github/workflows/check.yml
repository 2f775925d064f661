# The parts of .ci/run that need no real clients or Apache servers, for each change. nightly.yml runs all of it.
name: Check

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      options: --init
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: Quick
            command: .ci/run quick
          - name: Test
            command: cargo test --locked --no-fail-fast
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/set-up
      - run: ${{ matrix.command }}
