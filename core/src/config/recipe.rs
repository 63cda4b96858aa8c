//! Finds the patches with which `talosctl gen config` reproduces the configuration of a machine,
//! for users who leave Ichor [a-way-out].
//!
//! "The generator" is that command. Ichor renders what the generator would make, derives a first
//! patch from the differences, and checks that applying the patches gives the configuration.

use super::configuration::{ConfigurationError, Objects};
use super::patch_text;
use ichor_crds::{MachineRole, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::Merging;
use ichor_machineconfig::{
    Allowed, Config, Patch, Secrets, derive, diff, kubernetes_version, protected_changes,
    without_variant,
};
use serde_json::json;

/// The placeholder disk that Talos's generator gets. A patch replaces it with the real disk.
const PLACEHOLDER_DISK: &str = "/dev/sda";
/// The kind of the document that selects the installation disk from contract v1.14 on.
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
    // Ichor cannot check what talosctl does with a setting that Ichor does not know.
    if !config.unknown_settings().is_empty() {
        return None;
    }
    // The generator ignores the optional entries of the secrets bundle, which a control plane
    // needs.
    if secrets.has_entries() && !config.is_worker() {
        return None;
    }
    // The generator omits or renames an AES-CBC encryption key. The API server could then no longer
    // read the Secrets that are encrypted with that key.
    if config.to_yaml().contains("aescbc") {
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
    // If the generator makes an `UnattendedInstallConfig`, leave that document out, so that the
    // first patch gets all of it.
    let mut disk = PLACEHOLDER_DISK;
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
    // The values from the secrets bundle, such as private keys and tokens, must be in the fields
    // where the generator puts them. Otherwise a patch would have to contain these secrets in order
    // to move them, whereas they should come only from the bundle.
    let has_secrets_in_place = |other: &Config| {
        protected_changes(&generated, other)
            .iter()
            .all(|field| !field.is_from_bundle())
    };
    if !has_secrets_in_place(config) {
        return None;
    }
    let recipe_for = |first: &Config, patches| Recipe {
        kubernetes_version: version.to_owned(),
        disk,
        own: ichor_machineconfig::patch_text(&derive(&generated, first, Merging::TALOSCTL)),
        patches,
    };
    let mut ordered: Vec<_> = objects.patches.iter().collect();
    ordered.sort_by_key(|patch| (patch.spec.priority, &patch.metadata.name));
    let unpatched = objects.render_unpatched(Some(config), secrets).ok();
    let with_patches = unpatched
        .filter(|first| has_secrets_in_place(first))
        .map(|first| recipe_for(&first, ordered));
    // Prefer the recipe that keeps the user's patches. Otherwise put everything into one patch.
    with_patches
        .into_iter()
        .chain([recipe_for(config, Vec::new())])
        .find(|candidate| {
            candidate
                .apply_to(&generated)
                .is_some_and(|patched| diff(&patched, config).is_empty())
        })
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
    let spec = json!({"approval": "Approved", "identity": {"uuid": ""}, "role": role, "install": {"disk": PLACEHOLDER_DISK}});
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
            config = patch?.apply(&config).ok()?;
        }
        Some(config)
    }
}
