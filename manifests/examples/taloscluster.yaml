# A cluster that Ichor manages. First store its secrets:
#
#   talosctl gen secrets -o secrets.yaml
#   kubectl create secret generic prod-secrets -n ichor-system --from-file=bundle=secrets.yaml
#
# For an existing cluster, use ichor config bundle. Keep secrets.yaml safe: it gives full
# access to the cluster.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosCluster
metadata:
  name: prod
  namespace: ichor-system
  annotations: # Flux and Argo CD never delete this object
    kustomize.toolkit.fluxcd.io/prune: disabled
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  # A load balancer for the control planes, or a virtual IP address, which requires a TalosConfigPatch in a new cluster
  # (docs/guides/create-cluster.md).
  endpoint: https://10.5.0.10:6443
  talosVersion: v1.13.5
  # Set from talosVersion on create. An upgrade of Talos does not change the rendered configuration; editing this field
  # does.
  versionContract: v1.13
  kubernetesVersion: v1.35.4
  secretsBundleRef:
    name: prod-secrets
  # Only for a new cluster: Ichor configures approved machines and creates the etcd cluster. Immutable.
  # bootstrap: true
  # Only for an existing cluster, whose machines the objects describe: "ichor adopt" sets it. Cannot be switched off.
  # manage: true
  # Additional names in the certificate of the Kubernetes API.
  certSANs:
  - api.prod.example.com
  # Immutable once the cluster has machines.
  network:
    podCIDRs: [10.244.0.0/16]
    serviceCIDRs: [10.96.0.0/12]
    dnsDomain: cluster.local
  controlPlane:
    max: 3
  driftPolicy: correct
  # With "manual", a person starts reboots for configuration changes; with "rolling", Ichor reboots one machine at a
  # time.
  rebootPolicy: manual
  # With "automatic", a change of the versions starts the upgrade.
  upgradePolicy: manual
  # Before a reboot, Ichor evicts the pods of the machine, and respects their PodDisruptionBudgets.
  drain:
    timeout: 10m
    # Also evict pods that lose data (emptyDir), or that nothing creates again.
    deleteEmptyDirData: false
    force: false
  # Machines that are found here get a TalosMachine and wait for approval.
  discovery:
    addresses: [10.5.0.31]
    cidrs: [10.5.1.0/24]
    interval: 5m
  # Ichor runs in another cluster and connects to the endpoint. Use "self" if it runs in this cluster.
  kubernetesAccess: bundle
