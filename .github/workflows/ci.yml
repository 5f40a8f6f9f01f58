name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # Each night runs the full tier, and beside it an hour of the simulation and one turn of the longer checks.
        command: ${{ fromJSON(github.event_name == 'schedule' && '[".ci/run --full", "cargo xtask nightly"]' || '[".ci/run"]') }}
    container:
      # The tests mount file systems and make namespaces.
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev
    env:
      XDG_CACHE_HOME: /cache
    steps:
      - uses: actions/checkout@v7
        with:
          # The nightly run builds the last release.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      # It fetches Kubernetes, linters, and the runtimes of clients in other languages.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The simulation's library is C23, which Debian 12's GCC cannot compile.
      - name: Install GCC 16
        run: |
          micromamba create --yes --quiet --prefix /opt/gcc --channel conda-forge gcc_impl_linux-64=16 gxx_impl_linux-64=16
          for name in cc gcc c++ g++; do
            printf '#!/bin/sh\nexec /opt/gcc/bin/x86_64-conda-linux-gnu-%s --sysroot=/ "$@"\n' "$name" >"/usr/local/bin/$name"
            chmod +x "/usr/local/bin/$name"
          done
      - uses: actions/cache@v6
        with:
          path: |
            /cache
            /usr/local/cargo/registry
            ~/go/pkg/mod
          key: build-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'tests/go/**/go.sum') }}
      - name: Install cargo-deny
        run: |
          cargo install --locked --root /cache/tools cargo-deny
          echo /cache/tools/bin >> "$GITHUB_PATH"
      - run: ${{ matrix.command }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ strategy.job-index }}
          path: |
            target/nightly/*.log
            target/simulation/*/output
            target/simulation/*/cluster/*.log
          if-no-files-found: ignore
