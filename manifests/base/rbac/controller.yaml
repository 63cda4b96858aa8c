# Permissions of the controller. A test compares these rules with the audit log of the whole test run: no request may be
# forbidden, and no rule unused.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ichor-controller
  namespace: ichor-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ichor-controller
  namespace: ichor-system
rules:
# Ichor's objects. Every replica watches them for the webhook and the reconcilers, which also read them live where a cache
# is not enough. The controller never changes a spec.
- apiGroups: [ichor.maesh.dev]
  resources: [talosclusters, talosmachines, talosoperations, talosaccessrequests, machinereclaims]
  verbs: [get, list, watch]
- apiGroups: [ichor.maesh.dev]
  resources: [talosstorages, talosconfigpatches, talosetcdbackups]
  verbs: [list, watch]
# Registers the machines that it discovers. Without the verb "approve", it can only create pending ones (policy
# ichor-approve).
- apiGroups: [ichor.maesh.dev]
  resources: [talosmachines]
  verbs: [create]
# Removes the annotations that request a discovery or another Bootstrap. Without the verb "update", it cannot change a spec
# beyond the addresses of discovery (policy ichor-owners).
- apiGroups: [ichor.maesh.dev]
  resources: [talosclusters]
  verbs: [patch]
# Removes the annotation that requests another attempt of a failed step, and starts the upgrades of upgradePolicy. Without the
# verb "wipe", it cannot create an operation that wipes a machine (policy ichor-wipe).
- apiGroups: [ichor.maesh.dev]
  resources: [talosoperations]
  verbs: [create, patch]
# Sets the annotation that requests a snapshot before an upgrade, and removes it. Without the verb "update", it cannot change a
# spec (policy ichor-owners).
- apiGroups: [ichor.maesh.dev]
  resources: [talosetcdbackups]
  verbs: [patch]
# Deletes finished requests after --reclaim-history, --operation-history and --inspection-history, and the TalosMachine at the
# end of its removal. The webhook allows that only during an operation that removes the machine.
- apiGroups: [ichor.maesh.dev]
  resources: [machinereclaims, talosoperations, talosaccessrequests, talosmachines]
  verbs: [delete]
# Writes the status. Records before a destructive call use a PUT with the resourceVersion (update).
- apiGroups: [ichor.maesh.dev]
  resources: [machinereclaims/status, talosaccessrequests/status, talosclusters/status, talosconfigpatches/status, talosetcdbackups/status, talosmachines/status, talosoperations/status, talosstorages/status]
  verbs: [update]
# Reads secrets bundles and talosconfigs by name, without list and watch.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get]
# Writes the serving CA and certificate of the webhook (RBAC cannot restrict create to a name).
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [ichor-webhook-tls]
  verbs: [update]
# The leader's Lease ichor-controller, one disruption Lease for each cluster, and the record ichor-requests.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, update]
# Creates Events for Ichor's objects, and updates repeated ones.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ichor-controller
  namespace: ichor-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: ichor-controller
subjects:
- kind: ServiceAccount
  name: ichor-controller
  namespace: ichor-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ichor-controller
rules:
# The Nodes of machines in Ichor's own cluster (kubernetesAccess: self). Ichor finds the address of a machine there, sets
# labels and taints, cordons a Node for a reboot, and deletes that of a reclaimed machine. It changes a Node only if the
# name and the system UUID are those of the machine.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, patch, update, delete]
# Drains a machine before a reboot.
- apiGroups: [""]
  resources: [pods]
  verbs: [list]
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [list]
# Lets the webhook check the caller's verbs, and their permission to read a Secret.
- apiGroups: [authorization.k8s.io]
  resources: [subjectaccessreviews]
  verbs: [create]
# Lets the webhook and the controller check whether the namespace is being deleted.
- apiGroups: [""]
  resources: [namespaces]
  resourceNames: [ichor-system]
  verbs: [get]
# Writes the caBundle in Ichor's own webhook configurations.
- apiGroups: [admissionregistration.k8s.io]
  resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations]
  resourceNames: [ichor]
  verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: ichor-controller
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: ichor-controller
subjects:
- kind: ServiceAccount
  name: ichor-controller
  namespace: ichor-system
