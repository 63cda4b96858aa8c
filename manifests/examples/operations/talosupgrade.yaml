# Upgrades Talos on every machine without an upgrade hold: control planes one at a time, then workers in batches. Each
# machine is drained first, and must be healthy before the next one.
#
# Pause and resume:
#   kubectl patch to talos-v1-14-3 -n ichor-system --type=merge -p '{"spec":{"paused":true}}'
# Run a failed step again:
#   kubectl annotate to talos-v1-14-3 -n ichor-system ichor.maesh.dev/retry=true
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosOperation
metadata:
  name: talos-v1-14-3
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  kind: talosUpgrade
  talosUpgrade:
    version: v1.14.3
    # Maximum number of workers that are upgraded at the same time.
    maxUnavailable: 2
