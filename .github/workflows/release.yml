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
      image: rust:1.95-bookworm
      options: --privileged # The test of the chart creates namespaces.
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: deploy/release --check "$GITHUB_REF_NAME"
      - run: rustup target add wasm32-unknown-unknown
      - name: Install the cross compiler for arm64, and the other languages
        run: apt-get update && apt-get install --yes gcc-aarch64-linux-gnu default-jdk-headless maven python3-venv iproute2
      - uses: actions/setup-node@v6
        with:
          node-version: 22
          package-manager-cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - run: deploy/release "$RUNNER_TEMP/release" "$GITHUB_REF_NAME"
      - run: tests/release/run "$RUNNER_TEMP/release"
        env:
          ANNALS_STRICT: "1"
      - uses: actions/upload-artifact@v6
        with:
          name: annals-${{ github.ref_name }}
          path: ${{ runner.temp }}/release
          if-no-files-found: error
