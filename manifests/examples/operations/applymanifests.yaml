# Updates the objects that Talos creates only once, such as CoreDNS and inline manifests.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosOperation
metadata:
  name: apply-manifests
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  kind: applyManifests
  applyManifests:
    # Obsolete objects to delete, from status.manifests of the TalosCluster.
    prune:
    - DaemonSet.apps kube-system/kube-flannel
