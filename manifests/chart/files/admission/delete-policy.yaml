# Rules for deletions. The garbage collector deletes objects with their owners, so adding an owner reference requires
# the verb "delete". Machines in use cannot be deleted. Both rules also apply without the webhook, with the messages of
# webhook/src/rules/owners.rs and webhook/src/kinds/talosmachines/deletion.rs.
#
# Existing references are not checked again: the garbage collector removes stale ones and clears blockOwnerDeletion, and
# the same file can be applied again.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-owner-references
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {} # the defaults, set explicitly so that client-side and server-side apply agree
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: ["*"]
      operations: [CREATE, UPDATE]
      scope: Namespaced
  variables:
  - name: was
    expression: "request.operation == 'CREATE' ? dyn([]) : dyn(oldObject.metadata.?ownerReferences.orValue([]))"
  - name: adds
    expression: >-
      object.metadata.?ownerReferences.orValue([]).exists(new, !variables.was.exists(old, old.uid == new.uid &&
      old.apiVersion == new.apiVersion && old.kind == new.kind && old.name == new.name))
  validations:
  - expression: >-
      !variables.adds || authorizer.group('ichor.maesh.dev').resource(request.resource.resource)
      .namespace(request.namespace).name(request.name).check('delete').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot set metadata.ownerReferences (the garbage collector deletes an object with its owners) in namespace ' +
      request.namespace + ': requires verb "delete" on ' + request.resource.resource + '.ichor.maesh.dev (granted by role ichor-admin)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-owner-references
spec:
  policyName: ichor-owner-references
  validationActions: [Deny, Audit]
---
# An approved machine can be deleted if it is abandoned or its namespace is being deleted. The controller deletes the
# TalosMachine at the end of an operation that removes the machine; the webhook validates this.
#
# The webhook does not get deletions by kube-controller-manager, so that a namespace can be deleted without the webhook.
# If the controller manager uses a single account, this includes its garbage collector. Therefore this policy checks
# whether the namespace is being deleted.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-deletions
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: # the only namespace of Ichor
      matchLabels:
        kubernetes.io/metadata.name: ichor-system
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosmachines, talosclusters]
      operations: [DELETE]
      scope: Namespaced
  matchConditions:
  - name: not-abandoned
    expression: oldObject.metadata.?annotations[?'ichor.maesh.dev/abandon'].orValue('') != 'true'
  variables:
  - name: ends
    expression: namespaceObject.metadata.?deletionTimestamp.hasValue()
  - name: spec
    expression: dyn(oldObject.spec)
  - name: called
    expression: string(variables.spec.?hostname.orValue(oldObject.metadata.name))
  - name: inUse # unknown values of other versions count as approved
    expression: >-
      request.resource.resource == 'talosmachines' && !(variables.spec.?approval.orValue('') in ['Pending', 'Rejected'])
  validations:
  - expression: >-
      variables.ends || !variables.inUse || request.userInfo.username == 'system:serviceaccount:ichor-system:ichor-controller'
    reason: Forbidden
    messageExpression: >-
      'TalosMachine "' + oldObject.metadata.name + '" (' + variables.called + ') is an approved machine of cluster ' +
      string(variables.spec.?clusterRef.?name.orValue('')) + ' and cannot be deleted: it would keep running with the keys of the cluster. ' +
      'To stop using Ichor and keep all machines as they are: ichor cluster leave ' + string(variables.spec.?clusterRef.?name.orValue('')) +
      '. To wipe and remove this one: ichor machine remove ' + variables.called + '. To delete only the TalosMachine: kubectl annotate talosmachine ' +
      oldObject.metadata.name + ' -n ' + request.namespace + ' ichor.maesh.dev/abandon=true, then delete it' +
      '. That leaves its Node and its member of etcd. Only if it is destroyed or stays off, remove all three instead: ichor machine remove ' +
      variables.called + ' --unreachable'
  - expression: >-
      variables.ends || request.resource.resource != 'talosclusters' ||
      !(request.userInfo.username in ['system:serviceaccount:kube-system:namespace-controller', 'system:kube-controller-manager'])
    reason: Forbidden
    messageExpression: >-
      'TalosCluster "' + oldObject.metadata.name + '" cannot be deleted by the garbage collector; use kubectl delete taloscluster ' +
      oldObject.metadata.name + ' -n ' + request.namespace
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-deletions
spec:
  policyName: ichor-deletions
  validationActions: [Deny, Audit]
---
# Deleting a restore after its wipe leaves the cluster without etcd, so it requires the verb that started it. The
# namespace can still be deleted.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-restore-deletions
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: # the only namespace of Ichor
      matchLabels:
        kubernetes.io/metadata.name: ichor-system
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosoperations]
      operations: [DELETE]
      scope: Namespaced
  matchConditions:
  - name: unfinished-restore-after-its-check
    expression: >-
      oldObject.spec.kind == 'etcdRestore' && oldObject.?status.?stage.orValue('check') != 'check' &&
      oldObject.?status.?phase.orValue('') != 'Completed'
  validations:
  - expression: >-
      namespaceObject.metadata.?deletionTimestamp.hasValue() ||
      authorizer.group('ichor.maesh.dev').resource('talosmachines').namespace(request.namespace).check('wipe').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot delete a restore that has begun to wipe etcd in namespace ' +
      request.namespace + ': requires verb "wipe" on talosmachines.ichor.maesh.dev (granted by role ichor-admin)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-restore-deletions
spec:
  policyName: ichor-restore-deletions
  validationActions: [Deny, Audit]
---
# Only warns about the same deletion. The webhook gets no deletions of operations, so that they work while it is down.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-restore-warning
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: # the only namespace of Ichor
      matchLabels:
        kubernetes.io/metadata.name: ichor-system
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosoperations]
      operations: [DELETE]
      scope: Namespaced
  matchConditions:
  - name: unfinished-restore-after-its-check
    expression: >-
      oldObject.spec.kind == 'etcdRestore' && oldObject.?status.?stage.orValue('check') != 'check' &&
      oldObject.?status.?phase.orValue('') != 'Completed'
  validations:
  - expression: "false"
    message: >-
      this restore has begun to wipe etcd, and deleting it does not undo that. To finish it, run ichor backup restore again
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-restore-warning
spec:
  policyName: ichor-restore-warning
  validationActions: [Warn]
---
# Only warns about the deletion of a wipe or a shutdown that an applied file would create again. The kinds are those of
# core/src/git/repeats.rs, and "applied" is as in core/src/common/applied.rs.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-repeat-warning
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: # the only namespace of Ichor
      matchLabels:
        kubernetes.io/metadata.name: ichor-system
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosoperations]
      operations: [DELETE]
      scope: Namespaced
  matchConditions:
  - name: wipe-or-shutdown
    expression: oldObject.spec.kind in ['reset', 'remove', 'replaceControlPlane', 'etcdRestore', 'powerOff', 'shutdown']
  - name: applied
    expression: >-
      'kubectl.kubernetes.io/last-applied-configuration' in oldObject.metadata.?annotations.orValue({}) ||
      dyn(oldObject.metadata).?managedFields.orValue([]).exists(entry, has(entry.manager) && !entry.manager.matches('^(ichor|kubectl)-'))
  validations:
  - expression: "false"
    message: >-
      this request comes from an applied file. Remove that file, too: the next apply creates the request again. A wipe or a restore is
      then an inactive copy, but a shutdown or a power-off runs again unless Flux or Argo CD applies it
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-repeat-warning
spec:
  policyName: ichor-repeat-warning
  validationActions: [Warn]
