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
      image: rust:1.95-bookworm
      options: --privileged
    steps:
      # An upgrade drill builds an earlier release.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$PWD" && rustup toolchain install
      - run: .ci/run --nightly
