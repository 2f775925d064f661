# The long tests, and searches that begin somewhere else each night.
name: Nightly

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95-bookworm
      # The tests create namespaces and mount overlays, which cannot be on the container's own overlay.
      options: --init --privileged --volume /tmp
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: All tests
            command: .ci/run
          - name: Real clients and Apache servers, with the optimised binary
            command: scripts/test-peers
          - name: Client matrix
            command: >-
              scripts/install-test-deps --all-clients && zkd=$(scripts/build-static) &&
              tests/compat/run clients/matrix.py --zkd "$zkd" && tests/compat/run clients/matrix.py --zkd "$zkd" --apache
          - name: kazoo's tests over TLS
            command: scripts/install-test-deps && tests/compat/run clients/kazoo_suite.py --tls --zkd "$(scripts/build-static)"
          - name: Slow disks, DNS and networks, beside Apache
            command: >-
              scripts/install-test-deps &&
              tests/compat/run faults/slow_schedules.py --zkd "$(scripts/build-static)" --first "$((GITHUB_RUN_NUMBER % 5 * 20))" --schedules 20
          - name: Full volumes, bursts, floods and failover times
            command: >-
              scripts/install-test-deps && zkd=$(scripts/build-static) &&
              tests/compat/run faults/small_volumes.py --zkd "$zkd" && tests/compat/run faults/disk_full.py --zkd "$zkd" &&
              tests/compat/run faults/latency_under_bursts.py --zkd "$zkd" && tests/compat/run faults/flood.py --zkd "$zkd" --apache &&
              tests/compat/run faults/failover_time.py --zkd "$zkd"
          - name: No election under full load
            command: scripts/install-test-deps && tests/compat/run faults/steady_leader.py --zkd "$(scripts/build-static)" --minutes 30
          - name: Systems that are built on ZooKeeper
            command: scripts/test-applications
          - name: Instructions
            command: apt-get install -y -qq --no-install-recommends valgrind && scripts/instructions
          - name: Advisories, and the examples with their libraries
            command: scripts/install-test-deps && scripts/lint --advisories
          - name: New seeds
            command: scripts/simulate --minutes 120 --from "$((GITHUB_RUN_NUMBER * 100000000))"
          - name: Planted bugs
            command: scripts/planted-bugs
          - name: Models
            command: apt-get install -y -qq --no-install-recommends spin && scripts/check-models
          - name: arm64
            command: scripts/test-arm64
          - name: macOS, as far as Linux can check it
            command: scripts/check-macos && scripts/check-macos fallbacks
          - name: Rolling upgrades
            command: scripts/install-test-deps && scripts/test-upgrades "$(scripts/build-static)"
    steps:
      - uses: actions/checkout@v5
        with:
          # scripts/test-upgrades builds the earlier releases.
          fetch-depth: 0
      - uses: ./.github/actions/set-up
      - run: ${{ matrix.command }}

  fuzz:
    name: Fuzz
    runs-on: ubuntu-24.04
    container: rust:1.95-bookworm
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/set-up
      - name: Install cargo-fuzz and keytool
        run: cargo install --locked cargo-fuzz && apt-get install -y -qq --no-install-recommends default-jre-headless
      - name: Continue with the last night's inputs
        uses: actions/cache@v4
        with:
          path: fuzz/corpus
          key: fuzz-corpus-${{ github.run_id }}
          restore-keys: fuzz-corpus-
      - run: scripts/fuzz 5
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: crashing-inputs
          path: fuzz/artifacts
