# Checks the verb "approve" in the API server itself, so that it also applies when the webhook is not running or not
# installed. The rules and messages are those of the webhook (webhook/src/kinds/talosmachines and talosaccessrequests).
# Like the webhook, it checks only Ichor's own namespace.
#
# Approving a machine and revoking its approval require the verb. So does a change of what is approved, also before the
# approval: the fields of the machine, and its labels, which decide which patches and volumes it gets.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-approve
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: ichor-system
    objectSelector: {} # the default, set explicitly so that client-side and server-side apply agree
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosmachines]
      operations: [CREATE, UPDATE]
      scope: Namespaced
  variables:
  - name: wasApproved
    expression: request.operation == 'UPDATE' && oldObject.spec.approval == 'Approved'
  - name: approves
    expression: object.spec.approval == 'Approved' && !variables.wasApproved
  - name: revokes # the machine can then be reclaimed
    expression: variables.wasApproved && object.spec.approval != 'Approved'
  - name: abandoned
    expression: object.metadata.?annotations[?'ichor.maesh.dev/abandon'].orValue('') == 'true'
  - name: abandons
    expression: >-
      variables.abandoned &&
      !(request.operation == 'UPDATE' && oldObject.metadata.?annotations[?'ichor.maesh.dev/abandon'].orValue('') == 'true')
  - name: now
    expression: dyn(object.spec)
  - name: was # only for an update
    expression: dyn(oldObject.spec)
  - name: labels
    expression: "'labels' in variables.now ? variables.now.labels : {}"
  - name: oldLabels
    expression: "'labels' in variables.was ? variables.was.labels : {}"
  - name: changes # the values stay when a pending machine is approved
    expression: >-
      !(variables.now.?clusterRef == variables.was.?clusterRef && variables.now.?role == variables.was.?role &&
      variables.now.?endpoint == variables.was.?endpoint && variables.now.?hostname == variables.was.?hostname &&
      variables.now.?network == variables.was.?network && variables.now.?install == variables.was.?install &&
      variables.now.?maintenanceFingerprint == variables.was.?maintenanceFingerprint && variables.now.?taints == variables.was.?taints &&
      variables.now.?adopted.orValue(false) == variables.was.?adopted.orValue(false)) ||
      variables.labels.exists(key, key.startsWith('node-role.kubernetes.io/') &&
      !(key in variables.oldLabels && variables.oldLabels[key] == variables.labels[key])) ||
      variables.oldLabels.exists(key, key.startsWith('node-role.kubernetes.io/') && !(key in variables.labels))
  - name: relabels
    expression: >-
      request.operation == 'UPDATE' && object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({})
  - name: doing # empty if the verb is not required
    expression: >-
      variables.approves ? 'approve machines' :
      variables.revokes ? 'revoke the approval of machines' :
      request.operation == 'UPDATE' && variables.changes ? 'change clusterRef, role, endpoint, hostname, network, install, maintenanceFingerprint, adopted, taints or node-role labels of machines' :
      variables.relabels ? 'change metadata.labels of machines' :
      variables.abandons ? 'abandon machines' : ''
  validations:
  - expression: >-
      variables.doing == '' || authorizer.group('ichor.maesh.dev').resource('talosmachines')
      .namespace(request.namespace).name(request.name).check('approve').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot ' + variables.doing + ' in namespace ' + request.namespace +
      ': requires verb "approve" on talosmachines.ichor.maesh.dev (granted by role ichor-approver)'
  - expression: "!variables.revokes || variables.abandoned"
    reason: Forbidden
    messageExpression: >-
      'spec.approval: Forbidden: the approval of a machine cannot be revoked without the annotation ichor.maesh.dev/abandon: ' +
      'the machine keeps running with the keys of the cluster. To remove it: ichor machine remove ' + request.name +
      '. To revoke only the approval: kubectl annotate talosmachine ' + request.name + ' -n ' + request.namespace +
      ' ichor.maesh.dev/abandon=true, then change spec.approval'
  - expression: "!variables.approves || !variables.abandoned"
    reason: Forbidden
    messageExpression: >-
      'spec.approval: Forbidden: a machine with the annotation ichor.maesh.dev/abandon=true cannot be approved, because it could be deleted ' +
      'while it runs with the keys of its cluster: ' + (request.operation == 'CREATE' ? 'create it without the annotation' :
      'kubectl annotate talosmachine ' + request.name + ' -n ' + request.namespace + ' ichor.maesh.dev/abandon-, then approve')
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-approve
spec:
  policyName: ichor-approve
  validationActions: [Deny, Audit]
---
# A TalosStorage applies to machines that are already approved, and Talos destroys content of disks that it does not
# recognize. So creating or changing one requires the verb "approve" on talosmachines, as in
# webhook/src/kinds/talosstorages. Deleting one wipes nothing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-storages
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: ichor-system
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosstorages]
      operations: [CREATE, UPDATE]
      scope: Namespaced
  matchConditions:
  - name: created-or-spec-changed
    expression: request.operation == 'CREATE' || object.spec != oldObject.spec
  validations:
  - expression: >-
      authorizer.group('ichor.maesh.dev').resource('talosmachines')
      .namespace(request.namespace).check('approve').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot create or change TalosStorages in namespace ' + request.namespace +
      ': requires verb "approve" on talosmachines.ichor.maesh.dev (granted by role ichor-approver)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-storages
spec:
  policyName: ichor-storages
  validationActions: [Deny, Audit]
---
# Two annotations of a cluster require the verb "approve": a cluster with "abandon" can be deleted while it has machines,
# and "retry" sends another Bootstrap to a machine. So do spec.accept, which lets risky changes reach machines,
# and spec.manage, which lets Ichor change machines that it only watched.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-abandon
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: ichor-system
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosclusters]
      operations: [CREATE, UPDATE]
      scope: Namespaced
  variables:
  - name: abandons
    expression: >-
      object.metadata.?annotations[?'ichor.maesh.dev/abandon'].orValue('') == 'true' &&
      !(request.operation == 'UPDATE' && oldObject.metadata.?annotations[?'ichor.maesh.dev/abandon'].orValue('') == 'true')
  - name: retries
    expression: >-
      object.metadata.?annotations[?'ichor.maesh.dev/retry'].orValue('') == 'true' &&
      !(request.operation == 'UPDATE' && oldObject.metadata.?annotations[?'ichor.maesh.dev/retry'].orValue('') == 'true')
  - name: accepts
    expression: >-
      size(object.spec.?accept.orValue([])) > 0 && !(request.operation == 'UPDATE' && object.spec.?accept == oldObject.spec.?accept)
  - name: manages
    expression: >-
      object.spec.?manage.orValue(false) && !(request.operation == 'UPDATE' && oldObject.spec.?manage.orValue(false))
  - name: setsUPS
    expression: >-
      has(object.spec.powerCut) && !(request.operation == 'UPDATE' && object.spec.?powerCut == oldObject.spec.?powerCut)
  - name: doing # empty if the verb is not required
    expression: >-
      variables.abandons ? 'abandon clusters' : variables.retries ? 'retry the Bootstrap of clusters' :
      variables.accepts ? 'accept changes of clusters' : variables.manages ? 'let Ichor manage clusters' :
      variables.setsUPS ? 'let a UPS shut clusters down' : ''
  validations:
  - expression: >-
      variables.doing == '' || authorizer.group('ichor.maesh.dev').resource('talosclusters')
      .namespace(request.namespace).name(request.name).check('approve').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot ' + variables.doing + ' in namespace ' + request.namespace +
      ': requires verb "approve" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-abandon
spec:
  policyName: ichor-abandon
  validationActions: [Deny, Audit]
---
# Approving or denying access to the Talos API requires the verb "approve" and a person other than the recorded
# requester.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-access
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: ichor-system
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosaccessrequests]
      operations: [UPDATE] # the CRD requires Pending on create
      scope: Namespaced
  matchConditions:
  - name: decides
    expression: object.spec.approval != oldObject.spec.approval
  variables:
  - name: requester
    expression: oldObject.metadata.?annotations[?'ichor.maesh.dev/requested-by'].orValue('')
  - name: uid
    expression: oldObject.metadata.?annotations[?'ichor.maesh.dev/requested-by-uid'].orValue('')
  validations:
  - expression: >-
      authorizer.group('ichor.maesh.dev').resource('talosaccessrequests')
      .namespace(request.namespace).name(request.name).check('approve').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot approve or deny access to the Talos API in namespace ' + request.namespace +
      ': requires verb "approve" on talosaccessrequests.ichor.maesh.dev (granted by role ichor-approver)'
  - expression: variables.requester != ''
    reason: Forbidden
    message: "spec.approval: Forbidden: the requester is not recorded, so nobody can approve or deny the request; create another TalosAccessRequest"
  - expression: >-
      variables.requester != request.userInfo.username &&
      (variables.uid == '' || variables.uid != request.userInfo.?uid.orValue(''))
    reason: Forbidden
    messageExpression: >-
      'spec.approval: Forbidden: "' + variables.requester +
      '" created this request and cannot approve or deny it; ask another person with role ichor-approver'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-access
spec:
  policyName: ichor-access
  validationActions: [Deny, Audit]
---
# A request for access that needs no approval requires the verb "inspect" on its cluster. The CRD limits its role and its
# duration, and makes the field immutable.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-inspect
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: ichor-system
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosaccessrequests]
      operations: [CREATE]
      scope: Namespaced
  matchConditions:
  - name: inspects
    expression: object.spec.?inspect.orValue(false) == true
  validations:
  - expression: >-
      authorizer.group('ichor.maesh.dev').resource('talosclusters')
      .namespace(request.namespace).name(object.spec.clusterRef.name).check('inspect').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot inspect machines in namespace ' + request.namespace +
      ': requires verb "inspect" on talosclusters.ichor.maesh.dev (granted by role ichor-inspector)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-inspect
spec:
  policyName: ichor-inspect
  validationActions: [Deny, Audit]
