# Restores the whole control plane from a snapshot. All changes since the snapshot are lost. Requires verb "wipe" on
# talosmachines.
#
# It is refused for the cluster in which Ichor runs. Restore that one with `ichor backup restore --from`.
#
# List the snapshots:
#   kubectl get talosetcdbackup nightly -n ichor-system -o jsonpath="{.status.snapshots[*].name}"
# Store the age identity for an encrypted snapshot:
#   kubectl create secret generic restore-identity -n ichor-system --from-file=identity=key.txt
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosOperation
metadata:
  name: restore-etcd
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  kind: etcdRestore
  etcdRestore:
    backupRef:
      name: nightly
    snapshot: nightly-20261130T021500Z
    identitySecretRef:
      name: restore-identity
    # Name of the cluster, to confirm that its etcd data is replaced.
    confirm: prod
