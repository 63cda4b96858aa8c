# Protects the annotations that admission sets: the requester, the time of the request, the person who decided, and the
# IDs of the request and the decision. Without the webhook they are not set, and cannot be forged (the same rule as in webhook/src/rules/common.rs). The
# policy ichor-copies checks the time in new requests.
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
  - name: decides
    expression: >-
      request.resource.resource == 'talosaccessrequests' &&
      (variables.created ? object.spec.?inspect.orValue(false) : object.spec.approval != oldObject.spec.approval)
  - name: starts # a copy
    expression: "'ichor.maesh.dev/copied' in variables.was && !('ichor.maesh.dev/copied' in variables.now)"
  - name: forged # they may be missing in a new object, if the webhook did not run
    expression: >-
      ('ichor.maesh.dev/requested-by' in variables.now || !variables.created) && variables.now[?'ichor.maesh.dev/requested-by'] != variables.by ? 'ichor.maesh.dev/requested-by' :
      ('ichor.maesh.dev/requested-by-uid' in variables.now || !variables.created) && variables.now[?'ichor.maesh.dev/requested-by-uid'] != variables.byUID ? 'ichor.maesh.dev/requested-by-uid' :
      variables.now[?'ichor.maesh.dev/requested-at'] != variables.was[?'ichor.maesh.dev/requested-at'] &&
      !(variables.created && request.resource.resource in ['talosoperations', 'machinereclaims']) ? 'ichor.maesh.dev/requested-at' :
      variables.now[?'ichor.maesh.dev/decided-by'] != variables.was[?'ichor.maesh.dev/decided-by'] &&
      !(variables.decides && variables.now[?'ichor.maesh.dev/decided-by'] == optional.of(request.userInfo.username)) ? 'ichor.maesh.dev/decided-by' :
      variables.now[?'ichor.maesh.dev/decision-id'] != variables.was[?'ichor.maesh.dev/decision-id'] &&
      !(variables.decides && variables.now[?'ichor.maesh.dev/decision-id'] == variables.now[?'ichor.maesh.dev/request-id']) ? 'ichor.maesh.dev/decision-id' :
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
