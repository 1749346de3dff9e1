name: CI

on:
  push:
    branches: [main]
  pull_request:
  # New advisories appear without a commit.
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

env:
  # Lints and the counts in benches/counts.toml depend on the compiler.
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  gate:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/languages
      # As root, because it installs packages, mounts loop devices and creates network namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/release slow plants counts
      - name: Run the parts whose files have changed
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/release --since "$BASE"
        env:
          BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
      # It has the time of every test.
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: gate-log
          path: target/gate.log

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: |
          micromamba create --yes --quiet --prefix "$RUNNER_TEMP/lint" --channel conda-forge cargo-deny=0.19
          "$RUNNER_TEMP/lint/bin/cargo-deny" --locked check --config .ci/deny.toml advisories
