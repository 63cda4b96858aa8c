# Ichor's admission webhooks: one mutating and one validating webhook per resource. They apply only to Ichor's own group. If the
# webhook is not running, requests for Ichor's objects are denied (failurePolicy: Fail), but Pods, Nodes, Leases and Secrets
# are not affected. The controller writes the caBundle. This file is generated from the kinds of the webhook:
# ICHOR_GENERATE=1 cargo test -p ichor-webhook the_webhook_configurations
#
# A namespace can be deleted with its objects even if the webhook was removed first. The policy ichor-deletions checks other
# deletions by the accounts in matchConditions.
#
# The controller's shutdown for a power cut skips both webhooks, because a battery does not wait for their repair. The rules of the
# CRD and the policies still apply to it.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: ichor
webhooks:
- name: machinereclaims.mutate.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /mutate/machinereclaims
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [machinereclaims]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  reinvocationPolicy: IfNeeded # reverts changes of the recorded annotations by other webhooks
  sideEffects: None
  timeoutSeconds: 5
- name: talosaccessrequests.mutate.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /mutate/talosaccessrequests
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosaccessrequests]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  reinvocationPolicy: IfNeeded # reverts changes of the recorded annotations by other webhooks
  sideEffects: None
  timeoutSeconds: 5
- name: talosclusters.mutate.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /mutate/talosclusters
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosclusters]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  reinvocationPolicy: IfNeeded # reverts changes of the recorded annotations by other webhooks
  sideEffects: None
  timeoutSeconds: 5
- name: talosconfigpatches.mutate.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /mutate/talosconfigpatches
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosconfigpatches]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  reinvocationPolicy: IfNeeded # reverts changes of the recorded annotations by other webhooks
  sideEffects: None
  timeoutSeconds: 5
- name: talosetcdbackups.mutate.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /mutate/talosetcdbackups
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosetcdbackups]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  reinvocationPolicy: IfNeeded # reverts changes of the recorded annotations by other webhooks
  sideEffects: None
  timeoutSeconds: 5
- name: talosmachines.mutate.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /mutate/talosmachines
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosmachines]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  reinvocationPolicy: IfNeeded # reverts changes of the recorded annotations by other webhooks
  sideEffects: None
  timeoutSeconds: 5
- name: talosoperations.mutate.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /mutate/talosoperations
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosoperations]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  matchConditions:
  - name: not-the-shutdown-for-a-power-cut
    expression: >-
      request.operation != 'CREATE' || request.userInfo.username != 'system:serviceaccount:ichor-system:ichor-controller' ||
      object.spec.kind != 'shutdown' || !object.spec.?shutdown.?within.hasValue() ||
      !('ichor.maesh.dev/automatic' in object.metadata.?labels.orValue({}))
  failurePolicy: Fail
  matchPolicy: Equivalent
  reinvocationPolicy: IfNeeded # reverts changes of the recorded annotations by other webhooks
  sideEffects: None
  timeoutSeconds: 5
- name: talosstorages.mutate.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /mutate/talosstorages
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosstorages]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  reinvocationPolicy: IfNeeded # reverts changes of the recorded annotations by other webhooks
  sideEffects: None
  timeoutSeconds: 5
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: ichor
webhooks:
- name: machinereclaims.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /validate/machinereclaims
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [machinereclaims]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  sideEffects: None
  timeoutSeconds: 5
- name: talosaccessrequests.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /validate/talosaccessrequests
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosaccessrequests]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  sideEffects: None
  timeoutSeconds: 5
- name: talosclusters.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /validate/talosclusters
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosclusters]
    operations: [CREATE, UPDATE, DELETE]
    scope: Namespaced
  matchConditions:
  - name: not-by-the-end-of-the-namespace
    expression: >-
      request.operation != 'DELETE' || !(request.userInfo.username in
      ['system:serviceaccount:kube-system:namespace-controller', 'system:kube-controller-manager'])
  failurePolicy: Fail
  matchPolicy: Equivalent
  sideEffects: None
  timeoutSeconds: 5
- name: talosconfigpatches.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /validate/talosconfigpatches
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosconfigpatches]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  sideEffects: None
  timeoutSeconds: 5
- name: talosetcdbackups.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /validate/talosetcdbackups
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosetcdbackups]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  sideEffects: None
  timeoutSeconds: 5
- name: talosmachines.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /validate/talosmachines
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosmachines]
    operations: [CREATE, UPDATE, DELETE]
    scope: Namespaced
  matchConditions:
  - name: not-by-the-end-of-the-namespace
    expression: >-
      request.operation != 'DELETE' || !(request.userInfo.username in
      ['system:serviceaccount:kube-system:namespace-controller', 'system:kube-controller-manager'])
  failurePolicy: Fail
  matchPolicy: Equivalent
  sideEffects: None
  timeoutSeconds: 5
- name: talosoperations.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /validate/talosoperations
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosoperations]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  matchConditions:
  - name: not-the-shutdown-for-a-power-cut
    expression: >-
      request.operation != 'CREATE' || request.userInfo.username != 'system:serviceaccount:ichor-system:ichor-controller' ||
      object.spec.kind != 'shutdown' || !object.spec.?shutdown.?within.hasValue() ||
      !('ichor.maesh.dev/automatic' in object.metadata.?labels.orValue({}))
  failurePolicy: Fail
  matchPolicy: Equivalent
  sideEffects: None
  timeoutSeconds: 5
- name: talosstorages.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: /validate/talosstorages
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [talosstorages]
    operations: [CREATE, UPDATE]
    scope: Namespaced
  failurePolicy: Fail
  matchPolicy: Equivalent
  sideEffects: None
  timeoutSeconds: 5
