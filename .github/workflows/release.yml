# Builds and checks every artifact. A version tag also creates a draft release. Nothing is pushed to a registry.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        include:
          - { target: x86_64-unknown-linux-gnu, runner: ubuntu-24.04 }
          - { target: aarch64-unknown-linux-gnu, runner: ubuntu-24.04 }
          - { target: aarch64-apple-darwin, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: rustup toolchain install && rustup target add ${{ matrix.target }}
      - name: Check that the tag is the binary's version
        if: github.ref_type == 'tag'
        run: test "v$(cargo pkgid vltava | sed 's/.*@//')" = "$GITHUB_REF_NAME"
      - name: Install cargo-zigbuild
        if: runner.os == 'Linux'
        run: |
          python3 -m venv target/zig
          target/zig/bin/pip install --requirement packaging/requirements.txt
          echo "$PWD/target/zig/bin" >> "$GITHUB_PATH"
      - run: packaging/release --target ${{ matrix.target }} binaries
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.target }}
          path: target/${{ matrix.target }}/release/vltava
          if-no-files-found: error

  package:
    needs: build
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          pattern: "*64-*"
          path: target/binaries
      # .ci/site installs its tools with micromamba. The runner has Docker and Helm.
      - uses: mamba-org/setup-micromamba@v2
      - uses: docker/setup-qemu-action@v3
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: rustup toolchain install
      - run: packaging/release --binaries target/binaries --image-arch amd64 --image-arch arm64
        env:
          CONTAINER_ENGINE: docker
      - uses: actions/upload-artifact@v5
        with:
          name: release
          path: |
            target/dist-files
            !target/dist-files/docker
          compression-level: 0

  check:
    needs: package
    strategy:
      fail-fast: false
      matrix:
        include:
          - { checks: checksums contents refusals unpacked_archive unpacked_deb archive deb images crates, runner: ubuntu-24.04 }
          - { checks: source, runner: ubuntu-24.04 }
          - { checks: arm, runner: ubuntu-24.04-arm }
          - { checks: macos, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
        with:
          # Cargo cannot install from a shallow clone.
          fetch-depth: 0
      - uses: actions/download-artifact@v5
        with:
          name: release
          path: target/dist-files
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: rustup toolchain install
      - run: test/deploy/release/run ${{ matrix.checks }}

  draft:
    if: github.ref_type == 'tag'
    needs: check
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
