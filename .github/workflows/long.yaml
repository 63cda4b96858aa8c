# The advisories, the newest library of Talos, the tests that are too long for every change, and both tiers with the Kubernetes of tests/go/go.mod.
name: long
on:
  schedule: [{cron: "0 2 * * 6"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
    - uses: ./.github/actions/prepare
    - run: make advisories
  make:
    strategy:
      fail-fast: false
      matrix:
        target: [crash, fuzz, limits, newest-talos, simulate, soak, test-releases, test test-more test-rights test-slow]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    env:
      CARGO_INCREMENTAL: "0" # each clone is built only once
      COMPILE_KUBERNETES: "1"
      FUZZ_SECONDS: "300"
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
    - uses: ./.github/actions/prepare
      with:
        key: ${{ matrix.target }}
    - name: Select seeds that no earlier week has run
      if: matrix.target == 'simulate'
      run: |
        week=$(($(date +%s) / (7 * 24 * 3600)))
        echo "ICHOR_SEEDS=$((week * 10000))..$(((week + 1) * 10000))" | tee --append "$GITHUB_ENV"
    - run: make --keep-going ${{ matrix.target }}
