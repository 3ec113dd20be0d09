# Checks each change on the supported systems. For a tag such as v0.2.0, it then builds the release, and publishes it.
name: check
on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # Builds the program for the tests of mixed meshes. No older release is built, so the test of the refusal prints `skipped`.
  last-release:
    runs-on: ubuntu-24.04
    # The image of the tests, for the same C library.
    container: rust:1.95-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        id: cache
        with:
          path: target/last-release
          key: last-release-bookworm-${{ hashFiles('scripts/releases.txt', 'scripts/earlier') }}
      - if: steps.cache.outputs.cache-hit != 'true'
        run: |
          program=$(scripts/earlier last)
          install -D "$program" target/last-release/bellwether
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: last-release
          path: target/last-release/bellwether
          if-no-files-found: error
          retention-days: 7

  linux:
    name: ${{ matrix.part }}
    needs: last-release
    # One job for each part. `quick` is what scripts/test runs without arguments.
    strategy:
      fail-fast: false
      matrix:
        part: [quick, lints, nodes, programs, scenarios, clients, simulations, deploy, documentation]
    runs-on: ubuntu-24.04
    # As root on Debian, scripts/test installs what the tests need, and can cut links between nodes.
    container:
      image: rust:1.95-bookworm
      # In a cgroup namespace of its own, the container cannot give a new cgroup a limit of memory.
      options: --privileged --cgroupns=host
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          # The charts of earlier releases come from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add clippy rustfmt
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: |
            ~/.cache/bellwether-tests
            /usr/local/cargo/bin/cargo-nextest
            /usr/local/cargo/registry/cache
          key: check-${{ matrix.part }}-${{ hashFiles('Cargo.*', '.github/workflows/*', 'scripts/cache', 'scripts/install-*', 'tests/clients/*.txt', 'tests/clients/*.json', 'deploy/checks/*.txt') }}
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: last-release
          path: target/last-release
      - name: Name the program of the last release
        run: |
          chmod +x target/last-release/bellwether
          echo "BELLWETHER_EARLIER=$PWD/target/last-release/bellwether" >>"$GITHUB_ENV"
      - run: scripts/test ${{ matrix.part }}

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup update --no-self-update stable
      # Fails if a message does not reach every node.
      - run: cargo run --locked -- demo --for 10s

  windows:
    runs-on: windows-2025
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup update --no-self-update stable
      - run: cargo build --locked --package bellwether-client --all-features

  release:
    if: github.ref_type == 'tag'
    needs: [linux, macos, windows]
    strategy:
      matrix:
        system: [ubuntu-24.04, macos-15]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup update --no-self-update stable
      - run: scripts/release --out release
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release-${{ matrix.system }}
          path: release
          if-no-files-found: error

  publish:
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: release-*
          path: built
      # Finds no files, and fails, if the tag is not the version in Cargo.toml.
      - run: |
          cat built/*/SHA256SUMS >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes SHA256SUMS built/*/bellwether[-_]"${GITHUB_REF_NAME#v}"[-+]*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
