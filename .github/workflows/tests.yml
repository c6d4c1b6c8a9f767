# Runs all checks of `tests/run full`, except those that read outside files. See docs/internals/testing.md.
name: Tests

on:
  pull_request:
  push:
    branches: [main]

permissions: {}

concurrency:
  group: tests-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  tests:
    name: Run the tests
    runs-on: ubuntu-24.04
    container:
      # Debian 12 with rustup, which installs the version in rust-toolchain.toml.
      image: rust:1-bookworm
      # The tests make namespaces and mounts, load BPF programs, and wait for orphans to be reaped.
      options: --privileged --init --shm-size 1g
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - name: Install the toolchain
        run: |
          git config --global --add safe.directory "$PWD"
          rustup toolchain install
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: test-logs
          path: target/test-logs
