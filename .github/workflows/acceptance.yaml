# Runs the acceptance suite on Talos in QEMU, with real disks, and upgrades of Talos and Kubernetes.
name: acceptance
on:
  workflow_dispatch:
  schedule: [{cron: "43 2 * * 1"}]
permissions: {contents: read}
jobs:
  qemu:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      CARGO_INCREMENTAL: "0"
      FIRST_TALOS: v1.13.8
      FIRST_KUBERNETES: 1.35.4
      ACCEPTANCE_TALOS: v1.13.9
      ACCEPTANCE_KUBERNETES: v1.36.1
      ACCEPTANCE_TALOSCONFIG: ${{ github.workspace }}/lab.talosconfig
      # talosctl numbers the control planes from 10.5.0.2, and then the workers. Only workers get the second disk, and the spare must have one disk.
      ACCEPTANCE_SPARE: 10.5.0.5
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
    - uses: ./.github/actions/prepare
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
    - name: Install QEMU and talosctl
      run: |
        sudo apt-get update && sudo apt-get install --yes qemu-system-x86 ovmf
        sudo curl --fail --location --output /usr/local/bin/talosctl \
          "https://github.com/siderolabs/talos/releases/download/$FIRST_TALOS/talosctl-linux-amd64"
        sudo chmod +x /usr/local/bin/talosctl
    - name: Create the cluster
      run: |
        sudo -E talosctl cluster create qemu --name lab --controlplanes 4 --workers 1 --talos-version "$FIRST_TALOS" \
          --kubernetes-version "$FIRST_KUBERNETES" --disks virtio:12GiB,virtio:4GiB --talosconfig-destination "$ACCEPTANCE_TALOSCONFIG"
        sudo chown -R "$USER" "$ACCEPTANCE_TALOSCONFIG" ~/.kube
    - name: Turn the fourth control plane into a spare machine
      run: |
        talosctl --talosconfig "$ACCEPTANCE_TALOSCONFIG" config endpoint 10.5.0.2 10.5.0.3 10.5.0.4
        talosctl --talosconfig "$ACCEPTANCE_TALOSCONFIG" --nodes "$ACCEPTANCE_SPARE" reset --reboot \
          --system-labels-to-wipe STATE,EPHEMERAL
        kubectl delete node lab-controlplane-4
    - name: Run the suite
      run: echo lab | make acceptance
    - name: Show the report
      if: always()
      run: cat target/acceptance/report.md >>"$GITHUB_STEP_SUMMARY"
    - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      if: failure()
      with:
        name: acceptance
        path: target/acceptance
