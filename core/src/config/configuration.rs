//! Renders the configuration of a machine from Ichor's objects, and compares it with the
//! configuration that the machine runs. Both the controller and the command line use this module.

pub use crate::common::text::hash;
pub use ichor_machineconfig::kubernetes_version;

use super::assessment::missing_release;
use super::volumes;
use crate::MachineExt as _;
use crate::common::version::Feature;
use crate::config::assessment::Assessment;
use crate::config::claims::{Claim, Conflict, claims};
use crate::config::disks::selects_confirmed_disk;
use crate::config::encryption::lacks_key;
use crate::config::harmful::{self, Variables};
use crate::config::install_settings::INSTALL_IMAGE;
use crate::config::kept::{self, Kept};
use crate::config::lookup::find;
use crate::config::risks::Risks;
use crate::config::tested::{Refusal, Tested, TestedPatches};
use crate::config::{patch_text, reach, reboot_cause, rotation, sections, skew, sources, tags};
use crate::earlier::render::{Rewrite, corrections};
use crate::last_change::LastChange;
use ichor_crds::{Install, Source, TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage};
use ichor_machineconfig::talos::features::Since;
use ichor_machineconfig::{
    Concealed, Config, Difference, Encryption, Finding, Input, Inventory, Part, RankedPatch,
    RenderError, Running, Secrets, Skipped, Weight, findings, findings_allowing,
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
    /// The cluster of the machine.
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
    /// The inventory is built on first use, because most configurations are only compared as text.
    inventory: Arc<OnceLock<Inventory>>,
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

    /// Wraps the text of a configuration, without marking any of its values as concealed.
    pub fn of_text(text: String) -> Self {
        let hash = hash(&text);
        Self {
            text,
            hash,
            concealed: Concealed::default(),
            inventory: Arc::default(),
        }
    }

    /// Returns the text. It contains secrets.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the values that come from Secrets. No message may contain them.
    pub fn concealed(&self) -> &Concealed {
        &self.concealed
    }

    /// Returns the hash of the text.
    pub fn hash(&self) -> &str {
        &self.hash
    }

    /// Returns the digest of the value that this configuration has at the place of `part`, or
    /// `None` if it has no value there.
    pub fn value(&self, part: &Part) -> Option<u64> {
        self.inventory().value(part)
    }

    /// Returns the parts in which this configuration differs from another one.
    pub(crate) fn parts_since(&self, other: &Self) -> Vec<Part> {
        self.inventory().since(other.inventory())
    }

    pub(crate) fn inventory(&self) -> &Inventory {
        let build = || Config::parse(&self.text).map_or_default(|config| Inventory::of(&config));
        self.inventory.get_or_init(build)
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

/// The first configuration of a machine, which may have a harmful value.
#[derive(Debug)]
pub struct First {
    /// The configuration.
    pub rendered: Rendered,
    /// The addresses of the machine.
    pub claims: Vec<Claim>,
    /// The error with which [`Objects::render_first`] refuses a harmful value in the configuration.
    pub harm: Option<ConfigurationError>,
}

/// A new configuration for an already configured machine, and what sending it would change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    /// The new configuration. It keeps settings that Ichor does not know [keep-unknown-documents].
    pub rendered: Rendered,
    /// How the new configuration differs from the current one. Without differences, the machine
    /// needs no update, even if the texts differ.
    pub differences: Vec<Difference>,
    /// The differences as digests, by which Ichor recognizes the same change on other machines.
    pub parts: Vec<Part>,
    /// What is risky about the differences.
    pub risks: Risks,
    /// The addresses that the machine does not have yet.
    /// [`crate::config::fleet::Fleet::check_added_addresses`] compares them with the addresses of
    /// other machines.
    pub added: Vec<Claim>,
    /// The `added` addresses that other machines also have, on links that may be isolated.
    pub shared: Vec<IpAddr>,
    /// The differences that exist only because a release of Ichor has corrected its rendering
    /// [corrections-wait].
    pub corrections: Vec<Difference>,
    /// A message that names the patches that need a reboot, if the change needs one.
    pub reboot_cause: Option<String>,
    /// The names of the patches that cause the change, if it may have to be sent in try mode.
    pub tried_patches: Vec<String>,
    /// Whether the differences keep the effects in `status.inherited`, although the machine needs less.
    pub has_inherited_effects: bool,
    /// A new installation disk. The update waits until the machine has shown that Talos runs from
    /// this disk.
    pub unconfirmed_disk: Option<Install>,
    /// The release of Talos that `rendered` needs, if the machine runs an older one.
    pub missing_release: Option<Since>,
    /// The IDs of the volumes that get a TPM key.
    pub new_tpm_volumes: Vec<String>,
    /// The test of new TPM volumes, for a control plane of the cluster in which Ichor runs.
    pub volume_trial: Option<Box<VolumeTrial>>,
    /// Whether a patch sets the installer image. The image alone does not show this, because a
    /// configuration keeps its image after that patch is deleted.
    pub has_patched_image: bool,
    /// The settings for which `rendered` follows the machine instead of the objects.
    pub kept: Vec<Kept>,
    /// What the configuration was rendered from.
    pub sources: Box<[Source]>,
}

/// A configuration in try mode that shows whether new TPM volumes would open at the next boot
/// [test-tpm-volumes-by-boot].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeTrial {
    /// The running configuration with only these volumes added.
    pub configuration: Rendered,
    /// Their IDs.
    pub volumes: Vec<String>,
}

impl Update {
    /// Returns the parts that remove or replace a value. A replacement may be the loss of a
    /// setting, which falls back to its default.
    pub fn lost_parts(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| part.before.is_some())
    }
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
    /// Adds a patch, or replaces the patch with the same name.
    pub fn set_patch(&mut self, patch: TalosConfigPatch) {
        let name = &patch.metadata.name;
        self.patches.retain(|stored| stored.metadata.name != *name);
        self.patches.push(patch);
    }

    /// Renders the configuration of the machine. `current` is the configuration that the machine
    /// runs, if it was read. The result keeps the versions in `current`, because only operations
    /// change versions. The exception is an unproven tag from a patch [unproven-tags-go-back].
    pub fn render(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
    ) -> Result<Config, ConfigurationError> {
        self.render_using(current, secrets, &TestedPatches::default())
    }

    /// Like [`Self::render`], but skips the tests of patches that `tested` has already seen pass.
    /// Use this for many renders with the same patches.
    pub fn render_using(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> Result<Config, ConfigurationError> {
        let (config, _) = self.render_keeping(current, secrets, tested)?;
        Ok(config)
    }

    /// Like [`Self::render_using`], and also returns the settings that stay as `current` has them.
    fn render_keeping(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> Result<(Config, Vec<Kept>), ConfigurationError> {
        let patches = self.parse_patches(tested)?;
        let declared = self
            .render_with(current, secrets, &patches)
            .map_err(|error| self.conceal(error.into()))?;
        Ok(match current {
            Some(current) => kept::apply(
                &self.cluster.spec,
                &self.machine,
                || self.concealed(),
                current,
                declared,
            ),
            None => (declared, Vec::new()),
        })
    }

    /// Returns the parts of the patches that no message may contain.
    pub fn concealed(&self) -> Concealed {
        patch_text::concealed(self.patches.iter().map(|patch| &patch.spec))
    }

    /// Hides the concealed values of the patches in the text of an error.
    fn conceal(&self, error: ConfigurationError) -> ConfigurationError {
        let concealed = self.concealed();
        if let ConfigurationError::Patch { name, reason } = error {
            let reason = concealed.message(&reason);
            return ConfigurationError::Patch { name, reason };
        }
        let original = error.to_string();
        let message = concealed.message(&original);
        if message == original {
            error
        } else {
            ConfigurationError::Unusable(message)
        }
    }

    /// Like [`Self::render`], but fails if the patches do not give a complete configuration, or
    /// delete an encryption key that `current` has. Other problems do not keep the result from
    /// being shown, because a machine that was not read may already run with them.
    pub fn render_complete(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
    ) -> Result<Config, ConfigurationError> {
        self.render_complete_using(current, secrets, &TestedPatches::default())
    }

    /// Like [`Self::render_complete`], but skips the tests of patches that `tested` has already
    /// seen pass.
    pub fn render_complete_using(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> Result<Config, ConfigurationError> {
        let config = self.render_using(current, secrets, tested)?;
        self.refuse_new_finding(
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

    /// Fails if a configuration repeats a Pod Security exemption or a key slot. Admission allows a
    /// repeat, because a renamed patch exists twice for a moment. But no machine can run with it.
    pub fn refuse_repeats(
        &self,
        config: &Config,
        secrets: &Secrets,
    ) -> Result<(), ConfigurationError> {
        let repeats = ichor_machineconfig::repeated_items(config);
        self.refuse_new_finding(|finding| repeats.contains(finding), None, config, secrets)
    }

    /// Renders the first configuration of the machine. Fails if a patch selects a different
    /// installation disk than the disk that a person has confirmed, or has a harmful value.
    pub fn render_first(&self, secrets: &Secrets) -> Result<Rendered, ConfigurationError> {
        self.render_first_with_claims(secrets)
            .map(|(rendered, _)| rendered)
    }

    /// Like [`Self::render_first`], but also returns the machine's addresses, so that the caller
    /// can compare them with the addresses of other machines.
    pub fn render_first_with_claims(
        &self,
        secrets: &Secrets,
    ) -> Result<(Rendered, Vec<Claim>), ConfigurationError> {
        let first = self.render_first_despite_harm(secrets)?;
        match first.harm {
            Some(harm) => Err(harm),
            None => Ok((first.rendered, first.claims)),
        }
    }

    /// Like [`Self::render_first_with_claims`], but a harmful value is no error. This is for a
    /// machine that already runs the objects, and for its replacement in a restore, when nobody
    /// can correct a patch.
    pub fn render_first_despite_harm(
        &self,
        secrets: &Secrets,
    ) -> Result<First, ConfigurationError> {
        let config = self.render(None, secrets)?;
        self.refuse_other_disk(&config, secrets)?;
        let claims = self.check_render(None, &config, secrets)?;
        let concealed = self.concealed().with_digests(secrets);
        Ok(First {
            rendered: Rendered::new(&config, concealed),
            claims,
            harm: self.refuse_new_harm(None, &config, secrets).err(),
        })
    }

    /// Fails if a patch lets the first configuration `config` select another disk than `spec.install`,
    /// which a person has confirmed [one-certain-disk].
    pub fn refuse_other_disk(
        &self,
        config: &Config,
        secrets: &Secrets,
    ) -> Result<(), ConfigurationError> {
        let unpatched = self.render_unpatched(None, secrets)?;
        let has_problem = |config: &Config| {
            install_disk(config) != install_disk(&unpatched)
                && !selects_confirmed_disk(&self.machine, config)
        };
        if !has_problem(config) {
            return Ok(());
        }
        let problem = "it may select a different installation disk than spec.install of the TalosMachine; remove the disk from the patch, or name the same disk by its serial number";
        Err(self.blame_patch(problem, has_problem, None, secrets))
    }

    /// Renders the configuration for a machine that runs `current`, checks it, and compares it with
    /// `current`.
    pub fn update(
        &self,
        current: &Config,
        secrets: &Secrets,
    ) -> Result<Update, ConfigurationError> {
        self.update_using(current, secrets, &TestedPatches::default())
    }

    /// Like [`Self::update`], but skips the tests of patches that `tested` has already seen pass.
    /// Use this for many machines with the same patches.
    pub(crate) fn update_using(
        &self,
        current: &Config,
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> Result<Update, ConfigurationError> {
        let (config, kept) = self.render_keeping(Some(current), secrets, tested)?;
        let mut config = config.keep_unknown(current);
        let is_control_plane = self.machine.is_control_plane();
        rotation::keep_cas_if_served_last(&self.cluster, is_control_plane, current, &mut config);
        self.refuse_new_harm(Some(current), &config, secrets)?;
        Ok(Update {
            added: self.check_render(Some(current), &config, secrets)?,
            kept,
            ..self.compare(current, config, secrets, tested)
        })
    }

    /// Returns the update from `current` to `declared`, which is a render of these objects. Unlike
    /// [`Self::update`], this checks neither the render nor its addresses.
    pub(crate) fn compare(
        &self,
        current: &Config,
        declared: Config,
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> Update {
        let concealed = self.concealed();
        // Give each hidden value its own digest. Otherwise, accepting one hidden value would also
        // accept every other [accept-risky-changes].
        let concealed_with_digests = concealed.clone().with_digests(secrets);
        let Assessment {
            config,
            differences,
            has_inherited_effects,
            assumed_disk,
        } = Assessment::of(
            &self.machine,
            &LastChange::of(&self.machine),
            current,
            declared,
            &concealed_with_digests,
        );
        let mut risks = Risks::of(
            &self.cluster,
            &self.machine,
            current,
            &config,
            &differences,
            &concealed_with_digests,
        );
        let rotated_fields = rotation::replaceable_fields(&self.cluster, current);
        risks.keys.retain(|field| !rotated_fields.contains(field));
        // Try mode is for changes of the network, and for the control planes of the cluster in
        // which Ichor runs [try-network-changes] [try-the-only-api-server].
        let is_own_control_plane =
            self.machine.is_control_plane() && reach::runs_ichor(&self.cluster);
        let locks_tpm = self
            .machine
            .talos_version()
            .is_some_and(|version| Feature::TpmLock.is_in(version));
        let volume_trial = (is_own_control_plane && locks_tpm)
            .then(|| volumes::with_new_volumes(current, &config))
            .flatten()
            .map(|(tried, volumes)| {
                Box::new(VolumeTrial {
                    configuration: Rendered::new(&tried, concealed.clone()),
                    volumes,
                })
            });
        let mut rendered = Rendered::new(&config, concealed);
        let mut parts = Vec::new();
        if !differences.is_empty() {
            let inventory = Inventory::of(&config);
            parts = inventory.since(&Inventory::of(current));
            parts.extend(Part::of_tags(current, &config));
            rendered.inventory = Arc::new(inventory.into());
        }
        let render_without = |patch: &TalosConfigPatch| {
            let mut others = self.clone();
            others
                .patches
                .retain(|other| other.metadata.name != patch.metadata.name);
            others.render_using(Some(current), secrets, tested).ok()
        };
        let has_patched_image = self.has_patched_image(&config, secrets, tested);
        let mut tried_sections = Vec::new();
        if risks.network.is_some() || is_own_control_plane {
            tried_sections.extend(parts.iter().map(|part| sections::of(&part.path)));
            tried_sections.dedup();
        }
        Update {
            missing_release: (!differences.is_empty())
                .then(|| missing_release(&self.machine, &config))
                .flatten(),
            new_tpm_volumes: volumes::with_added_tpm_key(current, &config),
            volume_trial,
            has_patched_image,
            sources: sources::of(&self.cluster, &self.machine, &self.patches, &self.storages),
            tried_patches: reboot_cause::causing_patches(
                &self.patches,
                render_without,
                &tried_sections,
                &parts,
            ),
            reboot_cause: reboot_cause::describe(
                &self.patches,
                render_without,
                &differences,
                &parts,
            ),
            rendered,
            parts,
            risks,
            corrections: corrections(&self.machine, &differences, |rewrite| {
                self.diff_from_rewritten(rewrite, current, &config, secrets)
            }),
            differences,
            added: Vec::new(),
            shared: Vec::new(),
            kept: Vec::new(),
            has_inherited_effects,
            unconfirmed_disk: assumed_disk,
        }
    }

    /// Whether the installer image in `config` comes from a patch.
    fn has_patched_image(
        &self,
        config: &Config,
        secrets: &Secrets,
        tested: &TestedPatches,
    ) -> bool {
        let Some(image) = install_image(config) else {
            return false;
        };
        if !self
            .patches
            .iter()
            .any(|patch| patch.spec.patch.contains(image))
        {
            return false;
        }
        // A patch may mention the image only in a comment, while `config` has kept the image from
        // the machine. A render without the machine's configuration tells the two cases apart.
        self.render_using(None, secrets, tested)
            .ok()
            .is_none_or(|first| install_image(&first) == Some(image))
    }

    /// Renders the configuration with rewritten patches, and returns how `config` differs from that.
    fn diff_from_rewritten(
        &self,
        rewrite: Rewrite,
        current: &Config,
        config: &Config,
        secrets: &Secrets,
    ) -> Vec<Difference> {
        let mut patches = self
            .parse_patches(&TestedPatches::default())
            .unwrap_or_default();
        let mut is_rewritten = false;
        for (_, patch) in &mut patches {
            if let Some(rewritten) = rewrite(patch) {
                *patch = Rc::new(rewritten);
                is_rewritten = true;
            }
        }
        if is_rewritten && let Ok(other) = self.render_with(Some(current), secrets, &patches) {
            self.concealed().diff(&other, config)
        } else {
            Vec::new()
        }
    }

    /// Renders the configuration without patches, and again after each patch. Each result comes
    /// with the name of the last patch that was applied. Renders that fail are left out.
    pub(super) fn layers(
        &self,
        secrets: &Secrets,
    ) -> Result<Vec<(Option<String>, Config)>, ConfigurationError> {
        let patches = self.parse_patches(&TestedPatches::default())?;
        let layers = (0..=patches.len()).filter_map(|count| {
            let (applied, _) = patches.split_at(count);
            let config = self.render_with(None, secrets, applied).ok()?;
            Some((applied.last().map(|(stored, _)| stored.name_any()), config))
        });
        Ok(layers.collect())
    }

    /// Returns the number of deletions in the patches that find nothing to delete.
    pub(crate) fn count_skipped_deletions(&self, secrets: &Secrets) -> usize {
        let patches = self
            .parse_patches(&TestedPatches::default())
            .unwrap_or_default();
        self.render_noting(None, secrets, &patches)
            .map_or(0, |(_, skipped)| skipped.len())
    }

    /// Renders the configuration without the patches.
    pub fn render_unpatched(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
    ) -> Result<Config, ConfigurationError> {
        Ok(self.render_with(current, secrets, &[])?)
    }

    /// Fails if `config` has a problem that `current` does not have [check-the-render]. Returns the
    /// addresses that `config` adds.
    fn check_render(
        &self,
        current: Option<&Config>,
        config: &Config,
        secrets: &Secrets,
    ) -> Result<Vec<Claim>, ConfigurationError> {
        self.refuse_new_finding(
            |finding| finding.weight >= Weight::Dependent,
            current,
            config,
            secrets,
        )?;
        self.refuse_deleted_key(current, config, secrets)?;
        let preexisting = current.map_or_default(|current| claims(&self.machine, current));
        Ok(claims(&self.machine, config)
            .difference(&preexisting)
            .copied()
            .collect())
    }

    /// Fails if `config` has a harmful value that `current` does not have. The error names the
    /// patch that causes the harm.
    fn refuse_new_harm(
        &self,
        current: Option<&Config>,
        config: &Config,
        secrets: &Secrets,
    ) -> Result<(), ConfigurationError> {
        // A render with placeholders is a check of files, whose variables are replaced later.
        let variables = if secrets.are_placeholders() {
            Variables::Pending
        } else {
            Variables::Literal
        };
        // In maintenance mode, a machine reports the version of its boot medium.
        let running = current.and(self.machine.talos_version());
        let check = harmful::Check::new(&self.cluster.spec, running, &self.patches, variables);
        let harms = |config: &Config| {
            let mut harms = match current {
                Some(_) => check.harms(config),
                None => check.harms_of_first(config),
            };
            harms.extend(skew::newer_than_api_server(config));
            harms
        };
        let preexisting: HashSet<_> = current
            .into_iter()
            .flat_map(harms)
            .map(|harm| harm.identity)
            .collect();
        let new = harms(config)
            .into_iter()
            .find(|harm| !preexisting.contains(&harm.identity));
        let Some(new) = new else {
            return Ok(());
        };
        let has_problem = |config: &Config| {
            harms(config)
                .iter()
                .any(|harm| harm.identity == new.identity)
        };
        Err(self.conceal(self.blame_patch(&new.text, has_problem, current, secrets)))
    }

    /// Fails if a patch deletes an encryption key that the machine has. For a new machine, the keys
    /// of the secrets bundle count instead.
    ///
    /// The tests of a patch cannot find this, because no sample configuration has every key. If the
    /// bundle itself lacks a key, [`Risks`] reports that instead.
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
        Err(self.blame_patch(problem, has_problem, current, secrets))
    }

    /// Fails with the first finding in `config` that `is_refused` selects and that `current` does
    /// not have. The error names the patch that causes the finding.
    fn refuse_new_finding(
        &self,
        is_refused: impl Fn(&Finding) -> bool,
        current: Option<&Config>,
        config: &Config,
        secrets: &Secrets,
    ) -> Result<(), ConfigurationError> {
        let preexisting: HashSet<_> = current
            .into_iter()
            .flat_map(findings)
            .map(|finding| finding.text)
            .collect();
        let new = findings_allowing(config, &patch_text::allowed_by(&self.patches))
            .into_iter()
            .find(|finding| is_refused(finding) && !preexisting.contains(&finding.text));
        let Some(new) = new else {
            return Ok(());
        };
        let has_problem =
            |config: &Config| findings(config).iter().any(|found| found.text == new.text);
        let problem = patch_text::with_file_sources(&new, config, &self.patches);
        Err(self.conceal(self.blame_patch(&problem, has_problem, current, secrets)))
    }

    /// Returns an error that names the patch with which `problem` first appears. It names no patch
    /// if the unpatched configuration already has the problem.
    fn blame_patch(
        &self,
        problem: &str,
        has_problem: impl Fn(&Config) -> bool,
        current: Option<&Config>,
        secrets: &Secrets,
    ) -> ConfigurationError {
        let patches = self
            .parse_patches(&TestedPatches::default())
            .unwrap_or_default();
        // Bisect for the smallest number of patches that gives the problem.
        let counts: Vec<_> = (0..patches.len()).collect();
        let patch_count = counts.partition_point(|count| {
            let (applied, _) = patches.split_at(*count);
            let config = self.render_with(current, secrets, applied);
            !config.is_ok_and(|config| has_problem(&config))
        });
        let (applied, _) = patches.split_at(patch_count);
        match applied.last() {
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
        let (config, _) = self.render_noting(current, secrets, patches)?;
        Ok(config)
    }

    /// Renders the configuration, and also returns the deletions that were skipped.
    fn render_noting(
        &self,
        current: Option<&Config>,
        secrets: &Secrets,
        patches: &[Tested<'_>],
    ) -> Result<(Config, Vec<Skipped>), RenderError> {
        let patches = patches.iter().map(|(stored, patch)| RankedPatch {
            priority: stored.spec.priority,
            name: stored.metadata.name.as_deref().unwrap_or_default(),
            patch,
        });
        let volumes: Vec<_> = self
            .storages
            .iter()
            .flat_map(|storage| &storage.spec.volumes)
            .collect();
        // If nothing was read from the machine, assume that it runs the Kubernetes version of the
        // spec. An older image in a patch then gets that version, like the other components.
        let declared = self.cluster.spec.kubernetes_version.as_str();
        let assumed = current.is_none().then_some(declared);
        let proven =
            current.and_then(|running| tags::with_proven_tags(running, &self.machine, declared));
        let running = Running {
            kubernetes: self.machine.kubernetes_version().or(assumed),
            config: proven.as_ref().or(current),
        };
        ichor_machineconfig::render_noting(&Input {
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

/// Returns the installer image in a configuration.
pub fn install_image(config: &Config) -> Option<&str> {
    settings(config, &INSTALL_IMAGE)
        .filter_map(|image| image?.as_str())
        .find(|image| !image.is_empty())
}

/// Returns the value of each setting in `fields`, which are pairs of a document kind and a JSON
/// pointer.
fn settings<'a>(
    config: &'a Config,
    fields: &'a [(&str, &str)],
) -> impl Iterator<Item = Option<&'a Value>> {
    fields
        .iter()
        .map(move |(kind, pointer)| find(config, kind, pointer))
}

#[cfg(test)]
#[path = "configuration_tests.rs"]
pub(crate) mod tests;
