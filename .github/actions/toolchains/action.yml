name: Toolchains
description: Installs the toolchains that CONTRIBUTING.md lists.

runs:
  using: composite
  steps:
    - shell: bash
      run: rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt --target wasm32-unknown-unknown && rustup default 1.100
    # uv's builds of Python also run in the Debian container of a release.
    - uses: astral-sh/setup-uv@v7
    - shell: bash
      run: uv python install 3.15 && uv python install --default "$(cat .python-version)" && uv python dir --bin >>"$GITHUB_PATH"
    - uses: actions/setup-node@v6
      with:
        node-version: 26
        package-manager-cache: false
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - uses: stCarolas/setup-maven@v5
      with:
        maven-version: 3.10.3
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
