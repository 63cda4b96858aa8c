//! The patches that a move adds. Most come before all others.

use super::rewrite::deletions;
use super::table::{API_SERVER, AUTHENTICATION, CONTRACT, Part};
use ichor_crds::{
    LocalReference, MachineRole, MachineTarget, TalosConfigPatch, TalosConfigPatchSpec,
};
use ichor_machineconfig::Config;
use kube::ResourceExt as _;
use serde_json::{Map, Value, json};

/// A part of the names of the patches that keep the old behaviour.
pub(super) const KEEP: &str = "-keep-v";
/// Maximum number of machines in a target.
pub(super) const TARGET_MAX: usize = 256;

/// What contract v1.14 switches on in every machine, with the document that does it.
const SWITCHES: [(&str, &str); 3] = [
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
const PROBES: &str =
    "probes of the API server, with anonymous access to /livez, /readyz and /healthz";

fn has_old_api_server(keep: &[&Part]) -> bool {
    keep.iter().any(|it| it.documents.contains(&API_SERVER))
}

/// Returns what contract v1.14 switches on.
pub(super) fn switches(keep: &[&Part]) -> Vec<&'static str> {
    let probes = (!has_old_api_server(keep)).then_some(PROBES);
    SWITCHES.iter().map(|it| it.1).chain(probes).collect()
}

/// Returns the texts that switch it off again: for all machines, and for control planes.
pub(super) fn old_behaviour(keep: &[&Part]) -> (String, Option<String>) {
    let all = SWITCHES
        .map(|(document, what)| format!("# Switches off {what}.\n{}", deletions(&[document])));
    let probes = [
        format!("# Switches off {PROBES}. Remove these three documents together."),
        format!("apiVersion: v1alpha1\nkind: {API_SERVER}\nstartupProbes: false\n---"),
        deletions(&[AUTHENTICATION]) + "---",
        format!("apiVersion: v1alpha1\nkind: {AUTHENTICATION}"),
        "configuration:\n  anonymous:\n    enabled: false\n  jwt: []\n".to_owned(),
    ];
    let probes = (!has_old_api_server(keep)).then(|| probes.join("\n"));
    (all.join("---\n"), probes)
}

/// Returns the fields of a part in a configuration without patches.
pub(super) fn fields_of(part: &Part, config: &Config) -> Map<String, Value> {
    let pointer = format!("/{}", part.field.replace('.', "/"));
    let main = config.documents().first();
    let fields = main.and_then(|it| it.value().pointer(&pointer)?.as_object());
    fields.cloned().unwrap_or_default()
}

/// Returns the text that replaces the documents of a part with these fields.
pub(super) fn old_format(part: &Part, fields: &Map<String, Value>) -> String {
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

/// Makes an object with the lowest priority. Its name comes first, too, because Flux applies the objects of a kind by name.
pub(super) fn object(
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
        target: Some(target).filter(|it| *it != MachineTarget::default()),
        priority: -1000,
        contract: Some(CONTRACT.to_owned()),
        patch: text,
        secret_ref: None,
    };
    let parts = ["00", cluster, name].into_iter();
    let parts: Vec<_> = parts.filter(|it| !it.is_empty()).collect();
    TalosConfigPatch::new(&parts.join("-"), spec)
}

/// Makes the objects for the texts that only some machines of a patch need. They follow that patch.
pub(super) fn beside(
    origin: &TalosConfigPatch,
    texts: &[(Vec<String>, String)],
) -> Vec<TalosConfigPatch> {
    let lists = texts
        .iter()
        .flat_map(|(machines, text)| machines.chunks(TARGET_MAX).map(move |list| (list, text)));
    let objects = (1..).zip(lists).map(|(number, (machines, text))| {
        let cluster = &origin.spec.cluster_ref.name;
        let mut patch = object(cluster, "", text.clone(), None, machines.to_vec());
        patch.metadata.name = Some(format!("{}-{CONTRACT}-{number}", origin.name_any()));
        patch.spec.priority = origin.spec.priority;
        patch
    });
    objects.collect()
}
