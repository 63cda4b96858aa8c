# Defragments the members of etcd one at a time, the leader last, and then disarms the alarm NOSPACE. If the cluster has a
# TalosEtcdBackup, it takes a snapshot first.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosOperation
metadata:
  name: defragment-etcd
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  kind: etcdDefragment
  etcdDefragment:
    # With true, it does not wait for a maintenance window or the health checks.
    now: false
