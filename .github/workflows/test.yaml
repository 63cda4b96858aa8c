# The checks that every change must pass.
name: test
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true
jobs:
  make:
    strategy:
      fail-fast: false
      matrix:
        target: [test, check, image-check]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      CARGO_INCREMENTAL: "0" # each clone is built only once
    steps:
    - uses: actions/checkout@v4
    - uses: actions/setup-go@v5
      with:
        go-version: "1.26"
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cargo/registry
          target/go
          target/tools
        key: ${{ matrix.target }}-${{ runner.os }}-${{ hashFiles('Cargo.lock', 'go.sum', 'scripts/*') }}
    - if: matrix.target == 'image-check'
      run: sudo apt-get update && sudo apt-get install --yes musl-tools
    - run: make ${{ matrix.target }}
