name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  # Builds and tests the artifacts, and attaches them to this run. It publishes nothing.
  artifacts:
    # The packages need the glibc of this image, or a later one.
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: deploy/release --check "$GITHUB_REF_NAME"
      - name: Install Rust
        run: rustup toolchain install 1.95 --profile minimal --target wasm32-unknown-unknown && rustup default 1.95
      - name: Install the cross compiler for arm64
        run: sudo apt-get update && sudo apt-get install --yes gcc-aarch64-linux-gnu
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - name: Allow the test of the chart to create namespaces
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: deploy/release "$RUNNER_TEMP/release" "$GITHUB_REF_NAME"
      - run: tests/release/run "$RUNNER_TEMP/release"
        env:
          ANNALS_STRICT: "1"
      - uses: actions/upload-artifact@v4
        with:
          name: annals-${{ github.ref_name }}
          path: ${{ runner.temp }}/release
          if-no-files-found: error
