# Searches for new faults, with other seeds each night, and runs the checks for before a release.
name: nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read

jobs:
  linux:
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command:
          - test release
          - soak protocol
          - soak nodes
          - soak crowd
          - soak days
          - soak scenarios
          - soak memory
          - soak jobs
          - soak storage
          - soak streams
          - soak pages
          - soak properties
          - soak fuzz
    runs-on: ubuntu-24.04
    # As root, the scenarios can cut links between nodes, and `soak memory` can make its cgroups.
    container:
      image: rust:1.95-bookworm
      # In a cgroup namespace of its own, the container cannot give a new cgroup a limit of memory.
      options: --privileged --cgroupns=host
    timeout-minutes: 350
    env:
      SOAK_ROUND: ${{ github.run_number }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          # The last release comes from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: |
            ~/.cache/bellwether-tests
            /usr/local/cargo/bin/cargo-nextest
            /usr/local/cargo/bin/cargo-fuzz
            /usr/local/cargo/registry/cache
          key: nightly-${{ matrix.command }}-${{ hashFiles('Cargo.*', '.github/workflows/*', 'scripts/cache', 'scripts/check-api', 'scripts/install-clients', 'tests/clients/*.txt', 'tests/clients/*.json') }}
      - run: apt-get update -qq && apt-get install -y -qq iproute2 nftables python3
      - run: cargo nextest --version || cargo install cargo-nextest --locked
      - if: matrix.command == 'soak fuzz'
        run: cargo fuzz --version || cargo install cargo-fuzz --locked
      - run: scripts/cache restore
      - run: scripts/${{ matrix.command }}
      - run: scripts/cache save

  advisories:
    runs-on: ubuntu-24.04
    container: rust:1.95-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: /usr/local/cargo/bin/cargo-deny
          key: advisories-${{ hashFiles('.deny.toml', '.github/workflows/nightly.yml') }}
      - run: cargo deny --version || cargo install cargo-deny --locked
      - run: cargo deny --locked check advisories

  container:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: docker build --file deploy/container/Containerfile --tag bellwether .
      - run: docker run --rm bellwether --version
