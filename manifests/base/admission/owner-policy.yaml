# Rules for single fields, which RBAC does not support. Operators may patch the discovery addresses of a TalosCluster
# and the annotations of a TalosEtcdBackup. Changing other fields, such as the endpoint, the install image or the
# destination of backups, requires the verb "update" (role ichor-admin).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-owners
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {} # the defaults, set explicitly so that client-side and server-side apply agree
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosclusters, talosetcdbackups]
      operations: [UPDATE]
      scope: Namespaced
  matchConditions:
  - name: spec-changed
    expression: object.spec != oldObject.spec
  variables:
  - name: new
    expression: dyn(object.spec)
  - name: old
    expression: dyn(oldObject.spec)
  - name: newDiscovery
    expression: "'discovery' in variables.new ? variables.new.discovery : {}"
  - name: oldDiscovery
    expression: "'discovery' in variables.old ? variables.old.discovery : {}"
  - name: onlyAddresses # admission may add a missing versionContract from talosVersion
    expression: >-
      variables.new.all(k, k == 'discovery' || (k in variables.old ? variables.new[k] == variables.old[k] :
      k == 'versionContract' && ['', 'v'].exists(v, (v + string(variables.old.talosVersion)).startsWith(string(variables.new[k]) + '.')))) &&
      variables.old.all(k, k == 'discovery' || k in variables.new) &&
      variables.newDiscovery.all(k, k == 'addresses' || (k in variables.oldDiscovery && variables.newDiscovery[k] == variables.oldDiscovery[k])) &&
      variables.oldDiscovery.all(k, k == 'addresses' || k in variables.newDiscovery)
  validations:
  - expression: >-
      variables.onlyAddresses || authorizer.group('ichor.maesh.dev').resource(request.resource.resource)
      .namespace(request.namespace).name(request.name).check('update').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot change ' + request.resource.resource + '.ichor.maesh.dev "' + request.name +
      '" beyond spec.discovery.addresses: requires verb "update" on it (granted by role ichor-admin)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-owners
spec:
  policyName: ichor-owners
  validationActions: [Deny, Audit]
---
# The image of an upgrade gives root access to the machines, like the install image of the cluster. An older release may have known flaws.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-images
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosoperations]
      operations: [CREATE] # the block is immutable
      scope: Namespaced
  validations:
  - expression: >-
      !has(object.spec.talosUpgrade) || !has(object.spec.talosUpgrade.image) ||
      authorizer.group('ichor.maesh.dev').resource('talosclusters').namespace(request.namespace)
      .name(object.spec.clusterRef.name).check('update').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot set spec.talosUpgrade.image: requires verb "update" on talosclusters.ichor.maesh.dev "' +
      object.spec.clusterRef.name + '" (granted by role ichor-admin). Remove the field to use the image of the cluster'
  - expression: >-
      !object.spec.?talosUpgrade.?downgrade.orValue(false) ||
      authorizer.group('ichor.maesh.dev').resource('talosclusters').namespace(request.namespace)
      .name(object.spec.clusterRef.name).check('update').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot downgrade Talos: requires verb "update" on talosclusters.ichor.maesh.dev "' +
      object.spec.clusterRef.name + '" (granted by role ichor-admin)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-images
spec:
  policyName: ichor-images
  validationActions: [Deny, Audit]
---
# The maintenance windows are a setting of the cluster, so only a user who may change them can let a rollout run outside them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-windows
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosoperations]
      operations: [CREATE, UPDATE]
      scope: Namespaced
  matchConditions:
  - name: newly-set
    expression: >-
      object.spec.?ignoreMaintenanceWindows.orValue(false) &&
      (request.operation == 'CREATE' || !oldObject.spec.?ignoreMaintenanceWindows.orValue(false))
  validations:
  - expression: >-
      authorizer.group('ichor.maesh.dev').resource('talosclusters').namespace(request.namespace)
      .name(object.spec.clusterRef.name).check('update').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot run a rollout outside its maintenance window: requires verb "update" on talosclusters.ichor.maesh.dev "' +
      object.spec.clusterRef.name + '" (granted by role ichor-admin)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-windows
spec:
  policyName: ichor-windows
  validationActions: [Deny, Audit]
---
# The installer image or schematic of a machine gives root access to it, like the install image of its cluster. A machine keeps it when
# it is approved, so the rule also applies before. The webhook checks the same
# (webhook/src/kinds/talosmachines/image.rs).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ichor-machine-images
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [ichor.maesh.dev]
      apiVersions: ["*"]
      resources: [talosmachines]
      operations: [CREATE, UPDATE]
      scope: Namespaced
  matchConditions:
  - name: changes-image # or the cluster of a machine with an image
    expression: >-
      request.operation == 'CREATE' ? object.spec.?install.?image.hasValue() || object.spec.?install.?schematic.hasValue() :
      object.spec.?install.?image != oldObject.spec.?install.?image ||
      object.spec.?install.?schematic != oldObject.spec.?install.?schematic ||
      ((object.spec.?install.?image.hasValue() || object.spec.?install.?schematic.hasValue()) && object.spec.?clusterRef != oldObject.spec.?clusterRef)
  validations:
  - expression: >-
      authorizer.group('ichor.maesh.dev').resource('talosclusters').namespace(request.namespace)
      .name(object.spec.?clusterRef.?name.orValue('')).check('update').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" cannot change spec.install.image of machines in namespace ' + request.namespace +
      ': requires verb "update" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ichor-machine-images
spec:
  policyName: ichor-machine-images
  validationActions: [Deny, Audit]
