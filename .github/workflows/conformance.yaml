# Runs the conformance tests on kind, with the image of `make dist`. A pull request gets the newest minor release of Kubernetes, and other runs
# the three newest.
name: conformance
on:
  push: {branches: [main]}
  pull_request:
  schedule: [{cron: "17 4 * * 1"}]
permissions: {contents: read}
jobs:
  kind:
    strategy:
      fail-fast: false
      matrix:
        kubernetes: ${{ fromJSON(github.event_name == 'pull_request' && '["v1.37.2"]' || '["v1.35.4", "v1.36.3", "v1.37.2"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      CARGO_INCREMENTAL: "0"
      CONFORMANCE_KUBECONFIG: ${{ github.workspace }}/kind.kubeconfig
      CONFORMANCE_SIMULATOR_IMAGE: localhost/ichor-simulator:conformance
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
    - uses: ./.github/actions/prepare
    - name: Create a cluster with Kubernetes ${{ matrix.kubernetes }}
      run: |
        go install sigs.k8s.io/kind@v0.33.0
        kind build node-image ${{ matrix.kubernetes }} --image ichor-node
        kind create cluster --image ichor-node --kubeconfig "$CONFORMANCE_KUBECONFIG" --wait 120s
    - name: Build the images
      run: |
        sudo apt-get update && sudo apt-get install --yes musl-tools
        make dist
        kind load image-archive target/dist/ichor-*-image.tar
        make simulator-image
        kind load image-archive target/simulator-image.tar
    - name: Run the tests
      run: make conformance CONFORMANCE_IMAGE="$(scripts/image-name)"
    - name: Export the logs
      if: failure()
      run: kind export logs kind-logs
    - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      if: failure()
      with:
        name: kind-logs-${{ matrix.kubernetes }}
        path: kind-logs
