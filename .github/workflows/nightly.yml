# Searches with fresh seeds, and runs the suites for which the gate has no time. A failing seed prints its command.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      minutes:
        description: Minutes of simulation
        type: number
        default: 120

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install
      - run: cargo xtask sim --minutes "$MINUTES" --threads "$(nproc)"
        env:
          MINUTES: ${{ inputs.minutes || 120 }}
      - run: cargo xtask fuzz --seconds 600
        if: ${{ !cancelled() }}

  suites:
    runs-on: ubuntu-24.04
    # Debian, as root. The deployments create namespaces.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    steps:
      # An upgrade drill builds an earlier release.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$PWD" && rustup toolchain install
      - run: .ci/run --nightly
