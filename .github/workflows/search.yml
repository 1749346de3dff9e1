name: Search

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  search:
    runs-on: ubuntu-24.04
    # The builds come before the search's minutes.
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/languages
      # As root, because they install packages, mount loop devices and create network namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/tools
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/search 300
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: findings
          path: target/checks/search
