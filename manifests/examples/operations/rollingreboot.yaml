# Drains and reboots the workers, two at a time, inside the maintenance windows of the cluster.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosOperation
metadata:
  name: reboot-workers
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  kind: reboot
  rollingReboot:
    # Without a target, all machines reboot: control planes one at a time, then workers.
    target:
      role: worker
    maxUnavailable: 2
