# If the controller reads a Secret for the caller, the caller must be allowed to get it (confused deputy), with or
# without the webhook. This is checked for the same requests as in the webhook: for the talosconfig of a reclaim and
# the text of a patch on every change of their spec, for the bundle of a cluster, the identity of a restore and the CAs of a
# rotation on create, and for the credentials of backups when their destination changes. The check requires only the name,
# so it also applies to a Secret that does not exist yet: later, a reconciler has no caller to check.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-used-secrets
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
      resources: [machinereclaims, talosclusters, talosconfigpatches, talosetcdbackups, talosoperations]
      operations: [CREATE, UPDATE]
      scope: Namespaced
  matchConditions:
  - name: created-or-spec-changed
    expression: request.operation == 'CREATE' || object.spec != oldObject.spec
  variables:
  - name: new
    expression: dyn(object.spec)
  - name: asks
    expression: >-
      request.operation == 'CREATE' || request.resource.resource in ['machinereclaims', 'talosconfigpatches'] ||
      (request.resource.resource == 'talosetcdbackups' && variables.new.destination != dyn(oldObject.spec).destination)
  - name: secret # each kind has one of these fields; empty if none is set
    expression: >-
      variables.new.?credentialSecretRef.?name.or(variables.new.?secretsBundleRef.?name).or(variables.new.?secretRef.?name)
      .or(variables.new.?destination.?s3.?credentialsSecretRef.?name).or(variables.new.?etcdRestore.?identitySecretRef.?name)
      .or(variables.new.?caRotation.?secretRef.?name).orValue('')
  validations:
  - expression: >-
      !variables.asks || variables.secret == '' ||
      authorizer.group('').resource('secrets').namespace(request.namespace).name(variables.secret).check('get').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot get Secret "' + string(variables.secret) + '" in namespace ' + request.namespace +
      ', which Ichor would read for them: requires verb "get" on secrets'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-used-secrets
spec:
  policyName: ichor-used-secrets
  validationActions: [Deny, Audit]
