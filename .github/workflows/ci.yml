name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  tests:
    # Every change runs the short tiers. The nightly run and manual runs add a job for each long group.
    strategy:
      fail-fast: false
      matrix:
        tier: >-
          ${{ fromJSON(contains(fromJSON('["push", "pull_request"]'), github.event_name) && '["quick", "ci"]' ||
          '["ci", "long simulation", "long seeds", "long faults", "long protocols", "long clients", "long compatibility", "long deployment"]') }}
    name: ${{ matrix.tier }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ startsWith(matrix.tier, 'long') && 120 || 60 }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The upgrade test builds earlier releases.
          fetch-depth: 0
      - uses: ./.github/actions/toolchains
      - name: Let the browser tests use the runner's Chrome
        run: command -v chromium || sudo ln -s "$(command -v google-chrome)" /usr/local/bin/chromium
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.tier }}
      - name: Cache the binaries of earlier releases
        if: matrix.tier == 'long compatibility'
        uses: actions/cache@v4
        with:
          path: ~/.cache/annals/releases
          key: releases-${{ hashFiles('tests/upgrade/run') }}
          restore-keys: releases-
      - name: Allow the fault and deployment tests to create namespaces
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: ${{ matrix.tier == 'ci' && '.ci/run' || format('tests/run {0}', matrix.tier) }}
        env:
          ANNALS_STRICT: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '1' || '0' }}
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: logs-${{ matrix.tier }}
          path: target/logs

  # The long steps that a change should not wait a night for.
  dependencies-and-features:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: tests/run dependencies advisories features
        env:
          ANNALS_STRICT: "1"

  macos:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: .ci/run
