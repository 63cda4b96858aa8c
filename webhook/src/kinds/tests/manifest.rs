//! Generates the webhook configurations from the list of kinds.

use super::super::KINDS;
use crate::routes::Webhooks;

const FILE: &str = "../manifests/base/admission/webhooks.yaml";

const HEAD: &str = "# Ichor's admission webhooks: one mutating and one validating webhook per resource. They apply only to Ichor's own group. If the
# webhook is not running, requests for Ichor's objects are denied (failurePolicy: Fail), but Pods, Nodes, Leases and Secrets
# are not affected. The controller writes the caBundle. This file is generated from the kinds of the webhook:
# ICHOR_GENERATE=1 cargo test -p ichor-webhook the_webhook_configurations
#
# A namespace can be deleted with its objects even if the webhook was removed first. The policy ichor-deletions checks other
# deletions by the accounts in matchConditions.
#
# The controller's shutdown for a power cut skips both webhooks, because a battery does not wait for their repair. The rules of the
# CRD and the policies still apply to it.
";

const EXCEPT_END_OF_NAMESPACE: &str = "  matchConditions:
  - name: not-by-the-end-of-the-namespace
    expression: >-
      request.operation != 'DELETE' || !(request.userInfo.username in
      ['system:serviceaccount:kube-system:namespace-controller', 'system:kube-controller-manager'])
";

/// [shutdown-fits-a-battery]
const EXCEPT_POWER_CUT: &str = "  matchConditions:
  - name: not-the-shutdown-for-a-power-cut
    expression: >-
      request.operation != 'CREATE' || request.userInfo.username != 'system:serviceaccount:ichor-system:ichor-controller' ||
      object.spec.kind != 'shutdown' || !object.spec.?shutdown.?within.hasValue() ||
      !('ichor.maesh.dev/automatic' in object.metadata.?labels.orValue({}))
";

const REINVOCATION: &str = "  reinvocationPolicy: IfNeeded # reverts changes of the recorded annotations by other webhooks\n";

fn configuration(kind: &str, webhook: fn(&Webhooks) -> String) -> String {
    let mut webhooks: Vec<String> = KINDS.iter().map(webhook).collect();
    webhooks.sort();
    let webhooks = webhooks.concat();
    format!(
        "apiVersion: admissionregistration.k8s.io/v1\nkind: {kind}\nmetadata:\n  name: ichor\nwebhooks:\n{webhooks}"
    )
}

fn mutating(kind: &Webhooks) -> String {
    let (resource, path) = (kind.paths.resource, kind.paths.mutate);
    let name = format!("{resource}.mutate");
    let operations = "CREATE, UPDATE";
    let conditions = conditions_of_writes(resource);
    webhook([&name, path, resource, operations, conditions, REINVOCATION])
}

fn conditions_of_writes(resource: &str) -> &'static str {
    if resource == "talosoperations" {
        EXCEPT_POWER_CUT
    } else {
        ""
    }
}

fn validating(kind: &Webhooks) -> String {
    let (resource, path) = (kind.paths.resource, kind.paths.validate);
    let (operations, conditions) = if kind.deletions {
        ("CREATE, UPDATE, DELETE", EXCEPT_END_OF_NAMESPACE)
    } else {
        ("CREATE, UPDATE", conditions_of_writes(resource))
    };
    webhook([resource, path, resource, operations, conditions, ""])
}

/// A webhook for one resource: 5 s timeout, failurePolicy Fail, any version, no side effects, Ichor's own group without
/// subresources [block-only-ichor-objects].
fn webhook([name, path, resource, operations, conditions, reinvocation]: [&str; 6]) -> String {
    format!(
        "- name: {name}.ichor.maesh.dev
  admissionReviewVersions: [v1]
  clientConfig:
    service:
      namespace: ichor-system
      name: ichor-webhook
      path: {path}
      port: 443
  rules:
  - apiGroups: [ichor.maesh.dev]
    apiVersions: [v1alpha1]
    resources: [{resource}]
    operations: [{operations}]
    scope: Namespaced
{conditions}  failurePolicy: Fail
  matchPolicy: Equivalent
{reinvocation}  sideEffects: None
  timeoutSeconds: 5
"
    )
}

#[test]
fn every_kind_has_its_webhooks() {
    let mut kinds: Vec<_> = KINDS.iter().map(|kind| kind.name).collect();
    let crds = ichor_crds::all_crds().into_iter();
    let mut crds: Vec<_> = crds.map(|(_, crd)| crd.spec.names.kind).collect();
    kinds.sort_unstable();
    crds.sort_unstable();
    assert_eq!(kinds, crds);
}

/// `ICHOR_GENERATE=1` writes the file.
#[test]
fn the_webhook_configurations_are_current() {
    let mutating = configuration("MutatingWebhookConfiguration", mutating);
    let validating = configuration("ValidatingWebhookConfiguration", validating);
    let want = format!("{HEAD}{mutating}---\n{validating}");
    if std::env::var_os("ICHOR_GENERATE").is_some() {
        std::fs::write(FILE, &want).expect("written");
    }
    let stored = std::fs::read_to_string(FILE).expect("the manifest");
    let same = stored == want;
    assert!(
        same,
        "{FILE} is stale: ICHOR_GENERATE=1 cargo test -p ichor-webhook the_webhook_configurations"
    );
}
