name: checks

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_TARGET_DIR: /var/tmp/raft/target
  RAFT_CACHE: /var/tmp/raft/cache

jobs:
  # The README's command as a newcomer runs it: without root, a cache or further tools.
  tests:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: rustup default 1.95.0
      - run: scripts/test.sh

  # The scripts install what they lack, with apt-get as root. The version of Rust is fixed, because a new one has new lints.
  gate:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    container: rust:1.95.0-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5 # Builds actionlint.
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v4 # Lints the web UI.
        with:
          node-version: 22
      - uses: mamba-org/setup-micromamba@v2 # Installs Traefik and Caddy from conda-forge.
        with:
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: |
            /var/tmp/raft
            /usr/local/cargo/registry
          key: gate-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.github/workflows/checks.yml') }}
          restore-keys: gate-
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    container: rust:1.95.0-bookworm
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # A group of the commit in scripts/released is upgraded.
      - uses: mamba-org/setup-micromamba@v2 # Installs Zig and SeaweedFS from conda-forge.
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: scripts/long.sh
