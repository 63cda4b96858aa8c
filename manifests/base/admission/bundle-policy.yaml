# The secrets bundle of a cluster and the Secrets of its rotated CAs cannot be deleted: without their keys, no machine can
# be reached or added. The policy is evaluated for each TalosCluster. It does not protect the bundle of a cluster that is
# not ready, because an immutable Secret can only be repaired by deleting it. The key of a rotated CA may have no other copy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-bundles
spec:
  # While the CRD is missing, such as during an uninstallation, all other Secrets must remain deletable.
  failurePolicy: Ignore
  paramKind:
    apiVersion: ichor.maesh.dev/v1alpha1
    kind: TalosCluster
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: ichor-system
    objectSelector: {}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      resources: [secrets]
      operations: [DELETE]
      scope: Namespaced
  variables:
  - name: hasRotatedKeys
    expression: >-
      [params.?status.?rotatedCAs.?talos, params.?status.?rotatedCAs.?kubernetes, params.?status.?rotatedCAs.?etcd].exists(ca,
      oldObject.metadata.name in [ca.?secret.orValue(''), ca.?previousSecret.orValue('')])
  - name: inUse
    expression: >-
      (params.spec.secretsBundleRef.name == oldObject.metadata.name || variables.hasRotatedKeys) &&
      !params.metadata.?deletionTimestamp.hasValue() &&
      params.metadata.?annotations[?'ichor.maesh.dev/abandon'].orValue('') != 'true' &&
      (params.spec.secretsBundleRef.name != oldObject.metadata.name ||
      !params.?status.?conditions.orValue([]).exists(it, it.type == 'Ready' && it.status == 'False'))
  validations:
  - expression: "!variables.inUse || namespaceObject.metadata.?deletionTimestamp.hasValue()"
    reason: Forbidden
    messageExpression: >-
      'Secret "' + oldObject.metadata.name + '" has the keys of cluster ' + params.metadata.name + ' and cannot be deleted. ' +
      'Delete the TalosCluster first. To delete only the Secret: kubectl annotate taloscluster ' + params.metadata.name + ' -n ' +
      request.namespace + ' ichor.maesh.dev/abandon=true, then delete it'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-bundles
spec:
  policyName: ichor-bundles
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny, Audit]
