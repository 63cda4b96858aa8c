# Builds the image and the CLI with the Dockerfile. The weekly run notices changes of the base images.
name: dockerfile
on:
  pull_request:
    paths: [Dockerfile, .dockerignore, .cargo/**, rust-toolchain.toml, scripts/need, scripts/notices, .github/workflows/dockerfile.yaml]
  schedule: [{cron: "17 4 * * 1"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
        - {runner: ubuntu-24.04, platform: linux/amd64, native: true}
        # The runners have no emulator, so these builds fail if the image needs one.
        - {runner: ubuntu-24.04, platform: linux/arm64, native: false}
        - {runner: ubuntu-24.04-arm, platform: linux/amd64, native: false}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      PLATFORM: ${{ matrix.platform }}
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      with: {persist-credentials: false}
    - name: Build the image
      run: docker build --platform "$PLATFORM" -t ichor .
    - name: Start the image
      if: matrix.native
      run: docker run --rm ichor --version
    - name: Build the CLI, and validate the examples
      if: matrix.native
      run: |
        docker build --platform "$PLATFORM" --target cli --output target/cli .
        target/cli/bin/ichor config validate manifests/examples
    # The runner has another version of glibc than the CLI, which would crash if it loaded the runner's modules for name services.
    - name: Look up a host name with the CLI
      if: matrix.native
      run: |
        sudo apt-get update && sudo apt-get install --yes libnss-myhostname
        sudo sed -i 's/^hosts:/hosts: myhostname/' /etc/nsswitch.conf
        kubectl config set-cluster closed --server https://localhost:1
        kubectl config set-context closed --cluster closed
        kubectl config use-context closed
        target/cli/bin/ichor status 2>&1 | grep -i refused
