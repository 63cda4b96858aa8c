//! Finds the patches with which `talosctl gen config` reproduces the configuration of a machine,
//! for users who leave Ichor [a-way-out].

use super::configuration::{ConfigurationError, Objects};
use super::patch_text;
use ichor_crds::{MachineRole, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{
    Allowed, Config, Patch, Secrets, derive, diff, kubernetes_version, protected_changes,
    without_variant,
};
use serde_json::json;

/// The placeholder disk that Talos's generator gets. A patch replaces it with the real disk.
const DISK: &str = "/dev/sda";
/// The kind of the document that selects the installation disk under contract v1.14. If a patch of
/// this document names no disk, talosctl drops the disk, whereas Ichor keeps it.
const INSTALL: &str = "UnattendedInstallConfig";

/// The inputs of Talos's generator, besides the name, the endpoint, the contract and the secrets of
/// the cluster. It does not implement `Debug`, because the patches may contain secrets.
pub struct Recipe<'a> {
    /// The version of Kubernetes.
    pub kubernetes_version: String,
    /// The installation disk for the generator. It is empty if the first patch has the whole
    /// `UnattendedInstallConfig`.
    pub disk: &'static str,
    /// The first patch, which may be empty. It has the settings of the specs and the storages.
    pub own: String,
    /// The user's patches, in the order in which they follow the first patch. If they would not
    /// reproduce the configuration, the list is empty and the first patch has everything.
    pub patches: Vec<&'a TalosConfigPatch>,
}

/// Returns the recipe for a configuration of the machine in `objects`, or `None` if the generator
/// cannot reproduce that configuration.
pub fn of<'a>(objects: &'a Objects, config: &Config, secrets: &Secrets) -> Option<Recipe<'a>> {
    // The generator omits or renames an AES-CBC key, and then the API server cannot read the
    // Secrets. The generator also ignores the optional entries of the secrets bundle.
    if !config.unknown_settings().is_empty()
        || (secrets.has_entries() && !config.is_worker())
        || config.to_yaml().contains("aescbc")
    {
        return None;
    }
    let version = without_variant(kubernetes_version(config)?);
    let mut generated = generated(
        &objects.cluster,
        objects.machine.spec.role?,
        version,
        secrets,
    )
    .ok()?;
    let mut disk = DISK;
    if generated
        .documents()
        .iter()
        .any(|document| document.kind() == INSTALL)
    {
        let deletion = Patch::parse(&format!(
            "{{apiVersion: v1alpha1, kind: {INSTALL}, $patch: delete}}"
        ));
        generated = deletion.ok()?.apply(&generated).ok()?;
        disk = "";
    }
    // The keys must be where the generator puts them. A patch that moved a key would have to
    // contain that secret.
    let has_generated_keys = |other: &Config| {
        !protected_changes(&generated, other)
            .iter()
            .any(|field| field.is_from_bundle())
    };
    if !has_generated_keys(config) {
        return None;
    }
    let recipe = |first: &Config, patches| Recipe {
        kubernetes_version: version.to_owned(),
        disk,
        own: ichor_machineconfig::patch_text(&derive(
            &without_replaced_fields(&generated, first),
            first,
        )),
        patches,
    };
    let mut ordered: Vec<_> = objects.patches.iter().collect();
    ordered.sort_by_key(|patch| (patch.spec.priority, &patch.metadata.name));
    let unpatched = objects.render_unpatched(Some(config), secrets).ok();
    let keeps_disk = !objects.patches.iter().any(may_drop_disk);
    let with_patches = unpatched
        .filter(|first| keeps_disk && has_generated_keys(first))
        .map(|first| recipe(&first, ordered));
    // Prefer the recipe that keeps the user's patches. Otherwise put everything into one patch.
    with_patches
        .into_iter()
        .chain([recipe(config, Vec::new())])
        .find(|candidate| {
            candidate
                .apply_to(&generated)
                .is_some_and(|made| diff(&made, config).is_empty())
        })
}

/// Returns `generated` without the fields that `wanted` changes and that talosctl replaces instead
/// of merging. A patch that is derived from the result then has the whole value of each such field.
fn without_replaced_fields(generated: &Config, wanted: &Config) -> Config {
    let mut rest = generated.clone();
    let kept = wanted.merged_fields();
    for field in generated
        .merged_fields()
        .iter()
        .filter(|field| !kept.contains(field))
    {
        let text = format!(
            "{{apiVersion: v1alpha1, kind: {}, {}: {{$patch: delete}}}}",
            field.document, field.name
        );
        // A failed deletion can be ignored here, because `of` checks each recipe before returning
        // it.
        if let Ok(shorter) = Patch::parse(&text).and_then(|deletion| deletion.apply(&rest)) {
            rest = shorter;
        }
    }
    rest
}

/// Renders what the generator makes without any patch [render-like-talos].
pub(crate) fn generated(
    cluster: &TalosCluster,
    role: MachineRole,
    version: &str,
    secrets: &Secrets,
) -> Result<Config, ConfigurationError> {
    let mut cluster = cluster.clone();
    version.clone_into(&mut cluster.spec.kubernetes_version);
    cluster.spec.allow_scheduling_on_control_planes = None;
    cluster.spec.cert_sans.clear();
    cluster.spec.cni = None;
    cluster.spec.control_plane = None;
    cluster.spec.install_image = None;
    cluster.spec.network = None;
    let spec = json!({"approval": "Approved", "identity": {"uuid": ""}, "role": role, "install": {"disk": DISK}});
    let spec = serde_json::from_value(spec)
        .map_err(|error| ConfigurationError::Unusable(error.to_string()))?;
    let plain = Objects {
        machine: TalosMachine::new("generated", spec),
        cluster,
        patches: Vec::new(),
        storages: Vec::new(),
    };
    plain.render_unpatched(None, secrets)
}

impl Recipe<'_> {
    /// Applies the patches to `generated` as talosctl does. talosctl is stricter than Ichor, and
    /// replaces some fields that Ichor merges.
    fn apply_to(&self, generated: &Config) -> Option<Config> {
        let own = (!self.own.is_empty()).then(|| Patch::parse(&self.own).ok());
        let others = self
            .patches
            .iter()
            .map(|patch| patch_text::parse(&patch.spec, &Allowed::default()).ok());
        let mut config = generated.clone();
        for patch in own.into_iter().chain(others) {
            let patch = patch?;
            config = patch.replacing().unwrap_or(patch).apply(&config).ok()?;
        }
        Some(config)
    }
}

/// Whether talosctl may drop the installation disk when it applies this patch. A false positive is
/// harmless: it only makes the first patch longer than necessary.
fn may_drop_disk(patch: &TalosConfigPatch) -> bool {
    patch.spec.patch.contains(INSTALL)
}
