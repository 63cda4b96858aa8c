//! Builds the patches that a migration to contract v1.14 adds.
//!
//! Most of them switch off features that the new contract would switch on, or keep a part of the
//! configuration in the old format. Those patches are applied before all others.

use super::rewrite::{TargetedText, deletions};
use super::table::{API_SERVER, AUTHENTICATION, CONTRACT, Part};
use ichor_crds::{
    LocalReference, MachineRole, MachineTarget, TalosConfigPatch, TalosConfigPatchSpec,
};
use ichor_machineconfig::Config;
use kube::ResourceExt as _;
use serde_json::{Map, Value, json};

/// The substring that marks the name of a patch that keeps the old behaviour, as in
/// `00-prod-keep-v1.13`.
pub(super) const KEEP_NAME_PART: &str = "-keep-v";
/// Maximum number of machines that the target of a patch may list.
pub(super) const TARGET_MAX: usize = 256;

/// The features that contract v1.14 switches on in every machine. Each row has the document that
/// enables a feature, and a description of the feature for the user.
const NEW_FEATURES: [(&str, &str); 3] = [
    (
        "SecurityProfileConfig",
        "workloadIsolation: containers run in namespaces of their own",
    ),
    ("FilesystemTrimConfig", "a weekly trim of the file systems"),
    (
        "VolumeConfig EPHEMERAL",
        "secure mount options for EPHEMERAL",
    ),
];
/// Describes the feature that contract v1.14 switches on in the API server.
const PROBES: &str =
    "probes of the API server, with anonymous access to /livez, /readyz and /healthz";

/// The patch texts that switch off what contract v1.14 switches on.
pub(super) struct OldBehaviour {
    pub for_all: String,
    /// `None` if the API server stays in the old format.
    pub for_control_planes: Option<String>,
}

fn has_old_api_server(keep: &[&Part]) -> bool {
    keep.iter().any(|part| part.documents.contains(&API_SERVER))
}

/// Describes the features that contract v1.14 switches on, given the parts that stay in the old
/// format.
pub(super) fn new_features(keep: &[&Part]) -> Vec<&'static str> {
    let probes = (!has_old_api_server(keep)).then_some(PROBES);
    NEW_FEATURES
        .iter()
        .map(|(_, description)| *description)
        .chain(probes)
        .collect()
}

/// Returns the patch texts that switch the new features of contract v1.14 off again.
pub(super) fn old_behaviour(keep: &[&Part]) -> OldBehaviour {
    let all = NEW_FEATURES
        .map(|(document, what)| format!("# Switches off {what}.\n{}", deletions(&[document])));
    let probes = [
        format!("# Switches off {PROBES}. Remove these three documents together."),
        format!("apiVersion: v1alpha1\nkind: {API_SERVER}\nstartupProbes: false\n---"),
        deletions(&[AUTHENTICATION]) + "---",
        format!("apiVersion: v1alpha1\nkind: {AUTHENTICATION}"),
        "configuration:\n  anonymous:\n    enabled: false\n  jwt: []\n".to_owned(),
    ];
    OldBehaviour {
        for_all: all.join("---\n"),
        for_control_planes: (!has_old_api_server(keep)).then(|| probes.join("\n")),
    }
}

/// Returns the old-format fields of a part. `config` must be rendered without patches.
pub(super) fn old_fields_of(part: &Part, config: &Config) -> Map<String, Value> {
    let pointer = format!("/{}", part.field.replace('.', "/"));
    let main = config.documents().first();
    let fields = main.and_then(|document| document.value().pointer(&pointer)?.as_object());
    fields.cloned().unwrap_or_default()
}

/// Returns a patch text that deletes the documents of a part, and sets `fields` in the old format
/// instead.
pub(super) fn old_format_patch(part: &Part, fields: &Map<String, Value>) -> String {
    let keys = part.field.rsplit('.');
    let main = keys.fold(json!(fields), |value, key| json!({ key: value }));
    // Serializing plain values into memory cannot fail.
    let main = serde_saphyr::to_string(&main).unwrap_or_default();
    format!(
        "# Keeps {} in the old format, with the values that its documents would have.\n{main}---\n{}",
        part.field,
        deletions(part.documents)
    )
}

/// Builds a TalosConfigPatch with the lowest priority. Its name starts with `00`, so that Flux,
/// which applies the objects of a kind in the order of their names, applies it first.
pub(super) fn new_patch(
    cluster: &str,
    name: &str,
    text: String,
    role: Option<MachineRole>,
    machines: Vec<String>,
) -> TalosConfigPatch {
    let target = MachineTarget {
        role,
        machines,
        selector: None,
    };
    let spec = TalosConfigPatchSpec {
        cluster_ref: LocalReference::new(cluster),
        target: Some(target).filter(|target| *target != MachineTarget::default()),
        priority: -1000,
        contract: Some(CONTRACT.to_owned()),
        patch: text,
        secret_ref: None,
    };
    let parts: Vec<_> = ["00", cluster, name]
        .into_iter()
        .filter(|part| !part.is_empty())
        .collect();
    TalosConfigPatch::new(&parts.join("-"), spec)
}

/// Builds the TalosConfigPatches for the texts that only some machines of `original` need. Their
/// priority and names make them apply after `original`.
pub(super) fn targeted_patches(
    original: &TalosConfigPatch,
    texts: &[TargetedText],
) -> Vec<TalosConfigPatch> {
    let lists = texts.iter().flat_map(|TargetedText { machines, text }| {
        machines.chunks(TARGET_MAX).map(move |list| (list, text))
    });
    let objects = (1..).zip(lists).map(|(number, (machines, text))| {
        let cluster = &original.spec.cluster_ref.name;
        let mut patch = new_patch(cluster, "", text.clone(), None, machines.to_vec());
        patch.metadata.name = Some(format!("{}-{CONTRACT}-{number}", original.name_any()));
        patch.spec.priority = original.spec.priority;
        patch
    });
    objects.collect()
}
