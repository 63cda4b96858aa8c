# Approved machines of the cluster. Ichor configures them, and refuses to reclaim them.
#
# The name of a TalosMachine is the SMBIOS UUID of the machine in lower case, because addresses and hostnames may
# change.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosMachine
metadata:
  name: 4c4c4544-0042-3510-8052-b4c04f463131
  namespace: ichor-system
  annotations: # Flux and Argo CD never delete this object
    kustomize.toolkit.fluxcd.io/prune: disabled
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  clusterRef:
    name: prod
  approval: Approved
  role: controlplane
  # UUID, serial and MAC addresses together identify the machine, and are immutable.
  identity:
    uuid: 4c4c4544-0042-3510-8052-b4c04f463131
    serial: 5B5RF11
    macs: ["02:00:0a:05:00:11"]
  endpoint: 10.5.0.11
  hostname: cp-1
  network:
    interface: "02:00:0a:05:00:11"
    addressing: dhcp4
  install:
    disk: /dev/nvme0n1
  # Compare it with the fingerprint on the machine's console. The configuration with its CA keys is sent only to the
  # machine with this certificate.
  maintenanceFingerprint: 5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=
---
# A control plane that can replace cp-1 (operations/replacecontrolplane.yaml).
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosMachine
metadata:
  name: 4c4c4544-0042-3510-8052-b4c04f463134
  namespace: ichor-system
  annotations: # Flux and Argo CD never delete this object
    kustomize.toolkit.fluxcd.io/prune: disabled
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  clusterRef:
    name: prod
  approval: Approved
  role: controlplane
  identity:
    uuid: 4c4c4544-0042-3510-8052-b4c04f463134
    serial: 5B5RF14
    macs: ["02:00:0a:05:00:14"]
  endpoint: 10.5.0.14
  hostname: cp-4
  install:
    disk: /dev/nvme0n1
  maintenanceFingerprint: 2w5Zc0q0Vn8yQJ1mJm2yqv3bYcXc1mZkq8sQ0lXo7uE=
---
# A worker with a static address, a disk selector, labels and a taint.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosMachine
metadata:
  name: 4c4c4544-0042-3510-8052-b4c04f463137
  namespace: ichor-system
  annotations: # Flux and Argo CD never delete this object
    kustomize.toolkit.fluxcd.io/prune: disabled
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
  # These labels select machines for patches and storage. The labels of the Kubernetes Node are in the spec.
  labels:
    rack: r7
spec:
  clusterRef:
    name: prod
  approval: Approved
  role: worker
  identity:
    uuid: 4c4c4544-0042-3510-8052-b4c04f463137
    serial: 5B5RF17
    macs: ["02:00:0a:05:00:17", "02:00:0a:05:01:17"]
  endpoint: 10.5.0.17
  hostname: worker-7
  network:
    interface: "02:00:0a:05:00:17"
    addressing: static
    addresses: [10.5.0.17/24, "fd00:5::17/64"]
    routes:
    - gateway: 10.5.0.1
    - network: 10.9.0.0/16
      gateway: 10.5.0.2
  install:
    diskSelector:
      type: nvme
      size: ">= 400GB"
  # While this is set, upgrades skip the machine.
  upgradeHold: replace disk first
  labels:
    topology.kubernetes.io/zone: eu-1a
  taints:
  - key: dedicated
    value: database
    effect: NoSchedule
  maintenanceFingerprint: q1Xg8mM0bXq6h3m1m0c2r5t8u1w4x7z0A3C6E9H2K5M=
---
# As created by discovery. The machine is not configured until a person approves it.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosMachine
metadata:
  name: 4c4c4544-0042-3510-8052-b4c04f463138
  namespace: ichor-system
  annotations: # Flux and Argo CD never delete this object
    kustomize.toolkit.fluxcd.io/prune: disabled
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  clusterRef:
    name: prod
  approval: Pending
  identity:
    uuid: 4c4c4544-0042-3510-8052-b4c04f463138
    serial: 5B5RF18
    macs: ["02:00:0a:05:00:18"]
  endpoint: 10.5.1.18
