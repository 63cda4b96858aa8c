# Rotates the CAs of a cluster. Every talosconfig and kubeconfig from the old CAs stops working. The Secret has the new CAs.
# Its other keys are not used, so it must not replace the bundle of the cluster:
#   talosctl gen secrets -o new.yaml
#   kubectl create secret generic prod-ca-2036 -n ichor-system --from-file=bundle=new.yaml
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosOperation
metadata:
  name: rotate-cas
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  kind: caRotation
  caRotation:
    secretRef:
      name: prod-ca-2036
    talos: true
    # If Ichor runs in this cluster, use ichor cluster rotate-ca: it also gives you a kubeconfig that works afterwards.
    kubernetes: false
    # Needs contract v1.15.
    etcd: false
