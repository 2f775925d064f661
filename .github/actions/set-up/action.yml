name: Set up
description: Adds what zkd's scripts expect to the container image rust:*-bookworm. The scripts install the rest.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        scripts/set-up-debian
        rustup target add aarch64-unknown-linux-gnu
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        echo PIP_BREAK_SYSTEM_PACKAGES=1 >>"$GITHUB_ENV"
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - uses: actions/setup-go@v6
      with:
        go-version-file: examples/go/go.mod
        cache: false
    - uses: actions/setup-node@v5
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - shell: bash
      run: |
        micromamba create --yes --prefix /opt/gcc --override-channels --channel conda-forge gcc=16 gxx=16
        echo /opt/gcc/bin >>"$GITHUB_PATH"
