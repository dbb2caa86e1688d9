# The gate runs fixed seeds. This searches with fresh ones; a failure prints the command that reproduces it.
name: Search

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
      # The simulator's own tests, for which the gate has no time.
      - run: cargo test --profile sim -p vltava-sim --lib --test seeds
        if: ${{ !cancelled() }}
      - run: cargo xtask fuzz --seconds 600
        if: ${{ !cancelled() }}
