name: Prepare the runner
description: Makes room for the build, installs Rust and Go, and restores their caches.
inputs:
  cache:
    description: Whether the compiled dependencies of Rust and Go are kept between runs.
    default: "true"
  key:
    description: Separates the Rust caches of the jobs in a matrix.
    default: ""
runs:
  using: composite
  steps:
  # The build needs 15 GB, and GitHub promises 14.
  - if: runner.environment == 'github-hosted'
    run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
    shell: bash
  - run: rustup toolchain install
    shell: bash
  # Pull requests only read the cache of main, so that they do not evict it.
  - if: inputs.cache == 'true'
    uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
    with:
      key: ${{ inputs.key }}
      save-if: ${{ github.ref == 'refs/heads/main' }}
  - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
    with:
      go-version: "1.27"
      check-latest: true # the action forbids Go to download the patch release that go.mod needs
      cache: ${{ inputs.cache }}
      cache-dependency-path: tests/go/go.sum
