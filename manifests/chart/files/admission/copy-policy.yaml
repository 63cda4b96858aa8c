# Copies of requests start nothing: a new TalosOperation or MachineReclaim with annotations of admission comes from a backup
# or an export. The webhook marks it with ichor.maesh.dev/copied=true (webhook/src/rules/copies.rs). Without the webhook, nothing
# marks it, so it is rejected. Removing the mark starts the request, which requires a verb: the policies ichor-wipe and
# ichor-reclaim check theirs, and this one checks "update" for all other operations.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-copies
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
      resources: [talosoperations, machinereclaims]
      operations: [CREATE, UPDATE]
      scope: Namespaced
  variables:
  - name: created
    expression: request.operation == 'CREATE'
  - name: now
    expression: object.metadata.?annotations.orValue({})
  - name: was
    expression: "variables.created ? {} : oldObject.metadata.?annotations.orValue({})"
  - name: marked
    expression: "'ichor.maesh.dev/copied' in variables.now"
  - name: recorded # empty if it is not a time
    expression: >-
      variables.now[?'ichor.maesh.dev/requested-at'].orValue('').matches('^[0-9]{4}(-[0-9]{2}){2}T[0-9]{2}(:[0-9]{2}){2}Z$') ?
      variables.now['ichor.maesh.dev/requested-at'] : ''
  - name: age # of the annotations; both times are from the API server
    expression: timestamp(object.metadata.creationTimestamp) - timestamp(variables.recorded)
  - name: written # by admission, for this request
    expression: variables.recorded != '' && variables.age < duration('1m') && variables.age > duration('-1m')
  - name: copied
    expression: >-
      variables.created && !variables.marked && !variables.written &&
      ['requested-by', 'requested-by-uid', 'requested-at', 'request-id'].exists(key, ('ichor.maesh.dev/' + key) in variables.now)
  - name: kind
    expression: string(dyn(object.spec).?kind.orValue(''))
  - name: needsUpdate
    expression: >-
      'ichor.maesh.dev/copied' in variables.was && !variables.marked && request.resource.resource == 'talosoperations' &&
      !(variables.kind in ['reset', 'remove', 'replaceControlPlane', 'etcdRestore', 'caRotation'])
  validations:
  - expression: "!variables.copied"
    reason: Forbidden
    message: >-
      metadata.annotations: Forbidden: this is a copy from a backup or an export, and could repeat what the original did. Add
      ichor.maesh.dev/copied=true, so that it starts nothing, or remove all annotations with ichor.maesh.dev/ to start it
  - expression: >-
      variables.created || !variables.marked ||
      variables.now[?'ichor.maesh.dev/copied'] == variables.was[?'ichor.maesh.dev/copied']
    reason: Forbidden
    message: "metadata.annotations: Forbidden: ichor.maesh.dev/copied is set by admission and cannot be set or changed by hand"
  - expression: >-
      !variables.needsUpdate || authorizer.group('ichor.maesh.dev').resource('talosoperations')
      .namespace(request.namespace).name(request.name).check('update').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot start copied operations in namespace ' + request.namespace +
      ': requires verb "update" on talosoperations.ichor.maesh.dev (granted by role ichor-operator)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-copies
spec:
  policyName: ichor-copies
  validationActions: [Deny, Audit]
