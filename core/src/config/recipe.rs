//! Finds the patches with which `talosctl gen config` makes the configuration of a machine, for people who leave Ichor [a-way-out].

use super::configuration::{ConfigurationError, Objects};
use super::patch_text;
use ichor_crds::{MachineRole, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{
    Allowed, Config, Patch, Secrets, derive, diff, kubernetes_version, protected_changes,
    without_variant,
};
use serde_json::json;

/// The disk that Talos's generator gets. A patch replaces it.
pub const DISK: &str = "/dev/sda";

/// The inputs of Talos's generator, besides the name, the endpoint, the contract and the secrets of the cluster. There is no `Debug`.
pub struct Recipe<'a> {
    /// The version of Kubernetes.
    pub kubernetes_version: String,
    /// The first patch, which may be empty. It has the settings of the specs and the storages.
    pub own: String,
    /// The patches that follow, in order. If they do not lead to the configuration, there are none, and the first patch has everything.
    pub patches: Vec<&'a TalosConfigPatch>,
}

/// Returns the recipe for a configuration of the machine in `objects`; `None` if the generator cannot make it.
pub fn of<'a>(objects: &'a Objects, config: &Config, secrets: &Secrets) -> Option<Recipe<'a>> {
    // The generator omits an AES-CBC key or gives it another name, and then the API server cannot read the Secrets. It also ignores the
    // optional entries of the bundle.
    if !config.unknown_settings().is_empty()
        || (secrets.has_entries() && !config.is_worker())
        || config.to_yaml().contains("aescbc")
    {
        return None;
    }
    let version = without_variant(kubernetes_version(config)?);
    let generated = generated(
        &objects.cluster,
        objects.machine.spec.role?,
        version,
        secrets,
    )
    .ok()?;
    // A patch that moves a key would contain it.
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
        own: ichor_machineconfig::patch_text(&derive(&generated, first)),
        patches,
    };
    let mut ordered: Vec<_> = objects.patches.iter().collect();
    ordered.sort_by_key(|it| (it.spec.priority, &it.metadata.name));
    let unpatched = objects.render_unpatched(Some(config), secrets).ok();
    let with_patches = unpatched
        .filter(has_generated_keys)
        .map(|first| recipe(&first, ordered));
    let mut recipes = with_patches.into_iter().chain([recipe(config, Vec::new())]);
    recipes.find(|it| {
        it.follow(&generated)
            .is_some_and(|made| diff(&made, config).is_empty())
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
    /// Applies the patches as strictly as Talos does.
    fn follow(&self, generated: &Config) -> Option<Config> {
        let mut config = generated.clone();
        if !self.own.is_empty() {
            config = Patch::parse(&self.own).ok()?.apply(&config).ok()?;
        }
        for patch in &self.patches {
            config = patch_text::parse(&patch.spec, &Allowed::default())
                .ok()?
                .apply(&config)
                .ok()?;
        }
        Some(config)
    }
}
