name: Prepare the runner
description: Makes room for the build, and installs Rust and Go.
inputs:
  cache:
    description: Whether Go's modules and compiled packages are kept between runs.
    default: "true"
runs:
  using: composite
  steps:
  # The build needs 15 GB, and GitHub promises 14.
  - if: runner.environment == 'github-hosted'
    run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
    shell: bash
  - run: rustup toolchain install
    shell: bash
  - uses: actions/setup-go@v6
    with:
      go-version: "1.26"
      check-latest: true # the action forbids Go to download the patch release that go.mod needs
      cache: ${{ inputs.cache }}
      cache-dependency-path: tests/go/go.sum
