//! Keeps an applied file from repeating a wipe or a restore, and Flux and Argo CD also from
//! repeating a shutdown [git-repeats-nothing].
//!
//! Each apply creates a deleted object again for as long as its file exists. So the controller
//! records these requests in a Lease. When a file creates a recorded request again, admission marks
//! it as a copy, which starts nothing.

pub mod annotations;

use super::tools::Tool;
use crate::common::applied::{is_applied, is_created_by_command, is_exported};
use crate::common::time::elapsed;
use ichor_crds::{OperationKind, TalosCluster, TalosOperation, TalosOperationSpec};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

/// Name of the Lease that records the requests. It is only storage, and never has a holder.
pub const LEASE: &str = "ichor-requests";
/// The annotation of [`LEASE`] that lists the requests. Each line is `CREATED KIND CLUSTER NAME`,
/// with the oldest first.
const REQUESTS: &str = "ichor.maesh.dev/requests";
/// Maximum size of [`REQUESTS`], which is enough for about 2,000 requests. The API server allows
/// 256 kibibytes for all annotations, and a restore with `kubectl apply` stores this one twice.
const REQUESTS_BYTES_MAX: usize = 120 << 10;
/// Time in which the other files of a folder are expected to follow its TalosCluster.
const FIRST_APPLY: Duration = Duration::from_hours(1);

/// Why an operation from a file is a copy, for messages.
pub const WHY_COPY: &str =
    "it may have run before (a known name, or a new or restored TalosCluster)";

/// What a request does if it runs a second time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// It wipes a machine, or replaces the data of etcd. No applied file repeats it.
    Wipe,
    /// It switches machines off. Flux and Argo CD do not repeat it, but a script with kubectl may.
    Outage,
}

impl Harm {
    /// Returns the harm of a kind, or `None` if it is safe to repeat. The policy
    /// `ichor-repeat-warning` lists the same kinds.
    pub fn of(kind: OperationKind) -> Option<Self> {
        match kind {
            OperationKind::Reset
            | OperationKind::Remove
            | OperationKind::ReplaceControlPlane
            | OperationKind::EtcdRestore => Some(Self::Wipe),
            OperationKind::PowerOff | OperationKind::Shutdown => Some(Self::Outage),
            OperationKind::TalosUpgrade
            | OperationKind::KubernetesUpgrade
            | OperationKind::CiliumUpgrade
            | OperationKind::Reboot
            | OperationKind::ApplyManifests
            | OperationKind::EtcdDefragment
            | OperationKind::CaRotation => None,
        }
    }
}

/// Whether a file could create this operation again, and must not repeat it.
///
/// That includes a wipe from `kubectl create`, because somebody may apply its file later. It does
/// not include a wipe from Ichor's commands, whose names are generated.
pub fn needs_record(operation: &TalosOperation) -> bool {
    let is_from_git = Tool::of(&operation.metadata).is_some();
    match Harm::of(operation.spec.kind) {
        Some(Harm::Wipe) => {
            is_from_git || is_applied(operation) || operation.metadata.generate_name.is_none()
        }
        Some(Harm::Outage) => is_from_git,
        None => false,
    }
}

/// Whether the record may lack the earlier requests of a cluster, because the cluster has just been
/// created from an applied file or a backup. A new installation of Ichor begins like that.
///
/// `now` is the time of the API server. Without it, the age of the cluster is unknown.
pub fn may_lack_record(cluster: &TalosCluster, now: Option<Timestamp>) -> bool {
    let is_from_file = is_applied(cluster) || Tool::of(&cluster.metadata).is_some();
    let may_have_history =
        is_exported(cluster) || (is_from_file && !is_created_by_command(cluster));
    let created = cluster.creation_timestamp();
    may_have_history && created.is_none_or(|created| is_before_first_apply(created.0, now))
}

/// Whether the record may lack requests because etcd of Ichor's own cluster has just been restored,
/// which turns the record back in time. `mark` is the Lease
/// [`MARK_LEASE`](crate::backup::restored::MARK_LEASE).
pub fn is_record_restored(mark: &Lease, now: Option<Timestamp>) -> bool {
    let restored = mark
        .spec
        .as_ref()
        .and_then(|spec| spec.acquire_time.as_ref());
    restored.is_some_and(|restored| is_before_first_apply(restored.0, now))
}

/// Whether old files may still be applied for the first time since the record was lost.
fn is_before_first_apply(lost: Timestamp, now: Option<Timestamp>) -> bool {
    now.is_none_or(|now| elapsed(lost, now) < FIRST_APPLY)
}

/// Returns how to get rid of a copy that the next apply would create again. Returns `None` for a
/// copy from a backup or an export.
pub(crate) fn file_remedy(copy: &TalosOperation) -> Option<&'static str> {
    if Tool::of(&copy.metadata).is_some() {
        return Some("Remove its file from Git");
    }
    let is_wipe = Harm::of(copy.spec.kind) == Some(Harm::Wipe);
    (is_wipe && is_applied(copy) && !is_exported(copy)).then_some("Remove its file")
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
    let mut bytes = 0;
    let newest_excess = lines.iter().rposition(|line| {
        bytes += line.len() + 1;
        bytes > REQUESTS_BYTES_MAX
    });
    let new = lines[newest_excess.map_or(0, |index| index + 1)..].join("\n");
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
    use serde_json::Value;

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
    fn named_wipes_and_shutdowns_from_git_are_recorded() {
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
            ("kubectl", "reset", true),
            ("kubectl-client-side-apply", "etcdRestore", true),
            ("helm", "remove", true),
            ("kubectl-create", "reset", true),
            ("kubectl", "shutdown", false),
            ("kubectl", "powerOff", false),
            ("ichor-controller", "shutdown", false),
        ] {
            let operation = request(manager, kind, "a", 0);
            let mut lease = Lease::default();
            assert_eq!(record(&mut lease, [&operation]), want, "{manager} {kind}");
            assert_eq!(is_recorded(&lease, "a", &operation.spec), want);
            assert!(!record(&mut lease, [&operation]), "a second write");
            assert_eq!(
                warning.contains(&format!("'{kind}'")),
                Harm::of(operation.spec.kind).is_some()
            );
        }
        let mut generated = request("ichor-cli", "reset", "reset-x7k2p9wd", 0);
        generated.metadata.generate_name = Some("reset-".to_owned());
        assert!(!needs_record(&generated));
    }

    #[test]
    fn a_full_record_keeps_the_newest_requests() {
        let reset = |number| {
            request(
                "kubectl",
                "reset",
                &format!("reset-worker-{number}"),
                number,
            )
        };
        let stored: Vec<_> = (0..3_000).map(reset).collect();
        let deleted = reset(4_000);
        let mut lease = Lease::default();
        assert!(record(&mut lease, [&deleted]));
        assert!(record(&mut lease, &stored));
        assert!(!record(&mut lease, &stored), "a restart");
        assert!(requests_annotation(&lease).len() <= REQUESTS_BYTES_MAX);
        for (number, want) in [(0, false), (1_000, true), (4_000, true)] {
            let name = format!("reset-worker-{number}");
            assert_eq!(is_recorded(&lease, &name, &deleted.spec), want, "{name}");
        }
    }

    #[test]
    fn the_record_is_not_trusted_for_an_hour_after_a_restore() {
        let restored = json!({"acquireTime": "1970-01-01T00:00:00.000000Z"});
        // A holder alone also shows a snapshot that has just begun.
        let held = json!({"holderIdentity": "restore"});
        for (spec, age, want) in [
            (&restored, 3_599, true),
            (&restored, 3_600, false),
            (&held, 0, false),
        ] {
            let mark = serde_json::from_value(json!({"spec": spec})).expect("a Lease");
            let now = Timestamp::from_second(age).ok();
            assert_eq!(is_record_restored(&mark, now), want, "{spec} {age}");
        }
    }

    #[test]
    fn the_record_is_not_trusted_for_an_hour_after_a_file_has_created_the_cluster() {
        let creates = |manager: &str| json!({"manager": manager, "operation": "Update", "fieldsV1": {"f:spec": {".": {}}}});
        let edits = |manager: &str| json!({"manager": manager, "operation": "Update", "fieldsV1": {"f:spec": {"f:paused": {}}}});
        let applies = |manager: &str| json!({"manager": manager, "operation": "Apply"});
        let mut restores = creates("kubectl-create");
        restores["fieldsV1"]["f:metadata"] =
            json!({"f:annotations": {"f:ichor.maesh.dev/requested-by": {}}});
        // Columns: the managed fields, the age of the cluster in seconds, and the result.
        let rows: [(Vec<Value>, Option<i64>, bool); 12] = [
            (vec![applies("kustomize-controller")], Some(3_599), true),
            (vec![applies("kustomize-controller")], Some(3_600), false),
            (vec![applies("kubectl")], None, true),
            (vec![applies("ichor-pipeline")], Some(0), true),
            (vec![creates("kubectl-client-side-apply")], Some(0), true),
            (vec![creates("helm"), edits("ichor-cli")], Some(0), true),
            (vec![restores], Some(0), true),
            (vec![creates("kubectl-create")], Some(0), false),
            (
                vec![creates("kubectl-create"), applies("kubectl")],
                Some(0),
                false,
            ),
            (vec![creates("ichor-cli"), edits("k9s")], Some(0), false),
            (vec![creates("ichor-cli")], None, false),
            (Vec::new(), Some(0), false),
        ];
        for (managers, age, want) in rows {
            let cluster = json!({
                "metadata": {"creationTimestamp": "1970-01-01T00:00:00Z", "managedFields": managers},
                "spec": {
                    "endpoint": "https://prod.example:6443", "talosVersion": "v1.13.5", "kubernetesVersion": "v1.35.4",
                    "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "self",
                },
            });
            let cluster = serde_json::from_value(cluster).expect("a cluster");
            let now = age.map(|age| Timestamp::from_second(age).expect("a time"));
            assert_eq!(may_lack_record(&cluster, now), want, "{managers:?} {age:?}");
        }
    }
}
