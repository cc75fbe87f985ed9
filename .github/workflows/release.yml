name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  # Builds and tests the artifacts, and attaches them to this run. It publishes nothing.
  artifacts:
    runs-on: ubuntu-24.04
    # A binary needs the glibc that it was built with, and the packages must run on Debian 12.
    container:
      image: rust:1.100-bookworm
      options: --privileged # The test of the chart creates namespaces.
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: deploy/release --check "$GITHUB_REF_NAME"
      - name: Install the cross compiler for arm64
        run: apt-get update && apt-get install --yes gcc-aarch64-linux-gnu iproute2
      - uses: ./.github/actions/toolchains
      - run: deploy/release "$RUNNER_TEMP/release" "$GITHUB_REF_NAME"
      - run: tests/release/run "$RUNNER_TEMP/release"
        env:
          ANNALS_STRICT: "1"
      - uses: actions/upload-artifact@v6
        with:
          name: annals-${{ github.ref_name }}
          path: ${{ runner.temp }}/release
          if-no-files-found: error
