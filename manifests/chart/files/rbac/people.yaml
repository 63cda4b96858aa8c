# Roles for users. Bind them in ichor-system:
#   kubectl create rolebinding NAME -n ichor-system --clusterrole=ichor-operator --user=USER
# Users may have several roles: each contains only the rules for its own tasks. The roles "admin" and "edit" of a
# namespace contain none of them; "view" contains ichor-viewer. Rules for single fields and kinds of operations, which
# RBAC does not support, use verbs: policies and the webhook check "reclaim", "approve", "wipe" and "inspect", and
# the policy ichor-owners checks "update".
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ichor-viewer
  labels:
    # Users who may view a namespace may see Ichor's objects, except TalosConfigPatches, which may contain passwords.
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- apiGroups: [ichor.maesh.dev]
  resources: [talosclusters, talosmachines, talosoperations, talosetcdbackups, talosstorages, talosaccessrequests, machinereclaims]
  verbs: [get, list, watch]
# Events of these objects (kubectl describe, kubectl events).
- apiGroups: ["", events.k8s.io]
  resources: [events]
  verbs: [get, list, watch]
# The Lease of the leader shows whether the controller runs.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [ichor-controller]
  verbs: [get]
---
# Reads the logs, services and load of machines, without an approval. Its certificates have the role os:reader, which
# includes the logs of all Pods, so no other role contains the verb "inspect".
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ichor-inspector
rules:
- apiGroups: [ichor.maesh.dev]
  resources: [talosclusters, talosmachines, talosoperations, talosetcdbackups, talosstorages, talosaccessrequests, machinereclaims]
  verbs: [get, list, watch]
- apiGroups: ["", events.k8s.io]
  resources: [events]
  verbs: [get, list, watch]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [ichor-controller]
  verbs: [get]
- apiGroups: [ichor.maesh.dev]
  resources: [talosclusters]
  verbs: [inspect]
- apiGroups: [ichor.maesh.dev]
  resources: [talosaccessrequests]
  verbs: [create]
---
# Daily tasks: reclaim machines that no cluster uses (which wipes them), upgrade, reboot, pause, back up.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ichor-operator
rules:
- apiGroups: [ichor.maesh.dev]
  resources: ["*"]
  verbs: [get, list, watch]
- apiGroups: ["", events.k8s.io]
  resources: [events]
  verbs: [get, list, watch]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [ichor-controller]
  verbs: [get]
# The webhook and the policy ichor-reclaim check the verb "reclaim".
- apiGroups: [ichor.maesh.dev]
  resources: [machinereclaims]
  verbs: [create, update, patch, delete, reclaim]
# Operations that wipe a machine in use or restore etcd also require "wipe" on talosmachines, which this role does not
# contain.
- apiGroups: [ichor.maesh.dev]
  resources: [talosoperations]
  verbs: [create, update, patch, delete]
# Creating and changing a TalosStorage requires "approve". Deleting one wipes nothing.
- apiGroups: [ichor.maesh.dev]
  resources: [talosstorages]
  verbs: [delete]
# Only paused, upgradeHold, driftPolicy and most labels of the Node. Other changes require "approve", also before the
# machine is approved.
- apiGroups: [ichor.maesh.dev]
  resources: [talosmachines]
  verbs: [update, patch]
# Without "update", the policy ichor-owners allows only discovery.addresses (for new and reclaimed machines, record 0136,
# with server-side apply) and annotations such as ichor.maesh.dev/discover-now and ichor.maesh.dev/backup-now.
- apiGroups: [ichor.maesh.dev]
  resources: [talosclusters, talosetcdbackups]
  verbs: [patch]
# Requests for access to the Talos API, which another person must approve.
- apiGroups: [ichor.maesh.dev]
  resources: [talosaccessrequests]
  verbs: [create]
# Secrets with a talosconfig; the policy ichor-secrets rejects all others. The role does not contain get (the namespace
# contains the CA keys of the clusters), patch and delete. An administrator can allow an operator to get one talosconfig
# by name, which admission requires.
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
---
# Approves machines, their volumes, and requests for access to the Talos API (never the user's own).
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ichor-approver
rules:
- apiGroups: [ichor.maesh.dev]
  resources: ["*"]
  verbs: [get, list, watch]
- apiGroups: ["", events.k8s.io]
  resources: [events]
  verbs: [get, list, watch]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [ichor-controller]
  verbs: [get]
- apiGroups: [ichor.maesh.dev]
  resources: [talosmachines, talosaccessrequests]
  verbs: [update, patch, approve]
# Volumes of machines. Talos may destroy content of the disks that a TalosStorage selects, as it does with the install
# disk that an approver chooses.
- apiGroups: [ichor.maesh.dev]
  resources: [talosstorages]
  verbs: [create, update, patch, delete]
---
# Full access to Ichor, which includes root access to the machines and the keys of the clusters: patches, install
# images, destinations of backups, and bundles. Only this role contains "wipe", because reset, remove,
# replaceControlPlane and etcdRestore affect machines in use. To grant only this verb, create a separate role
# (docs/guides/grant-access.md).
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ichor-admin
rules:
- apiGroups: [ichor.maesh.dev]
  resources: [talosclusters, talosmachines, talosconfigpatches, talosoperations, talosetcdbackups, talosstorages, talosaccessrequests, machinereclaims]
  verbs: [get, list, watch, create, update, patch, delete, deletecollection]
- apiGroups: [ichor.maesh.dev]
  resources: [machinereclaims]
  verbs: [reclaim]
- apiGroups: [ichor.maesh.dev]
  resources: [talosmachines]
  verbs: [approve, wipe]
# The annotations ichor.maesh.dev/abandon and ichor.maesh.dev/retry on talosclusters, spec.accept and spec.manage require "approve".
- apiGroups: [ichor.maesh.dev]
  resources: [talosclusters, talosaccessrequests]
  verbs: [approve]
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch, create, update, patch, delete]
- apiGroups: ["", events.k8s.io]
  resources: [events]
  verbs: [get, list, watch]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [ichor-controller]
  verbs: [get]
