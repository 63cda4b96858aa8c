# Publishes a tag such as v0.13.0: the files as a GitHub release, and the signed image and chart in the repository's registry.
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
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      with: {persist-credentials: false}
    - name: Compare the tag with the version
      if: github.event_name == 'push'
      run: |
        grep -Fx "appVersion: $GITHUB_REF_NAME" manifests/chart/Chart.yaml
    - uses: actions/setup-node@249970729cb0ef3589644e2896645e5dc5ba9c38 # v6.5.0
      with: {node-version: 26}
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
        cargo build --locked --profile published -p ichor --target "$TARGET"
        "target/$TARGET/published/ichor" config validate manifests/examples
    - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      with:
        name: ${{ matrix.platform }}
        path: target/${{ matrix.target }}/published/ichor
        if-no-files-found: error
  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    # It compiles kubectl, Helm and cargo-about.
    timeout-minutes: 120
    permissions: {contents: write, packages: write, id-token: write, attestations: write}
    env:
      # GitHub stores attestations of private repositories only for enterprises, and Sigstore's public log would show their names.
      ATTESTED: ${{ !github.event.repository.private }}
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      with: {persist-credentials: false}
    - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
      with:
        go-version: "1.27"
        check-latest: true # the action forbids Go to download the patch release that go.mod needs
        cache: false
    - uses: actions/setup-node@249970729cb0ef3589644e2896645e5dc5ba9c38 # v6.5.0
      with: {node-version: 26}
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
    - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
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
        HELM=target/go/helm scripts/prebuilt helm cosign
        make page
        scripts/release-notes | tee notes.md >>"$GITHUB_STEP_SUMMARY"
        scripts/dist \
          linux-amd64=programs/linux-amd64/ichor linux-arm64=programs/linux-arm64/ichor \
          darwin-amd64=programs/darwin-amd64/ichor darwin-arm64=programs/darwin-arm64/ichor
        make sbom
    - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      with: {name: release, path: target/dist}
    - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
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
        if [[ $ATTESTED == true ]]; then
          target/tools/bin/cosign login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          scripts/sign keyless
        fi
        gh release create "$GITHUB_REF_NAME" target/dist/* --verify-tag --title "Ichor ${GITHUB_REF_NAME#v}" --notes-file notes.md
