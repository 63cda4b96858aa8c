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
  # The first result of a pull request. It skips the action `prepare`, because it needs neither room on the disk nor Go's modules.
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
    - run: rustup toolchain install
    - uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
      with:
        save-if: ${{ github.ref == 'refs/heads/main' }}
    - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
      with: {go-version: "1.27", cache: false}
    - run: make --keep-going formats unit
  make:
    strategy:
      fail-fast: false
      matrix:
        target: [demo, test test-more test-rights, test-slow, check, test-dist]
    runs-on: ubuntu-24.04
    # test-dist compiles the program three times, twice with optimisation.
    timeout-minutes: 240
    env:
      CARGO_INCREMENTAL: "0" # each clone is built only once
      DEMO_ONCE: "1"
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
    - uses: ./.github/actions/prepare
      with:
        cache: ${{ matrix.target != 'demo' }}
        key: ${{ matrix.target }}
    # The demo must work without anything that an earlier run has built. Caches are saved in reverse order, so this one must follow
    # `prepare`, whose cache deletes these folders before it is saved.
    - if: matrix.target != 'demo'
      uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: |
          target/go
          target/tools
        key: ${{ matrix.target }}-${{ runner.os }}-${{ hashFiles('Makefile', 'tests/go/go.sum', 'scripts/*') }}
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
    - if: matrix.target == 'test-dist'
      run: sudo apt-get update && sudo apt-get install --yes musl-tools skopeo && sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - run: make --keep-going ${{ matrix.target }}
