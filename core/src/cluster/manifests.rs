//! Compares the objects of a cluster with the bootstrap manifests of Talos, which creates them but never updates or deletes them.

use crate::common::text::{LINE_MAX, listed, shorten};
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

/// Name of the ConfigMap in `kube-system` in which Talos lists what it has created, from v1.13 on.
pub const INVENTORY: &str = "talos-bootstrap-manifests-inventory";
/// Annotation with the name of the inventory that lists an object.
pub const OWNER: &str = "config.k8s.io/owning-inventory";
/// The field manager of Talos.
pub const MANAGER: &str = "talos";
/// Maximum number of objects in the status of a cluster.
const OBJECTS_MAX: usize = 256;

/// The labels and annotations with which Helm, Flux and Argo CD mark their objects.
const MARKS: [&str; 5] = [
    "meta.helm.sh/release-name",
    "helm.toolkit.fluxcd.io/name",
    "kustomize.toolkit.fluxcd.io/name",
    "argocd.argoproj.io/instance",
    "argocd.argoproj.io/tracking-id",
];
/// Their field managers.
const MANAGERS: [&str; 5] = [
    "helm",
    "helm-controller",
    "kustomize-controller",
    "argocd-controller",
    "argocd-application-controller",
];

/// Identifies an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Id {
    /// Its API group; empty for the core group.
    pub group: String,
    /// Its kind.
    pub kind: String,
    /// Its namespace; empty if the kind has none.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

impl Id {
    /// Returns the identity in a manifest.
    pub fn of(manifest: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let version = text(&manifest["apiVersion"]);
        Self {
            group: version.rsplit_once('/').map_or("", |it| it.0).to_owned(),
            kind: text(&manifest["kind"]),
            namespace: text(&manifest["metadata"]["namespace"]),
            name: text(&manifest["metadata"]["name"]),
        }
    }

    /// Parses a key of the inventory, such as `_system__coredns_rbac.authorization.k8s.io_ClusterRole`.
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

    /// Whether this is the object of a manifest, whose namespace may be missing, or set although its kind has none.
    pub fn is_of(&self, manifest: &Self) -> bool {
        let namespace = Some(manifest.namespace.as_str()).filter(|it| !it.is_empty());
        (&self.group, &self.kind, &self.name) == (&manifest.group, &manifest.kind, &manifest.name)
            && (self.namespace.is_empty() || self.namespace == namespace.unwrap_or("default"))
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
        f.write_str(&shorten(&text, 640))
    }
}

/// Returns the control plane whose manifests count: one that runs, that no upgrade has skipped, and that has the newest Talos.
pub fn source<'a>(
    control_planes: impl Iterator<Item = &'a TalosMachine>,
) -> Option<&'a TalosMachine> {
    control_planes.min_by_key(|it| {
        let is_held = it
            .spec
            .upgrade_hold
            .as_ref()
            .is_some_and(|why| !why.is_empty());
        let talos = it
            .status
            .as_ref()
            .and_then(|it| numbers(it.talos_version.as_ref()?));
        (
            !is_running(it),
            is_held,
            Reverse(talos),
            &it.spec.hostname,
            &it.metadata.name,
        )
    })
}

/// Returns the managed fields of an object with those that Talos before v1.13 and talosctl have written as applied ones; `None` if there are none.
/// Otherwise, a field that leaves the manifest would stay in the object.
pub fn as_applied(live: &Value) -> Option<Vec<Value>> {
    let all = live["metadata"]["managedFields"]
        .as_array()?
        .iter()
        .cloned();
    let (own, mut others): (Vec<_>, Vec<_>) = all.partition(|it| {
        [MANAGER, "talosctl"]
            .iter()
            .any(|name| it["manager"] == *name)
            && it["subresource"].is_null()
    });
    let mut applied = own.iter().find(|it| it["operation"] == "Update")?.clone();
    for entry in &own {
        merge(&mut applied["fieldsV1"], &entry["fieldsV1"]);
    }
    (applied["manager"], applied["operation"]) = (MANAGER.into(), "Apply".into());
    others.push(applied);
    Some(others)
}

fn merge(fields: &mut Value, more: &Value) {
    let Some(fields) = fields.as_object_mut() else {
        return;
    };
    for (name, more) in more.as_object().into_iter().flatten() {
        merge(fields.entry(name).or_insert_with(|| more.clone()), more);
    }
}

/// Whether another tool manages an object. The label `managed-by` proves nothing, because `helm template` writes it into inline manifests.
pub fn is_taken_over(live: &Value) -> bool {
    let metadata = &live["metadata"];
    let mut managers = metadata["managedFields"].as_array().into_iter().flatten();
    MARKS.iter().any(|mark| is_marked(metadata, mark))
        || metadata["annotations"][OWNER]
            .as_str()
            .is_some_and(|it| it != INVENTORY)
        || managers.any(|it| MANAGERS.iter().any(|name| it["manager"] == *name))
}

/// Whether Flux or Argo CD has marked an object. By default, Argo CD 2 only sets a label that charts use as well, so its field manager counts too.
pub(crate) fn is_of_git(live: &Value) -> bool {
    let metadata = &live["metadata"];
    let mut managers = metadata["managedFields"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|it| it["manager"].as_str());
    MARKS[1..].iter().any(|mark| is_marked(metadata, mark))
        || (is_marked(metadata, "app.kubernetes.io/instance")
            && managers.any(|it| it.starts_with("argocd-")))
}

fn is_marked(metadata: &Value, mark: &str) -> bool {
    !(metadata["annotations"][mark].is_null() && metadata["labels"][mark].is_null())
}

/// Whether the result of a dry run has other settings than the object.
pub fn differs(live: Value, applied: Value) -> bool {
    settings(live) != settings(applied)
}

fn settings(mut object: Value) -> Option<Value> {
    let fields = object.as_object_mut()?;
    fields.remove("status");
    let mut metadata = fields.remove("metadata")?;
    let mut annotations = metadata["annotations"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    annotations.remove(OWNER);
    fields.insert(
        "labels".to_owned(),
        metadata
            .get_mut("labels")
            .map(Value::take)
            .unwrap_or_default(),
    );
    fields.insert("annotations".to_owned(), annotations.into());
    Some(object)
}

/// Lists the objects of some states, as in `outdated: A, B; obsolete: C`; `None` if there are none.
fn summary(objects: &[ManifestObject], words: &[(ManifestState, &str)]) -> Option<String> {
    let parts = words.iter().filter_map(|(state, word)| {
        let names: Vec<_> = objects
            .iter()
            .filter(|it| it.state == *state)
            .map(|it| it.name.clone())
            .collect();
        (!names.is_empty()).then(|| format!("{word} {}", listed(&names)))
    });
    Some(parts.collect::<Vec<_>>().join("; ")).filter(|it| !it.is_empty())
}

/// Says what applying the manifests has done with these objects. The error names those that were `rejected`.
pub fn result(
    objects: &[ManifestObject],
    rejected: &[String],
    skipped: &[String],
) -> Result<Option<String>, String> {
    if !rejected.is_empty() {
        return Err(format!(
            "the API server has rejected {}. Correct the manifest, or delete an object whose fields cannot change, such as a Job",
            listed(rejected)
        ));
    }
    let words = [
        (ManifestState::Outdated, "updated"),
        (ManifestState::Missing, "created"),
        (ManifestState::Obsolete, "deleted"),
        (ManifestState::TakenOver, "left to another tool:"),
    ];
    let skipped = (!skipped.is_empty())
        .then(|| format!("too large for Ichor, so not updated: {}", listed(skipped)));
    Ok(summary(objects, &words)
        .into_iter()
        .chain(skipped)
        .reduce(|one, other| format!("{one}; {other}")))
}

/// Adds the objects that differ to the status of their cluster.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    mut objects: Vec<ManifestObject>,
    now: Timestamp,
) {
    objects.sort();
    objects.truncate(OBJECTS_MAX);
    let words = [
        (ManifestState::Outdated, "Outdated:"),
        (ManifestState::Obsolete, "Obsolete:"),
    ];
    if let Some(list) = summary(&objects, &words) {
        let text = format!(
            "Talos does not update the objects of its manifests, but a TalosOperation applyManifests does. {list}"
        );
        let (text, generation) = (shorten(&text, LINE_MAX), cluster.metadata.generation);
        condition(
            &mut status.conditions,
            MANIFESTS_DIFFER,
            true,
            reason::MANIFESTS_DIFFER,
            &text,
            generation,
            now,
        );
    } else {
        status.conditions.retain(|it| it.type_ != MANIFESTS_DIFFER);
    }
    status.manifests = objects;
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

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
            assert!(id.is_of(&Id::of(&manifest)), "{key}");
            assert_eq!(id.to_string(), shown);
            manifest["metadata"]["name"] = "other".into();
            assert!(!id.is_of(&Id::of(&manifest)), "{key}");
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
        assert_eq!(source(machines.iter()), machines.last());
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
}
