# Publishes a tag such as v0.9.0: the files as a GitHub release, and the image and the chart in the repository's registry.
# A run that is started by hand is a rehearsal: it does everything but the last step, and keeps the files as an artifact.
name: release
on:
  push: {tags: ["v*"]}
  workflow_dispatch:
permissions: {contents: read}
jobs:
  test:
    uses: ./.github/workflows/test.yaml
  build:
    strategy:
      matrix:
        include:
        - {platform: linux-amd64, runner: ubuntu-24.04, target: x86_64-unknown-linux-musl}
        - {platform: linux-arm64, runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl}
        - {platform: darwin-amd64, runner: macos-15-intel, target: x86_64-apple-darwin}
        - {platform: darwin-arm64, runner: macos-15, target: aarch64-apple-darwin}
    runs-on: ${{ matrix.runner }}
    # The build takes about an hour of CPU time, and the Intel Macs are slow.
    timeout-minutes: 240
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - name: Compare the tag with the version
      if: github.event_name == 'push'
      run: |
        grep -Fx "appVersion: $GITHUB_REF_NAME" manifests/chart/Chart.yaml
    - uses: actions/setup-node@v6
      with: {node-version: 22}
    - if: runner.os == 'Linux'
      run: sudo apt-get update && sudo apt-get install --yes musl-tools
    - name: Build the page and the program, and start it
      env:
        TARGET: ${{ matrix.target }}
      run: |
        npm --prefix web ci --ignore-scripts
        npm --prefix web run build
        ICHOR_RELEASE_IMAGE=$(IMAGE="ghcr.io/$(tr '[:upper:]' '[:lower:]' <<<"$GITHUB_REPOSITORY")" scripts/image-name)
        export ICHOR_RELEASE_IMAGE
        rustup toolchain install
        rustup target add "$TARGET"
        cargo build --locked --release -p ichor --target "$TARGET"
        "target/$TARGET/release/ichor" config validate manifests/examples
    - uses: actions/upload-artifact@v6
      with:
        name: ${{ matrix.platform }}
        path: target/${{ matrix.target }}/release/ichor
        if-no-files-found: error
  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    # It compiles kubectl, Helm and cargo-about.
    timeout-minutes: 120
    permissions: {contents: write, packages: write, id-token: write, attestations: write}
    env:
      # GitHub stores attestations of private repositories only for enterprises.
      ATTESTED: ${{ !github.event.repository.private }}
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: actions/setup-go@v6
      with:
        go-version: "1.26"
        check-latest: true # the action forbids Go to download the patch release that go.mod needs
        cache: false
    - uses: actions/setup-node@v6
      with: {node-version: 22}
    - uses: actions/download-artifact@v7
      with: {path: programs}
    - name: Name the addresses
      run: |
        {
          echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}"
          echo "CHARTS=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
          echo "SOURCE=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
        } >>"$GITHUB_ENV"
    - name: Pack the release
      run: |
        chmod +x programs/*/ichor
        rustup toolchain install
        scripts/go-build kubectl helm
        make page
        scripts/release-notes | tee notes.md >>"$GITHUB_STEP_SUMMARY"
        scripts/dist \
          linux-amd64=programs/linux-amd64/ichor linux-arm64=programs/linux-arm64/ichor \
          darwin-amd64=programs/darwin-amd64/ichor darwin-arm64=programs/darwin-arm64/ichor
    - uses: actions/upload-artifact@v6
      with: {name: release, path: target/dist}
    - uses: actions/attest-build-provenance@v3
      if: env.ATTESTED == 'true'
      with: {subject-checksums: target/dist/SHA256SUMS}
    - name: Publish it
      if: github.event_name == 'push'
      env:
        GH_TOKEN: ${{ github.token }}
      run: |
        skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
        target/go/helm registry login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
        scripts/push
        gh release create "$GITHUB_REF_NAME" target/dist/* --verify-tag --title "Ichor ${GITHUB_REF_NAME#v}" --notes-file notes.md
