# Checks the verb "wipe" in the API server itself, so that it also applies without the webhook: it is required for
# operations that wipe a machine in use or replace the data of etcd or a CA. The rule and the message are those of the
# webhook (webhook/src/kinds/talosoperations).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-wipe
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
      operations: [CREATE, UPDATE]
      scope: Namespaced
  # The CRD makes kind and block immutable. A copy is started when its mark is removed. A wipe may wait for confirmDataLoss or accept.
  # A resume is a new consent, unless a restore or a rotation is past its first destructive stage.
  matchConditions:
  - name: created-or-started
    expression: >-
      request.operation == 'CREATE' || ('ichor.maesh.dev/copied' in oldObject.metadata.?annotations.orValue({}) &&
      !('ichor.maesh.dev/copied' in object.metadata.?annotations.orValue({}))) ||
      object.spec.?confirmDataLoss.orValue([]) != oldObject.spec.?confirmDataLoss.orValue([]) ||
      object.spec.?accept.orValue([]) != oldObject.spec.?accept.orValue([]) ||
      (((object.metadata.?annotations[?'ichor.maesh.dev/retry'].orValue('') == 'true' &&
      oldObject.metadata.?annotations[?'ichor.maesh.dev/retry'].orValue('') != 'true') ||
      (oldObject.spec.?paused.orValue(false) && !object.spec.?paused.orValue(false))) &&
      !(oldObject.?status.?stage.orValue('') in {
      'etcdRestore': ['recover', 'join', 'kubelets', 'network'],
      'caRotation': ['talos-issue', 'talos-drop', 'api-servers', 'pods', 'kubernetes-issue', 'kubernetes-drop', 'etcd-issue', 'etcd-drop', 'finish'] +
      (oldObject.spec.?caRotation.?talos.orValue(false) || oldObject.spec.?caRotation.?kubernetes.orValue(false) ? ['etcd-accept'] : []) +
      (oldObject.spec.?caRotation.?talos.orValue(false) ? ['kubernetes-accept'] : [])}[?oldObject.spec.kind].orValue([])))
  variables:
  - name: doing # empty if nothing is wiped
    expression: >-
      {'reset': 'reset machines', 'remove': 'remove machines', 'replaceControlPlane': 'replace control planes', 'etcdRestore': 'restore etcd',
      'caRotation': 'rotate CAs'}[?object.spec.kind].orValue('')
  - name: machine # as set by admission; an empty name requires the verb for any machine
    expression: object.spec.?node.?machine.or(object.spec.?replaceControlPlane.?machine).orValue('')
  validations:
  - expression: >-
      variables.doing == '' || authorizer.group('ichor.maesh.dev').resource('talosmachines')
      .namespace(request.namespace).name(variables.machine).check('wipe').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot ' + variables.doing + ' in namespace ' + request.namespace +
      ': requires verb "wipe" on talosmachines.ichor.maesh.dev (granted by role ichor-admin)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-wipe
spec:
  policyName: ichor-wipe
  validationActions: [Deny, Audit]
