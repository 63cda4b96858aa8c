//! Renders the configuration of a machine from the objects of Ichor, for the controller and the command line.

pub use crate::common::text::hash;
use crate::last_change::LastChange;
pub use ichor_machineconfig::kubernetes_version;

use crate::config::assessment::{Assessment, Basis};
use crate::config::claims::{Claim, Conflict, claims};
use crate::config::encryption::lacks_key;
use crate::config::patch_text;
use crate::config::risks::Risks;
use crate::config::rotation;
use crate::config::tested::{Refusal, Tested, TestedPatches};
use ichor_crds::{
    Install, MachineRole, TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage,
};
use ichor_machineconfig::{
    Concealed, Config, Difference, Encryption, Finding, Input, Inventory, Part, RankedPatch,
    RenderError, Running, Secrets, Weight, findings, findings_allowing,
};
use kube::ResourceExt;
use serde_json::Value;
use std::collections::HashSet;
use std::fmt;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};

/// The objects that determine the configuration of a machine.
#[derive(Clone, Debug)]
pub struct Objects {
    /// The machine.
    pub machine: TalosMachine,
    /// Its cluster.
    pub cluster: TalosCluster,
    /// The patches that apply to the machine, with the texts from their Secrets.
    pub patches: Vec<TalosConfigPatch>,
    /// The storages that apply to the machine.
    pub storages: Vec<TalosStorage>,
}

/// A configuration as it is sent to a machine. `Debug` does not show its secrets.
#[derive(Clone)]
pub struct Rendered {
    text: String,
    hash: String,
    concealed: Concealed,
    /// It is made at its first use, because most configurations are only compared.
    inventory: Arc<OnceLock<Option<Inventory>>>,
}

impl Rendered {
    fn new(config: &Config, concealed: Concealed) -> Self {
        let text = config.to_yaml();
        let hash = hash(&text);
        Self {
            text,
            hash,
            concealed,
            inventory: Arc::default(),
        }
    }

    /// Takes the text of a configuration that was not rendered from objects.
    pub fn of_text(text: String) -> Self {
        let (hash, concealed) = (hash(&text), Concealed::default());
        Self {
            text,
            hash,
            concealed,
            inventory: Arc::default(),
        }
    }

    /// Returns the text. It contains secrets.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns its values from Secrets, which no message may contain.
    pub fn concealed(&self) -> &Concealed {
        &self.concealed
    }

    /// Returns the hash of the text.
    pub fn hash(&self) -> &str {
        &self.hash
    }

    /// Returns the digest of its value at the place of a part.
    pub fn value(&self, part: &Part) -> Option<u64> {
        let list = || Config::parse(&self.text).ok().as_ref().map(Inventory::of);
        self.inventory.get_or_init(list).as_ref()?.value(part)
    }
}

impl PartialEq for Rendered {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && self.concealed == other.concealed
    }
}

impl Eq for Rendered {}

impl fmt::Debug for Rendered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Rendered({})", self.hash)
    }
}

/// What changes the configuration of a machine that has one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    /// The new configuration. It keeps settings that Ichor does not know [keep-unknown-documents].
    pub rendered: Rendered,
    /// How it differs from the current one. A machine without differences needs no update, even if the texts differ.
    pub differences: Vec<Difference>,
    /// The same, in the form by which the change is recognized on other machines.
    pub parts: Vec<Part>,
    /// What is risky about the differences.
    pub risks: Risks,
    /// The addresses that the machine does not have yet. [`crate::config::fleet::Fleet::shared`] compares them with those of other machines.
    pub added: Vec<Claim>,
    /// Those of them that other machines have too, on links that may be isolated.
    pub shared: Vec<IpAddr>,
    /// The differences that come only from a correction in Ichor [corrections-wait].
    pub corrections: Vec<Difference>,
    /// Says which patch needs a reboot, if the change needs one.
    pub reboot_cause: Option<String>,
    /// The patches that cause the change, if Talos may have to try it.
    pub tried_patches: Vec<String>,
    /// What has decided the effects of the differences.
    pub basis: Basis,
    /// A new installation disk. It holds the update until the machine has shown that Talos runs from it.
    pub unconfirmed_disk: Option<Install>,
    /// Whether a patch names the installer image. A configuration keeps its image when that patch is deleted.
    pub has_patched_image: bool,
}

/// Why no configuration can be rendered. The texts contain no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigurationError {
    /// A patch has no effect, because Ichor or Talos rejects it.
    #[error("TalosConfigPatch {name} is rejected: {reason}")]
    Patch {
        /// The name of the patch.
        name: String,
        /// The reason and the remedy.
        reason: String,
    },
    /// The patches select another disk than `spec.install`, which a person has confirmed.
    #[error(
        "a TalosConfigPatch sets a different installation disk than spec.install of the TalosMachine; remove the disk from the patch"
    )]
    Disk,
    /// Talos would reject the configuration, or could not use it.
    #[error("{0}")]
    Unusable(String),
    /// Another machine has the same address.
    #[error("{0}")]
    Conflict(Conflict),
    /// The objects cannot be expressed in a configuration.
    #[error(transparent)]
    Render(#[from] RenderError),
}

impl Objects {
    /// Adds a patch. It replaces the stored one with the same name.
    pub fn set_patch(&mut self, patch: TalosConfigPatch) {
        let name = &patch.metadata.name;
        self.patches.retain(|stored| stored.metadata.name != *name);
        self.patches.push(patch);
    }

    /// Renders the configuration of the machine. `current` is the one that it runs, if it was read. Its versions are kept, because only
    /// operations change them.
    pub fn render(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
    ) -> Result<Config, ConfigurationError> {
        self.render_using(current, secrets, &TestedPatches::default())
    }

    /// Like [`Self::render`], for one of many renders with the same patches.
    pub(crate) fn render_using(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> Result<Config, ConfigurationError> {
        let patches = self.parse_patches(tested)?;
        let config = self.render_with(current, secrets, &patches);
        config.map_err(|error| self.conceal(error.into()))
    }

    /// Returns the parts of the patches that no message may contain.
    pub fn concealed(&self) -> Concealed {
        patch_text::concealed(self.patches.iter().map(|it| &it.spec))
    }

    fn conceal(&self, error: ConfigurationError) -> ConfigurationError {
        let concealed = self.concealed();
        if let ConfigurationError::Patch { name, reason } = error {
            let reason = concealed.message(&reason);
            return ConfigurationError::Patch { name, reason };
        }
        match concealed.message(&error.to_string()) {
            text if text == error.to_string() => error,
            text => ConfigurationError::Unusable(text),
        }
    }

    /// Like [`Self::render`], but fails if the patches do not give a complete configuration. A machine that was not read may run others with
    /// problems, so those can be shown.
    pub fn render_complete(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
    ) -> Result<Config, ConfigurationError> {
        let config = self.render(current, secrets)?;
        self.refuse(
            |finding| finding.weight == Weight::Incomplete,
            current,
            &config,
            secrets,
        )?;
        if current.is_some() {
            self.refuse_deleted_key(current, &config, secrets)?;
        }
        Ok(config)
    }

    /// Fails if a render repeats an exemption or a key slot. Admission allows that for the time of a rename, but no machine can run with it.
    pub fn refuse_repeats(
        &self,
        config: &Config,
        secrets: &Secrets,
    ) -> Result<(), ConfigurationError> {
        let repeats = ichor_machineconfig::repeated_items(config);
        self.refuse(|finding| repeats.contains(finding), None, config, secrets)
    }

    /// Renders the first configuration of the machine. A person has confirmed the disk to install Talos on, so patches may not select another
    /// one.
    pub fn render_first(&self, secrets: &Secrets) -> Result<Rendered, ConfigurationError> {
        self.first(secrets).map(|(rendered, _)| rendered)
    }

    /// Like [`Self::render_first`], and also returns the addresses to compare with those of other machines.
    pub fn first(&self, secrets: &Secrets) -> Result<(Rendered, Vec<Claim>), ConfigurationError> {
        let config = self.render(None, secrets)?;
        if install_disk(&config) != install_disk(&self.render_unpatched(None, secrets)?) {
            return Err(ConfigurationError::Disk);
        }
        let added = self.check(None, &config, secrets)?;
        let concealed = self.concealed().with_digests(secrets);
        Ok((Rendered::new(&config, concealed), added))
    }

    /// Renders the configuration for a machine that runs `current`, and compares them.
    pub fn update(
        &self,
        current: &Config,
        secrets: &Secrets,
    ) -> Result<Update, ConfigurationError> {
        self.update_using(current, secrets, &TestedPatches::default())
    }

    /// Like [`Self::update`], for one of many machines with the same patches.
    pub(crate) fn update_using(
        &self,
        current: &Config,
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> Result<Update, ConfigurationError> {
        let config = self.render_using(Some(current), secrets, tested)?;
        let mut config = config.keep_unknown(current);
        let is_control_plane = self.machine.spec.role == Some(MachineRole::ControlPlane);
        rotation::keep_order(&self.cluster, is_control_plane, current, &mut config);
        Ok(Update {
            added: self.check(Some(current), &config, secrets)?,
            ..self.compare(current, config, secrets, tested)
        })
    }

    /// Returns the update from `current` to a render of these objects, without checking that render or its addresses.
    pub(crate) fn compare(
        &self,
        current: &Config,
        declared: Config,
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> Update {
        let concealed = self.concealed();
        // An acceptance of a hidden value must not cover another one [accept-risky-changes].
        let keyed = concealed.clone().with_digests(secrets);
        let Assessment {
            config,
            differences,
            basis,
            assumed_disk,
        } = Assessment::of(
            &self.machine,
            &LastChange::of(&self.machine),
            current,
            declared,
            &keyed,
        );
        let mut risks = Risks::of(
            &self.cluster,
            &self.machine,
            current,
            &config,
            &differences,
            &keyed,
        );
        let rotated = rotation::replaceable(&self.cluster, current);
        risks.keys.retain(|it| !rotated.contains(it));
        let mut rendered = Rendered::new(&config, concealed);
        let mut parts = Vec::new();
        if !differences.is_empty() {
            let inventory = Inventory::of(&config);
            parts = inventory.since(&Inventory::of(current));
            rendered.inventory = Arc::new(Some(inventory).into());
        }
        let without = |patch: &TalosConfigPatch| {
            let mut others = self.clone();
            others
                .patches
                .retain(|other| other.metadata.name != patch.metadata.name);
            others.render_using(Some(current), secrets, tested).ok()
        };
        let has_patched_image = install_image(&config).is_some_and(|image| {
            // The text may have the image in a comment. Only a render that keeps nothing shows that.
            self.patches
                .iter()
                .any(|patch| patch.spec.patch.contains(image))
                && self
                    .render_using(None, secrets, tested)
                    .ok()
                    .is_none_or(|first| install_image(&first) == Some(image))
        });
        let is_inside = self.machine.spec.role == Some(MachineRole::ControlPlane)
            && super::reach::runs_ichor(&self.cluster);
        let mut changed = Vec::new();
        if risks.network.is_some() || is_inside {
            changed.extend(parts.iter().map(|part| super::sections::of(&part.path)));
            changed.dedup();
        }
        Update {
            has_patched_image,
            tried_patches: super::reboot_cause::sources(&self.patches, without, &changed, &parts),
            reboot_cause: super::reboot_cause::describe(
                &self.patches,
                without,
                &differences,
                &parts,
            ),
            rendered,
            parts,
            risks,
            corrections: self.corrections(current, &config, &differences, secrets),
            differences,
            added: Vec::new(),
            shared: Vec::new(),
            basis,
            unconfirmed_disk: assumed_disk,
        }
    }

    /// Returns the differences that Ichor 0.1 would not have found, unless a later release has seen the machine run its render. That one applied
    /// deletions last, and kept a KubeSpanEndpointsConfig as an unknown document.
    fn corrections(
        &self,
        current: &Config,
        config: &Config,
        differences: &[Difference],
        secrets: &Secrets,
    ) -> Vec<Difference> {
        let status = self.machine.status.as_ref();
        if differences.is_empty() || status.is_some_and(|it| it.matched_at.is_some()) {
            return Vec::new();
        }
        let mut patches = self
            .parse_patches(&TestedPatches::default())
            .unwrap_or_default();
        let mut is_reordered = false;
        for (_, patch) in &mut patches {
            if let Some(earlier) = patch.with_deletions_last() {
                (*patch, is_reordered) = (Rc::new(earlier), true);
            }
        }
        let earlier = is_reordered.then(|| self.render_with(Some(current), secrets, &patches));
        let corrected = earlier
            .and_then(Result::ok)
            .map(|it| self.concealed().diff(&it, config));
        let is_corrected = |it: &&Difference| {
            corrected.iter().flatten().any(|same| same.path == it.path)
                || (it.path == "document KubeSpanEndpointsConfig" && it.rendered.is_none())
        };
        differences.iter().filter(is_corrected).cloned().collect()
    }

    /// Renders the configuration without patches, and then after each of them, with its name.
    pub(super) fn layers(
        &self,
        secrets: &Secrets,
    ) -> Result<Vec<(Option<String>, Config)>, ConfigurationError> {
        let patches = self.parse_patches(&TestedPatches::default())?;
        let layers = (0..=patches.len()).filter_map(|count| {
            let applied = patches.split_at(count).0;
            let config = self.render_with(None, secrets, applied).ok()?;
            Some((applied.last().map(|(stored, _)| stored.name_any()), config))
        });
        Ok(layers.collect())
    }

    /// Renders the configuration without the patches.
    pub fn render_unpatched(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
    ) -> Result<Config, ConfigurationError> {
        Ok(self.render_with(current, secrets, &[])?)
    }

    /// Refuses problems that `config` adds to what the machine runs [check-the-render]. Returns the addresses that it adds.
    fn check(
        &self,
        current: Option<&Config>,
        config: &Config,
        secrets: &Secrets,
    ) -> Result<Vec<Claim>, ConfigurationError> {
        self.refuse(
            |finding| finding.weight > Weight::Advice,
            current,
            config,
            secrets,
        )?;
        self.refuse_deleted_key(current, config, secrets)?;
        let known = current
            .map(|it| claims(&self.machine, it))
            .unwrap_or_default();
        Ok(claims(&self.machine, config)
            .difference(&known)
            .copied()
            .collect())
    }

    /// Refuses a patch that deletes an encryption key of the machine, or for a new one, of the bundle. No sample has every key, so only the
    /// real render shows this. If the bundle itself lacks a key, [`Risks`] says so.
    fn refuse_deleted_key(
        &self,
        current: Option<&Config>,
        config: &Config,
        secrets: &Secrets,
    ) -> Result<(), ConfigurationError> {
        let wanted = current.map_or_else(|| secrets.encryption(), Encryption::of);
        let has_problem = |config: &Config| lacks_key(config, &wanted);
        if !has_problem(config) || has_problem(&self.render_unpatched(current, secrets)?) {
            return Ok(());
        }
        let problem = "it deletes a key with which Kubernetes reads its Secrets; delete the patch, or this part of it";
        Err(self.blame(problem, has_problem, current, secrets))
    }

    fn refuse(
        &self,
        counts: impl Fn(&Finding) -> bool,
        current: Option<&Config>,
        config: &Config,
        secrets: &Secrets,
    ) -> Result<(), ConfigurationError> {
        let known = current.into_iter().flat_map(findings);
        let known: HashSet<_> = known.map(|it| it.text).collect();
        let mut found =
            findings_allowing(config, &patch_text::allowed_by(&self.patches)).into_iter();
        let new = found.find(|finding| counts(finding) && !known.contains(&finding.text));
        let Some(new) = new else {
            return Ok(());
        };
        let has_problem =
            |config: &Config| findings(config).iter().any(|found| found.text == new.text);
        let problem = patch_text::with_file_sources(&new, config, &self.patches);
        Err(self.conceal(self.blame(&problem, has_problem, current, secrets)))
    }

    /// Finds the patch with which a problem appears.
    fn blame(
        &self,
        problem: &str,
        has_problem: impl Fn(&Config) -> bool,
        current: Option<&Config>,
        secrets: &Secrets,
    ) -> ConfigurationError {
        let patches = self
            .parse_patches(&TestedPatches::default())
            .unwrap_or_default();
        let counts: Vec<_> = (0..patches.len()).collect();
        let needed = counts.partition_point(|count| {
            let config = self.render_with(current, secrets, patches.split_at(*count).0);
            !config.is_ok_and(|config| has_problem(&config))
        });
        match patches.split_at(needed).0.last() {
            Some((stored, _)) => ConfigurationError::Patch {
                name: stored.name_any(),
                reason: problem.to_owned(),
            },
            None => ConfigurationError::Unusable(problem.to_owned()),
        }
    }

    /// Parses and tests the patches, in the order in which they are applied.
    fn parse_patches(&self, tested: &TestedPatches) -> Result<Vec<Tested<'_>>, ConfigurationError> {
        let mut ordered: Vec<_> = self.patches.iter().collect();
        ordered.sort_by_key(|patch| (patch.spec.priority, &patch.metadata.name));
        let mut parsed: Vec<Tested<'_>> = Vec::new();
        for stored in ordered {
            match tested.test(stored, &parsed, &self.cluster.spec, &self.machine.spec) {
                Ok(patch) => parsed.push((stored, patch)),
                Err(Refusal::Patch(reason)) => {
                    let name = stored.name_any();
                    return Err(self.conceal(ConfigurationError::Patch { name, reason }));
                }
                Err(Refusal::Contract(contract)) => {
                    return Err(RenderError::Contract { contract }.into());
                }
            }
        }
        Ok(parsed)
    }

    fn render_with(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
        patches: &[Tested<'_>],
    ) -> Result<Config, RenderError> {
        let patches = patches.iter().map(|(stored, patch)| RankedPatch {
            priority: stored.spec.priority,
            name: stored.metadata.name.as_deref().unwrap_or_default(),
            patch,
        });
        let volumes = self.storages.iter().flat_map(|it| &it.spec.volumes);
        let volumes: Vec<_> = volumes.collect();
        let status = self.machine.status.as_ref();
        // Without any reading, an older image in a patch gets the version of the spec, like the other components.
        let assumed = current
            .is_none()
            .then_some(self.cluster.spec.kubernetes_version.as_str());
        let running = Running {
            kubernetes: status
                .and_then(|it| it.kubernetes_version.as_deref())
                .or(assumed),
            config: current,
        };
        ichor_machineconfig::render(&Input {
            cluster: &self.cluster,
            machine: &self.machine.spec,
            secrets,
            running,
            volumes: &volumes,
            patches: &patches.collect::<Vec<_>>(),
        })
    }
}

/// The settings that select the disk to install Talos on, by the kind of their document.
const INSTALL_DISK: [(&str, &str); 3] = [
    ("v1alpha1", "/machine/install/disk"),
    ("v1alpha1", "/machine/install/diskSelector"),
    ("UnattendedInstallConfig", "/provisioning/diskSelector"),
];

fn install_disk(config: &Config) -> Vec<Option<&Value>> {
    settings(config, &INSTALL_DISK).collect()
}

/// The settings of the installer image, by the kind of their document.
pub(super) const INSTALL_IMAGE: [(&str, &str); 2] = [
    ("v1alpha1", "/machine/install/image"),
    ("UnattendedInstallConfig", "/installer/image"),
];

/// Returns the installer image in a configuration.
pub fn install_image(config: &Config) -> Option<&str> {
    let mut images = settings(config, &INSTALL_IMAGE).filter_map(|image| image?.as_str());
    images.find(|image| !image.is_empty())
}

/// Returns the values of settings.
fn settings<'a>(
    config: &'a Config,
    fields: &'a [(&str, &str)],
) -> impl Iterator<Item = Option<&'a Value>> {
    fields.iter().map(move |(kind, field)| {
        let mut documents = config.documents().iter();
        let document = documents.find(|it| it.kind() == *kind)?;
        document.value().pointer(field)
    })
}

#[cfg(test)]
#[path = "configuration_tests.rs"]
pub(crate) mod tests;
