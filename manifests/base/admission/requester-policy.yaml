# Protects the annotations that admission sets: who has requested, edited and decided and when, and the IDs of the request
# and the decision. Without the webhook they are not set, and cannot be forged (the same rule as in webhook/src/rules/common.rs).
# A request may always leave them as they are, as the webhook of an earlier release does. The policy ichor-copies checks the
# time in new requests.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-requesters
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
  - name: created
    expression: request.operation == 'CREATE'
  - name: now
    expression: object.metadata.?annotations.orValue({})
  - name: was
    expression: "variables.created ? {} : oldObject.metadata.?annotations.orValue({})"
  - name: by
    expression: "variables.created ? optional.of(request.userInfo.username) : variables.was[?'ichor.maesh.dev/requested-by']"
  - name: byUID
    expression: "variables.created ? request.userInfo.?uid : variables.was[?'ichor.maesh.dev/requested-by-uid']"
  - name: caller
    expression: optional.of(request.userInfo.username)
  - name: time # the pattern of a time
    expression: "'^[0-9]{4}(-[0-9]{2}){2}T[0-9]{2}(:[0-9]{2}){2}Z$'"
  - name: edits
    expression: >-
      request.resource.resource in ['talosclusters', 'talosmachines', 'talosconfigpatches', 'talosstorages', 'talosetcdbackups'] &&
      (variables.created || object.spec != oldObject.spec)
  - name: decidesAccess
    expression: >-
      request.resource.resource == 'talosaccessrequests' &&
      (variables.created ? object.spec.?inspect.orValue(false) : object.spec.approval != oldObject.spec.approval)
  - name: approves
    expression: >-
      request.resource.resource == 'talosmachines' &&
      object.spec.approval == 'Approved' && (variables.created || oldObject.spec.approval != 'Approved')
  - name: confirms
    expression: >-
      request.resource.resource == 'machinereclaims' && !variables.created &&
      (object.spec.?confirmUUID != oldObject.spec.?confirmUUID || object.spec.?confirmClusterName != oldObject.spec.?confirmClusterName)
  - name: resumes
    expression: >-
      request.resource.resource == 'talosoperations' && !variables.created && (
      oldObject.spec.?paused.orValue(false) && !object.spec.?paused.orValue(false) ||
      object.spec.?ignoreMaintenanceWindows.orValue(false) && !oldObject.spec.?ignoreMaintenanceWindows.orValue(false) ||
      object.spec.?accept != oldObject.spec.?accept || object.spec.?confirmDataLoss != oldObject.spec.?confirmDataLoss ||
      variables.now[?'ichor.maesh.dev/retry'].orValue('') == 'true' && variables.was[?'ichor.maesh.dev/retry'].orValue('') != 'true')
  - name: namesEditor
    expression: variables.edits && variables.now[?'ichor.maesh.dev/edited-by'] == variables.caller
  - name: namesDecider
    expression: >-
      (variables.decidesAccess || variables.approves || variables.confirms || variables.resumes) &&
      variables.now[?'ichor.maesh.dev/decided-by'] == variables.caller
  - name: starts # a copy
    expression: "'ichor.maesh.dev/copied' in variables.was && !('ichor.maesh.dev/copied' in variables.now)"
  - name: forged # they may be missing in a new object, if the webhook did not run
    expression: >-
      ('ichor.maesh.dev/requested-by' in variables.now || !variables.created) && variables.now[?'ichor.maesh.dev/requested-by'] != variables.by ? 'ichor.maesh.dev/requested-by' :
      ('ichor.maesh.dev/requested-by-uid' in variables.now || !variables.created) && variables.now[?'ichor.maesh.dev/requested-by-uid'] != variables.byUID ? 'ichor.maesh.dev/requested-by-uid' :
      variables.now[?'ichor.maesh.dev/requested-at'] != variables.was[?'ichor.maesh.dev/requested-at'] &&
      !(variables.created && request.resource.resource in ['talosoperations', 'machinereclaims']) ? 'ichor.maesh.dev/requested-at' :
      variables.now[?'ichor.maesh.dev/edited-by'] != variables.was[?'ichor.maesh.dev/edited-by'] && !variables.namesEditor ? 'ichor.maesh.dev/edited-by' :
      variables.now[?'ichor.maesh.dev/edited-at'] != variables.was[?'ichor.maesh.dev/edited-at'] &&
      !(variables.namesEditor && variables.now[?'ichor.maesh.dev/edited-at'].orValue('').matches(variables.time)) ? 'ichor.maesh.dev/edited-at' :
      variables.now[?'ichor.maesh.dev/decided-by'] != variables.was[?'ichor.maesh.dev/decided-by'] && !variables.namesDecider ? 'ichor.maesh.dev/decided-by' :
      variables.now[?'ichor.maesh.dev/decided-at'] != variables.was[?'ichor.maesh.dev/decided-at'] &&
      !(variables.namesDecider && variables.now[?'ichor.maesh.dev/decided-at'].orValue('').matches(variables.time)) ? 'ichor.maesh.dev/decided-at' :
      variables.now[?'ichor.maesh.dev/decision-id'] != variables.was[?'ichor.maesh.dev/decision-id'] &&
      !(variables.decidesAccess && variables.now[?'ichor.maesh.dev/decision-id'] == variables.now[?'ichor.maesh.dev/request-id']) ? 'ichor.maesh.dev/decision-id' :
      variables.now[?'ichor.maesh.dev/request-id'] != variables.was[?'ichor.maesh.dev/request-id'] &&
      !((variables.created || variables.starts || object.spec != oldObject.spec) && variables.now[?'ichor.maesh.dev/request-id'].orValue('').matches('^([0-9a-fA-F-]{36})?$')) ?
      'ichor.maesh.dev/request-id' : ''
  validations:
  - expression: variables.forged == ''
    reason: Forbidden
    messageExpression: "'metadata.annotations: Forbidden: ' + variables.forged + ' is set by admission and cannot be set or changed by hand'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-requesters
spec:
  policyName: ichor-requesters
  validationActions: [Deny, Audit]
