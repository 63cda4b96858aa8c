# Applies the folder talos/prod of your repository. Until Ichor runs, this fails and is tried again.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ichor-objects
  namespace: flux-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: flux
  namespace: ichor-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ichor-admin}
subjects:
- {kind: ServiceAccount, name: ichor-objects, namespace: flux-system}
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: talos-prod
  namespace: flux-system
spec:
  sourceRef: {kind: GitRepository, name: flux-system}
  path: ./talos/prod
  serviceAccountName: ichor-objects
  interval: 10m
  retryInterval: 1m
  # A patch that is removed from Git is removed from its machines.
  prune: true
  # Never set force: true. If the schema refuses an edit, Flux would delete the stored patch.
  force: false
  # Otherwise, deleting or renaming this object would delete all patches and backups.
  deletionPolicy: Orphan
  decryption:
    provider: sops
    secretRef: {name: sops-age}
  wait: true
  timeout: 10m
  # Flux applies no newer commit while it waits. So work for a later maintenance window or for a worker that is off is healthy, and whatever needs a person fails at once.
  healthCheckExprs:
  - apiVersion: ichor.maesh.dev/v1alpha1
    kind: TalosCluster
    inProgress: status.conditions.exists(c, c.reason == 'ChangePending')
    failed: status.conditions.exists(c, c.type in ['Stalled', 'RolloutBlocked'] && c.status == 'True')
    current: status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')
  - apiVersion: ichor.maesh.dev/v1alpha1
    kind: TalosMachine
    failed: >-
      status.conditions.exists(c, (c.type in ['Stalled', 'ChangeFailed'] && c.status == 'True') ||
      (c.type == 'Ready' && c.reason in ['RenderFailed', 'DryRunFailed']))
    current: >-
      status.conditions.exists(c, c.reason == 'MachineOff') ||
      status.conditions.exists(c, c.type == 'Ready' && (c.status == 'True' ||
      (c.reason == 'OutsideMaintenanceWindow' && status.conditions.exists(h, h.type == 'Healthy' && h.reason in ['Healthy', 'DownForOperation']))))
  - apiVersion: ichor.maesh.dev/v1alpha1
    kind: TalosConfigPatch
    inProgress: status.conditions.exists(c, c.type == 'MachinesNotReady')
    failed: status.conditions.exists(c, c.type == 'Stalled' || (c.type == 'Ready' && c.reason == 'RenderFailed'))
    current: status.conditions.exists(c, (c.type == 'Ready' && c.status == 'True') || c.reason in ['OutsideMaintenanceWindow', 'MachineOff'])
  - apiVersion: ichor.maesh.dev/v1alpha1
    kind: TalosStorage
    failed: status.conditions.exists(c, c.type == 'Stalled' || (c.type == 'Ready' && c.reason in ['Failed', 'SizeDiffers']))
    current: status.conditions.exists(c, (c.type == 'Ready' && c.status == 'True') || c.reason in ['OutsideMaintenanceWindow', 'MachineOff'])
  - apiVersion: ichor.maesh.dev/v1alpha1
    kind: TalosEtcdBackup
    failed: status.conditions.exists(c, c.type == 'Ready' && c.status == 'False' && !(c.reason in ['ClusterNotFound', 'AwaitingEtcd']))
    current: status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')
