//! Compares the Kubernetes objects of a cluster with the bootstrap manifests of Talos. Talos
//! creates these objects, but never updates or deletes them.

use crate::MachineExt as _;
use crate::common::text::{LINE_MAX, listed, namespace_flag, shorten};
use crate::common::version::numbers;
use crate::talos::membership::is_running;
use ichor_crds::conditions::{MANIFESTS_DIFFER, cluster as reason};
use ichor_crds::{
    ManifestObject, ManifestState, TalosCluster, TalosClusterStatus, TalosMachine, condition,
};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;
use std::cmp::Reverse;
use std::fmt;
use std::net::IpAddr;

/// Name of the ConfigMap in `kube-system` in which Talos lists what it has created, from v1.13 on.
pub const INVENTORY: &str = "talos-bootstrap-manifests-inventory";
/// Annotation with the name of the inventory that lists an object.
pub const OWNER: &str = "config.k8s.io/owning-inventory";
/// The field manager of Talos.
pub const MANAGER: &str = "talos";
/// The words with which the validation of Kubernetes rejects the change of an immutable field.
const IMMUTABLE_WORDS: [&str; 4] = ["immutable", "may not change", "cannot change", "updates to"];
/// Maximum number of objects in the status of a cluster.
const OBJECTS_MAX: usize = 256;
/// Maximum length of the text that names an object.
const ID_LENGTH_MAX: usize = 640;

/// The labels and annotations with which Helm, Flux and Argo CD mark their objects.
const TOOL_MARKS: [&str; 5] = [
    "meta.helm.sh/release-name",
    "helm.toolkit.fluxcd.io/name",
    "kustomize.toolkit.fluxcd.io/name",
    "argocd.argoproj.io/instance",
    "argocd.argoproj.io/tracking-id",
];
/// The field managers of Helm, Flux and Argo CD.
const TOOL_MANAGERS: [&str; 5] = [
    "helm",
    "helm-controller",
    "kustomize-controller",
    "argocd-controller",
    "argocd-application-controller",
];

/// The ConfigMaps in Talos's manifests that Pods read only when they start, each with the DaemonSet
/// of those Pods. CoreDNS reloads its ConfigMap.
const READ_AT_START: [(&str, &str); 2] = [
    ("kubeconfig-in-cluster", "kube-proxy"),
    ("kube-flannel-cfg", "kube-flannel"),
];

/// Identifies a Kubernetes object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Id {
    /// The API group, which is empty for the core group.
    pub group: String,
    /// The kind, such as `DaemonSet`.
    pub kind: String,
    /// The namespace, which is empty for a cluster-scoped object.
    pub namespace: String,
    /// The name of the object.
    pub name: String,
}

impl Id {
    /// Returns the ID of the object that a manifest describes.
    pub fn of(manifest: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let version = text(&manifest["apiVersion"]);
        Self {
            group: version
                .rsplit_once('/')
                .map_or("", |(group, _)| group)
                .to_owned(),
            kind: text(&manifest["kind"]),
            namespace: text(&manifest["metadata"]["namespace"]),
            name: text(&manifest["metadata"]["name"]),
        }
    }

    /// Parses a key of the inventory, which has the form `namespace_name_group_kind`. Two
    /// underscores in the name stand for a colon, as in
    /// `_system__coredns_rbac.authorization.k8s.io_ClusterRole`.
    pub fn from_key(key: &str) -> Option<Self> {
        let (namespace, rest) = key.split_once('_')?;
        let (rest, kind) = rest.rsplit_once('_')?;
        let (name, group) = rest.rsplit_once('_')?;
        Some(Self {
            group: group.to_owned(),
            kind: kind.to_owned(),
            namespace: namespace.to_owned(),
            name: name.replace("__", ":"),
        })
    }

    /// Whether this object is the one that `manifest` describes. A manifest without a namespace
    /// means `default`. The namespace in the manifest of a cluster-scoped object is ignored.
    pub fn is_described_by(&self, manifest: &Self) -> bool {
        let namespace = if manifest.namespace.is_empty() {
            "default"
        } else {
            manifest.namespace.as_str()
        };
        self.group == manifest.group
            && self.kind == manifest.kind
            && self.name == manifest.name
            && (self.namespace.is_empty() || self.namespace == namespace)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = format!("{}.{}", self.kind, self.group);
        let name = format!("{}/{}", self.namespace, self.name);
        let text = format!(
            "{} {}",
            kind.trim_end_matches('.'),
            name.trim_start_matches('/')
        );
        f.write_str(&shorten(&text, ID_LENGTH_MAX))
    }
}

/// Whether deleting an object may destroy data. `id` is an [`Id`] as text. Kubernetes deletes the
/// PVCs of a Namespace with it, and the custom resources of a CRD.
pub fn may_hold_data(id: &str) -> bool {
    const KINDS: [&str; 4] = [
        "Namespace",
        "CustomResourceDefinition.apiextensions.k8s.io",
        "PersistentVolume",
        "PersistentVolumeClaim",
    ];
    id.split_once(' ')
        .is_some_and(|(kind, _)| KINDS.contains(&kind))
}

/// Chooses the control plane from which the manifests are read. In this order, it prefers a machine
/// that is running, that has no upgrade hold, and that has the newest Talos.
pub fn source_machine<'a>(
    control_planes: impl Iterator<Item = &'a TalosMachine>,
) -> Option<&'a TalosMachine> {
    control_planes.min_by_key(|machine| {
        let talos = machine.talos_version().and_then(numbers);
        (
            !is_running(machine),
            machine.has_upgrade_hold(),
            Reverse(talos),
            &machine.spec.hostname,
            &machine.metadata.name,
        )
    })
}

/// Returns new `managedFields` for an object, in which Talos's field manager owns its fields
/// through server-side apply. Returns `None` if there is nothing to convert.
///
/// talosctl, and Talos before v1.13, write objects with the operation `Update`. Without the
/// conversion, a field that is removed from the manifest would stay in the object.
pub fn managed_fields_for_apply(live: &Value) -> Option<Vec<Value>> {
    let entries = live["metadata"]["managedFields"].as_array()?;
    let is_of_talos = |entry: &Value| {
        let manager = &entry["manager"];
        [MANAGER, "talosctl"].iter().any(|name| *manager == *name) && entry["subresource"].is_null()
    };
    let (of_talos, mut others): (Vec<Value>, Vec<Value>) =
        entries.iter().cloned().partition(is_of_talos);
    let mut applied = of_talos
        .iter()
        .find(|entry| entry["operation"] == "Update")?
        .clone();
    for entry in &of_talos {
        merge_fields(&mut applied["fieldsV1"], &entry["fieldsV1"]);
    }
    applied["manager"] = MANAGER.into();
    applied["operation"] = "Apply".into();
    others.push(applied);
    Some(others)
}

fn merge_fields(fields: &mut Value, more: &Value) {
    let Some(fields) = fields.as_object_mut() else {
        return;
    };
    for (name, more) in more.as_object().into_iter().flatten() {
        merge_fields(fields.entry(name).or_insert_with(|| more.clone()), more);
    }
}

/// Whether another tool manages an object. The label `managed-by` is ignored, because
/// `helm template` also writes it into Talos's inline manifests.
pub fn is_taken_over(live: &Value) -> bool {
    let metadata = &live["metadata"];
    let owner = metadata["annotations"][OWNER].as_str();
    TOOL_MARKS
        .iter()
        .any(|mark| has_label_or_annotation(metadata, mark))
        || owner.is_some_and(|inventory| inventory != INVENTORY)
        || field_managers(metadata).any(|manager| TOOL_MANAGERS.contains(&manager))
}

/// Whether Flux or Argo CD manages an object. By default, Argo CD 2 sets only the label
/// `app.kubernetes.io/instance`. Helm charts set that label, too, so it counts only together with a
/// field manager of Argo CD.
pub(crate) fn is_managed_by_gitops(live: &Value) -> bool {
    let metadata = &live["metadata"];
    // The first mark is Helm's own.
    TOOL_MARKS[1..]
        .iter()
        .any(|mark| has_label_or_annotation(metadata, mark))
        || (has_label_or_annotation(metadata, "app.kubernetes.io/instance")
            && field_managers(metadata).any(|manager| manager.starts_with("argocd-")))
}

fn field_managers(metadata: &Value) -> impl Iterator<Item = &str> {
    let entries = metadata["managedFields"].as_array().into_iter().flatten();
    entries.filter_map(|entry| entry["manager"].as_str())
}

fn has_label_or_annotation(metadata: &Value, mark: &str) -> bool {
    !metadata["annotations"][mark].is_null() || !metadata["labels"][mark].is_null()
}

/// Whether applying a manifest would change the `live` object. `applied` is the result of a dry
/// run.
pub fn differs(live: Value, applied: Value) -> bool {
    comparable_fields(live) != comparable_fields(applied)
}

/// Reduces an object to what [`differs`] compares. Drops the status, the annotation [`OWNER`], and
/// all metadata except labels and annotations.
fn comparable_fields(mut object: Value) -> Option<Value> {
    let fields = object.as_object_mut()?;
    fields.remove("status");
    let mut metadata = fields.remove("metadata")?;
    let mut annotations = metadata["annotations"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    annotations.remove(OWNER);
    let labels = metadata.get_mut("labels").map_or_default(Value::take);
    fields.insert("labels".to_owned(), labels);
    fields.insert("annotations".to_owned(), annotations.into());
    Some(object)
}

/// Lists the objects by state, as in `updated A, B; deleted C`. `headings` has the states to list,
/// each with its heading. Returns `None` if no object has one of these states.
fn list_by_state(objects: &[ManifestObject], headings: &[(ManifestState, &str)]) -> Option<String> {
    let parts = headings.iter().filter_map(|(state, heading)| {
        let names: Vec<_> = objects
            .iter()
            .filter(|object| object.state == *state)
            .map(|object| object.name.clone())
            .collect();
        (!names.is_empty()).then(|| format!("{heading} {}", listed(&names)))
    });
    let text = parts.collect::<Vec<_>>().join("; ");
    (!text.is_empty()).then_some(text)
}

/// A change of an object that the API server has rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The object.
    pub id: Id,
    /// The HTTP status code.
    pub code: u16,
    /// Set if only a new object can have the change.
    pub replacement: Option<Replacement>,
}

/// The effect of deleting an object and creating it from its manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replacement {
    /// The object has no address, or keeps it.
    Plain,
    /// A Service loses the address `old`. Without a `new` one in its manifest, Kubernetes chooses.
    OtherAddress {
        /// The address of the existing Service.
        old: IpAddr,
        /// The address in the manifest.
        new: Option<IpAddr>,
    },
}

/// The TalosCluster that a printed command names.
#[derive(Clone, Copy, Debug)]
pub struct ClusterName<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its namespace.
    pub namespace: Option<&'a str>,
}

impl Replacement {
    /// Returns the replacement of the `live` object, if the API server's `response` to its
    /// `manifest` blames an immutable field. An object that may hold data is never to be replaced.
    pub fn after(response: &Value, live: &Value, manifest: &Value) -> Option<Self> {
        let id = Id::of(live);
        let message = response["message"].as_str()?;
        let is_immutable = response["reason"] == "Invalid"
            && IMMUTABLE_WORDS.iter().any(|words| message.contains(words));
        if !is_immutable || may_hold_data(&id.to_string()) {
            return None;
        }
        let address = |service: &Value| service["spec"]["clusterIP"].as_str()?.parse().ok();
        let new = address(manifest);
        Some(match address(live) {
            Some(old) if id.kind == "Service" && new != Some(old) => {
                Self::OtherAddress { old, new }
            }
            Some(_) | None => Self::Plain,
        })
    }

    /// Says how to replace an object, and what follows from that. The command brings its own kubeconfig,
    /// because the user's may be for the cluster in which Ichor runs, which has the same objects.
    fn advice(self, id: &Id, cluster: ClusterName<'_>) -> String {
        let effect = match self {
            Self::Plain => String::new(),
            Self::OtherAddress { old, new } => {
                let new = new.map_or_else(|| "another one".to_owned(), |new| new.to_string());
                let setting = if id.name == "kube-dns" {
                    ", such as clusterDNS of the kubelet"
                } else {
                    ""
                };
                format!(
                    " Its address then changes from {old} to {new}, so correct the settings that name {old}{setting}, and restart the Pods that use it."
                )
            }
        };
        let resource = format!("{}.{}", id.kind.to_lowercase(), id.group);
        let namespace = if id.namespace.is_empty() {
            String::new()
        } else {
            format!(" -n {}", id.namespace)
        };
        format!(
            "{id} must be deleted, and the resume creates it again.{effect} Run: ichor kubeconfig --cluster {}{} --file - | kubectl --kubeconfig /dev/stdin delete {} {}{namespace}",
            cluster.name,
            namespace_flag(cluster.namespace),
            resource.trim_end_matches('.'),
            id.name
        )
    }
}

/// Describes the rejected changes with their remedies.
fn describe_rejections(rejected: &[Rejection], cluster: ClusterName<'_>) -> String {
    let names: Vec<_> = rejected
        .iter()
        .map(|rejection| format!("{} (HTTP status {})", rejection.id, rejection.code))
        .collect();
    let mut sentences = vec![format!("the API server has rejected {}", listed(&names))];
    let deletions: Vec<_> = rejected
        .iter()
        .filter_map(|rejection| Some(rejection.replacement?.advice(&rejection.id, cluster)))
        .collect();
    if deletions.len() < rejected.len() {
        sentences.push("Correct the manifest".to_owned());
    }
    // A status has room for one command. The resume names the next object.
    sentences.extend(deletions.into_iter().next());
    sentences.join(". ")
}

/// Summarizes what applying the manifests has done, or returns `None` if there is nothing to
/// report. Fails with a message if the API server has `rejected` any object.
pub fn summarize_apply(
    cluster: ClusterName<'_>,
    objects: &[ManifestObject],
    rejected: &[Rejection],
    skipped: &[String],
) -> Result<Option<String>, String> {
    if !rejected.is_empty() {
        return Err(describe_rejections(rejected, cluster));
    }
    let headings = [
        (ManifestState::Outdated, "updated"),
        (ManifestState::Missing, "created"),
        (ManifestState::Obsolete, "deleted"),
        (ManifestState::TakenOver, "left to another tool:"),
    ];
    let skipped = (!skipped.is_empty())
        .then(|| format!("too large for Ichor, so not updated: {}", listed(skipped)));
    Ok(list_by_state(objects, &headings)
        .into_iter()
        .chain(skipped)
        .reduce(|first, second| format!("{first}; {second}")))
}

/// Stores the objects that differ from their manifests in the cluster's status, and sets or removes
/// the condition `ManifestsDiffer`.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    mut objects: Vec<ManifestObject>,
    now: Timestamp,
) {
    objects.sort();
    objects.truncate(OBJECTS_MAX);
    let headings = [
        (ManifestState::Outdated, "Outdated:"),
        (ManifestState::Obsolete, "Obsolete:"),
    ];
    if let Some(list) = list_by_state(&objects, &headings) {
        let text = format!(
            "Talos does not update the objects of its manifests, but a TalosOperation applyManifests does. {list}"
        );
        condition(
            &mut status.conditions,
            MANIFESTS_DIFFER,
            true,
            reason::MANIFESTS_DIFFER,
            &shorten(&text, LINE_MAX),
            cluster.metadata.generation,
            now,
        );
    } else {
        status
            .conditions
            .retain(|condition| condition.type_ != MANIFESTS_DIFFER);
    }
    status.manifests = objects;
}

/// Returns a warning for each DaemonSet that needs a restart after these objects are applied.
pub fn restart_warnings(objects: &[ManifestObject]) -> Vec<String> {
    let mut warnings = Vec::new();
    for (config_map, daemon_set) in READ_AT_START {
        let id = Id {
            group: String::new(),
            kind: "ConfigMap".to_owned(),
            namespace: "kube-system".to_owned(),
            name: config_map.to_owned(),
        };
        let name = id.to_string();
        let is_updated = objects
            .iter()
            .any(|object| object.name == name && object.state == ManifestState::Outdated);
        if is_updated {
            warnings.push(format!(
                "running Pods of {daemon_set} do not read the ConfigMap {config_map} again. If the cluster has such Pods, restart them after this \
                 operation: kubectl rollout restart daemonset/{daemon_set} -n kube-system"
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const PROD: ClusterName<'_> = ClusterName {
        name: "prod",
        namespace: None,
    };

    #[test]
    fn a_key_of_the_inventory_names_its_manifest() {
        let rbac = "rbac.authorization.k8s.io/v1";
        for (key, version, kind, namespace, name, shown) in [
            (
                "kube-system_coredns__ConfigMap",
                "v1",
                "ConfigMap",
                "kube-system",
                "coredns",
                "ConfigMap kube-system/coredns",
            ),
            (
                "default_a_apps_DaemonSet",
                "apps/v1",
                "DaemonSet",
                "",
                "a",
                "DaemonSet.apps default/a",
            ),
            (
                "_system__a_rbac.authorization.k8s.io_ClusterRole",
                rbac,
                "ClusterRole",
                "by-mistake",
                "system:a",
                "ClusterRole.rbac.authorization.k8s.io system:a",
            ),
        ] {
            let id = Id::from_key(key).expect("a key");
            let mut manifest = json!({"apiVersion": version, "kind": kind, "metadata": {"namespace": namespace, "name": name}});
            assert!(id.is_described_by(&Id::of(&manifest)), "{key}");
            assert_eq!(id.to_string(), shown);
            manifest["metadata"]["name"] = "other".into();
            assert!(!id.is_described_by(&Id::of(&manifest)), "{key}");
        }
    }

    #[test]
    fn only_the_marks_of_a_tool_take_an_object_over() {
        for (metadata, want) in [
            (
                json!({"labels": {"app.kubernetes.io/managed-by": "Helm"}, "managedFields": [{"manager": "kubectl-edit"}]}),
                false,
            ),
            (json!({"annotations": {OWNER: INVENTORY}}), false),
            (json!({"annotations": {OWNER: "another"}}), true),
            (
                json!({"annotations": {"meta.helm.sh/release-name": "cilium"}}),
                true,
            ),
            (
                json!({"labels": {"kustomize.toolkit.fluxcd.io/name": "apps"}}),
                true,
            ),
            (
                json!({"managedFields": [{"manager": "talos"}, {"manager": "argocd-controller"}]}),
                true,
            ),
        ] {
            assert_eq!(
                is_taken_over(&json!({"metadata": metadata})),
                want,
                "{metadata}"
            );
        }
    }

    #[test]
    fn the_manifests_come_from_a_control_plane_that_is_upgraded() {
        let machines = [
            ("a", "v1.14.3", Some("held")),
            ("b", "v1.14.2", None),
            ("c", "v1.14.3", None),
        ]
        .map(|(name, talos, hold)| {
            let mut machine = crate::operations::tests::machine(name, name, "controlplane");
            machine.status.get_or_insert_default().talos_version = Some(talos.to_owned());
            machine.spec.upgrade_hold = hold.map(str::to_owned);
            machine
        });
        assert_eq!(source_machine(machines.iter()), machines.last());
    }

    #[test]
    fn only_settings_make_an_object_outdated() {
        let live =
            json!({"metadata": {"resourceVersion": "1"}, "data": {"a": "1"}, "status": {"a": 1}});
        for (applied, want) in [
            (
                json!({"metadata": {"resourceVersion": "2", "annotations": {OWNER: INVENTORY}}, "data": {"a": "1"}}),
                false,
            ),
            (json!({"metadata": {}, "data": {"a": "2"}}), true),
            (
                json!({"metadata": {"labels": {"a": "1"}}, "data": {"a": "1"}}),
                true,
            ),
        ] {
            assert_eq!(differs(live.clone(), applied.clone()), want, "{applied}");
        }
    }

    #[test]
    fn an_updated_config_map_names_the_restart_of_its_readers() {
        use ManifestState::{Missing, Outdated};
        for (name, state, want) in [
            (
                "kubeconfig-in-cluster",
                Outdated,
                Some("daemonset/kube-proxy"),
            ),
            ("kube-flannel-cfg", Outdated, Some("daemonset/kube-flannel")),
            ("kubeconfig-in-cluster", Missing, None),
            ("coredns", Outdated, None),
        ] {
            let name = format!("ConfigMap kube-system/{name}");
            let warnings = restart_warnings(&[ManifestObject { state, name }]);
            assert_eq!(warnings.len(), usize::from(want.is_some()));
            assert!(want.is_none_or(|words| warnings[0].contains(words)));
        }
    }

    #[test]
    #[rustfmt::skip]
    fn only_an_immutable_field_of_an_object_without_data_is_a_reason_to_delete_it() {
        let object = |version: &str, kind: &str, address: Option<&str>| {
            json!({"apiVersion": version, "kind": kind, "metadata": {"name": "kube-dns", "namespace": "kube-system"}, "spec": {"clusterIP": address}})
        };
        let service = |address| object("v1", "Service", address);
        let (job, claim) = (object("batch/v1", "Job", None), object("v1", "PersistentVolumeClaim", None));
        let old = service(Some("10.96.0.53"));
        let immutable = ("Invalid", "field is immutable");
        let correct = "(HTTP status 422). Correct the manifest";
        for (live, manifest, (reason, message), want) in [
            (&old, &service(Some("10.96.0.10")), ("Invalid", "may not change once set"), "from 10.96.0.53 to 10.96.0.10, so correct the settings that name 10.96.0.53, such as clusterDNS"),
            (&old, &service(None), immutable, "from 10.96.0.53 to another one"),
            (&old, &old, immutable, "creates it again. Run: ichor kubeconfig --cluster prod --file - | kubectl --kubeconfig /dev/stdin delete service kube-dns -n kube-system"),
            (&job, &job, immutable, "stdin delete job.batch kube-dns -n kube-system"),
            (&job, &job, ("Invalid", "spec.template: Required value"), correct),
            (&job, &job, ("Forbidden", "a policy keeps Jobs immutable"), correct),
            (&claim, &claim, immutable, correct),
        ] {
            let response = json!({"reason": reason, "message": message});
            let replacement = Replacement::after(&response, live, manifest);
            let rejected = [Rejection { id: Id::of(live), code: 422, replacement }];
            let text = summarize_apply(PROD, &[], &rejected, &[]).expect_err("a failure");
            assert!(text.contains(want), "{want}: {text}");
            assert_eq!(text.contains("delete"), want != correct, "{text}");
        }
    }

    #[test]
    fn only_volumes_and_objects_that_contain_others_may_hold_data() {
        for (version, kind, want) in [
            ("v1", "Namespace", true),
            ("v1", "PersistentVolume", true),
            ("v1", "PersistentVolumeClaim", true),
            ("apiextensions.k8s.io/v1", "CustomResourceDefinition", true),
            ("apps/v1", "DaemonSet", false),
            ("v1", "ConfigMap", false),
        ] {
            let manifest = json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}});
            let id = Id::of(&manifest).to_string();
            assert_eq!(may_hold_data(&id), want, "{id}");
        }
    }
}
