//! Builds the patches that a migration adds.
//!
//! Most of them switch off features that the new contract would switch on, or keep a part of the
//! configuration in the old format. Those patches are applied before all others.

use super::rewrite::{TargetedText, deletions};
use super::table::{API_SERVER, AUTHENTICATION, Part};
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
/// The default documents of the API server, apart from its own.
const API_SERVER_DEFAULTS: &[&str] = &[
    AUTHENTICATION,
    "KubeAuthorizerConfig node",
    "KubeAuthorizerConfig rbac",
];
/// Describes the feature that contract v1.14 switches on in the API server.
const PROBES: &str =
    "probes of the API server, with anonymous access to /livez, /readyz and /healthz";

/// Describes the first feature that contract v1.15 switches on. A file with it is migrated.
pub(super) const SMART_CHECK: &str = "a check of the disks with SMART";
/// The features that contract v1.15 switches on. Each row has the patch that switches a feature off,
/// and a description of the feature.
const EXACT_FEATURES: [(&str, &str); 4] = [
    (
        "apiVersion: v1alpha1\nkind: DiskSMARTConfig\n$patch: delete\n",
        SMART_CHECK,
    ),
    (
        "apiVersion: v1alpha1\nkind: WorkloadResourceConfig\n$patch: delete\n",
        "memory that is reserved for Talos",
    ),
    (
        "apiVersion: v1alpha1\nkind: KubePrismConfig\nreadinessCheck:\n  $patch: delete\n",
        "KubePrism's check of the API servers, which needs anonymous access to /readyz",
    ),
    (
        "machine:\n  features:\n    trustdCheckExtKeyUsage:\n      $patch: delete\n",
        "a stricter check of the certificates that workers get from trustd",
    ),
];

/// What a migration must switch off to keep the old behaviour.
pub(super) struct Switches {
    /// Whether it passes contract v1.14.
    pub splits: bool,
    /// Whether it reaches contract v1.15.
    pub reaches_exact: bool,
    pub api_server: ApiServer,
}

/// The format of the API server's settings in a migration that passes contract v1.14.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ApiServer {
    Moves,
    /// They stay in the old format.
    Stays,
    /// The patches have its new documents already.
    HasMoved,
}

/// The patch texts that switch off what the new contract switches on.
pub(super) struct OldBehaviour {
    pub for_all: String,
    pub for_control_planes: Option<String>,
}

impl Switches {
    /// Describes the features that the new contract switches on.
    pub fn new_features(&self) -> Vec<&'static str> {
        let probes = (self.api_server == ApiServer::Moves).then_some(PROBES);
        let split = NEW_FEATURES.iter().map(|(_, what)| *what).chain(probes);
        let exact = EXACT_FEATURES.iter().map(|(_, what)| *what);
        split
            .filter(|_| self.splits)
            .chain(exact.filter(|_| self.reaches_exact))
            .collect()
    }

    /// Returns the patch texts that switch those features off again.
    pub fn old_behaviour(&self) -> OldBehaviour {
        let split = NEW_FEATURES.map(|(document, what)| (deletions(&[document]), what));
        let exact = EXACT_FEATURES.map(|(patch, what)| (patch.to_owned(), what));
        let all: Vec<String> = split
            .into_iter()
            .filter(|_| self.splits)
            .chain(exact.into_iter().filter(|_| self.reaches_exact))
            .map(|(patch, what)| format!("# Switches off {what}.\n{patch}"))
            .collect();
        let for_control_planes = match self.api_server {
            ApiServer::Moves => Some(
                [
                    format!("# Switches off {PROBES}. Remove these three documents together."),
                    format!("apiVersion: v1alpha1\nkind: {API_SERVER}\nstartupProbes: false\n---"),
                    deletions(&[AUTHENTICATION]) + "---",
                    format!("apiVersion: v1alpha1\nkind: {AUTHENTICATION}"),
                    "configuration:\n  anonymous:\n    enabled: false\n  jwt: []\n".to_owned(),
                ]
                .join("\n"),
            ),
            ApiServer::HasMoved => Some(format!(
                "# Your patches have the documents of the API server, so its defaults would be added to them.\n{}",
                deletions(API_SERVER_DEFAULTS)
            )),
            ApiServer::Stays => None,
        };
        OldBehaviour {
            for_all: all.join("---\n"),
            for_control_planes: for_control_planes.filter(|_| self.splits),
        }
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
    contract: &str,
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
        contract: Some(contract.to_owned()),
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
    contract: &str,
    texts: &[TargetedText],
) -> Vec<TalosConfigPatch> {
    let lists = texts.iter().flat_map(|TargetedText { machines, text }| {
        machines.chunks(TARGET_MAX).map(move |list| (list, text))
    });
    let objects = (1..).zip(lists).map(|(number, (machines, text))| {
        let cluster = &original.spec.cluster_ref.name;
        let mut patch = new_patch(cluster, contract, "", text.clone(), None, machines.to_vec());
        patch.metadata.name = Some(format!("{}-{contract}-{number}", original.name_any()));
        patch.spec.priority = original.spec.priority;
        patch
    });
    objects.collect()
}
