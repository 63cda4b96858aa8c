# The checks that every change must pass.
name: test
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
permissions: {contents: read}
concurrency:
  group: test-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  make:
    strategy:
      fail-fast: false
      matrix:
        target: [demo, test test-more test-rights, check, test-dist]
    runs-on: ubuntu-24.04
    # test-dist compiles the program three times, twice with optimisation.
    timeout-minutes: 240
    env:
      CARGO_INCREMENTAL: "0" # each clone is built only once
      DEMO_ONCE: "1"
    steps:
    - uses: actions/checkout@v5
    - uses: ./.github/actions/prepare
      with:
        cache: ${{ matrix.target != 'demo' }}
    # The demo must work without anything that an earlier run has built.
    - if: matrix.target != 'demo'
      uses: actions/cache@v5
      with:
        path: |
          ~/.cargo/registry
          target/go
          target/tools
        key: ${{ matrix.target }}-${{ runner.os }}-${{ hashFiles('Cargo.lock', 'tests/go/go.sum', 'scripts/*') }}
    - uses: mamba-org/setup-micromamba@v3
    - if: matrix.target == 'test-dist'
      run: sudo apt-get update && sudo apt-get install --yes musl-tools skopeo && sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - run: make --keep-going ${{ matrix.target }}
