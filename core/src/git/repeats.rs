//! Keeps Flux and Argo CD from repeating a wipe or a shutdown [git-repeats-nothing].
//!
//! These tools create a deleted object again for as long as its file is in Git. So the controller
//! records their requests in a Lease. When a recorded request is created again, admission marks it
//! as a copy, which starts nothing.

use super::tools::Tool;
use ichor_crds::{OperationKind, TalosOperation, TalosOperationSpec};
use k8s_openapi::api::coordination::v1::Lease;
use kube::ResourceExt as _;
use serde_json::json;
use std::collections::BTreeMap;

/// Name of the Lease that records the requests. It is only storage, and never has a holder.
pub const LEASE: &str = "ichor-requests";
/// The annotation of [`LEASE`] that lists the requests. Each line is `CREATED KIND CLUSTER NAME`,
/// with the oldest first.
const REQUESTS: &str = "ichor.maesh.dev/requests";
/// Maximum number of requests in the Lease.
const REQUESTS_MAX: usize = 100;

/// Whether a request of this kind wipes or stops machines again if it runs a second time. The
/// policy `ichor-repeat-warning` lists the same kinds.
pub fn is_harmful(kind: OperationKind) -> bool {
    match kind {
        OperationKind::Reset
        | OperationKind::Remove
        | OperationKind::ReplaceControlPlane
        | OperationKind::EtcdRestore
        | OperationKind::PowerOff
        | OperationKind::Shutdown => true,
        OperationKind::TalosUpgrade
        | OperationKind::KubernetesUpgrade
        | OperationKind::CiliumUpgrade
        | OperationKind::Reboot
        | OperationKind::ApplyManifests
        | OperationKind::EtcdDefragment
        | OperationKind::CaRotation => false,
    }
}

/// Whether an operation comes from Flux or Argo CD, and would do harm if it ran again.
pub fn needs_record(operation: &TalosOperation) -> bool {
    is_harmful(operation.spec.kind) && Tool::of(&operation.metadata).is_some()
}

/// Whether the Lease has a request with this name, and with the kind and cluster of this spec.
pub fn is_recorded(lease: &Lease, name: &str, spec: &TalosOperationSpec) -> bool {
    let wanted = request_key(name, spec);
    entries(lease).any(|(_, request)| request == wanted)
}

/// Adds the operations that need a record to the Lease. Returns whether the Lease has changed.
pub fn record<'a>(
    lease: &mut Lease,
    operations: impl IntoIterator<Item = &'a TalosOperation>,
) -> bool {
    let mut created_at: BTreeMap<String, String> = entries(lease)
        .map(|(created, request)| (request.to_owned(), created.to_owned()))
        .collect();
    for operation in operations {
        if needs_record(operation) {
            let created = operation.creation_timestamp().map(|time| time.0);
            let request = request_key(&operation.name_any(), &operation.spec);
            created_at.insert(request, created.unwrap_or_default().to_string());
        }
    }
    // Keep the most recently created requests, not the most recently seen. At each start, the
    // controller sees all existing operations again, and these would push the deleted operations
    // out of the Lease.
    let mut lines: Vec<String> = created_at
        .iter()
        .map(|(request, created)| format!("{created} {request}"))
        .collect();
    lines.sort();
    let new = lines[lines.len().saturating_sub(REQUESTS_MAX)..].join("\n");
    if new == requests_annotation(lease) {
        return false;
    }
    lease.metadata.name = Some(LEASE.to_owned());
    lease.annotations_mut().insert(REQUESTS.to_owned(), new);
    true
}

/// Returns `KIND CLUSTER NAME`, which identifies a request in the Lease.
fn request_key(name: &str, spec: &TalosOperationSpec) -> String {
    let serialized = json!(spec.kind);
    let kind = serialized.as_str().unwrap_or_default();
    format!("{kind} {} {name}", spec.cluster_ref.name)
}

/// Returns the time of creation and the [`request_key`] of each request.
fn entries(lease: &Lease) -> impl Iterator<Item = (&str, &str)> {
    requests_annotation(lease)
        .lines()
        .filter_map(|line| line.split_once(' '))
}

fn requests_annotation(lease: &Lease) -> &str {
    lease.annotations().get(REQUESTS).map_or("", String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::jiff::Timestamp;

    const POLICY: &str = include_str!("../../../manifests/base/admission/delete-policy.yaml");

    fn request(manager: &str, kind: &str, name: &str, second: i64) -> TalosOperation {
        let created = Timestamp::from_second(second).expect("a time").to_string();
        let operation = json!({
            "metadata": {"name": name, "creationTimestamp": created, "managedFields": [{"manager": manager}]},
            "spec": {"clusterRef": {"name": "prod"}, "kind": kind},
        });
        serde_json::from_value(operation).expect("an operation")
    }

    #[test]
    fn only_wipes_and_shutdowns_from_git_are_recorded() {
        let (_, warning) = POLICY
            .split_once("name: ichor-repeat-warning")
            .expect("the policy");
        // Columns: the field manager, the kind of operation, and whether the request is recorded.
        for (manager, kind, want) in [
            ("kustomize-controller", "reset", true),
            ("kustomize-controller", "remove", true),
            ("helm-controller", "replaceControlPlane", true),
            ("argocd-controller", "etcdRestore", true),
            ("argocd-controller", "powerOff", true),
            ("argocd-controller", "shutdown", true),
            ("kustomize-controller", "reboot", false),
            ("kustomize-controller", "caRotation", false),
            ("kubectl", "reset", false),
            ("ichor-controller", "shutdown", false),
        ] {
            let operation = request(manager, kind, "a", 0);
            let mut lease = Lease::default();
            assert_eq!(record(&mut lease, [&operation]), want, "{manager} {kind}");
            assert_eq!(is_recorded(&lease, "a", &operation.spec), want);
            assert!(!record(&mut lease, [&operation]), "a second write");
            assert_eq!(
                warning.contains(&format!("'{kind}'")),
                is_harmful(operation.spec.kind)
            );
        }
    }

    #[test]
    fn the_record_keeps_the_last_hundred_requests() {
        let reset = |number| request("argocd-controller", "reset", &format!("r{number}"), number);
        let stored: Vec<_> = (0..120).map(reset).collect();
        let deleted = reset(200);
        let mut lease = Lease::default();
        assert!(record(&mut lease, [&deleted]));
        assert!(record(&mut lease, &stored));
        assert!(!record(&mut lease, &stored), "a restart");
        for (name, want) in [("r20", false), ("r21", true), ("r200", true)] {
            assert_eq!(is_recorded(&lease, name, &deleted.spec), want, "{name}");
        }
    }
}
