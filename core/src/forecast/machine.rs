//! Predicts how a commit changes one machine, by calling the renderer and the rules of the machine
//! reconciler.

use super::origins::Origins;
use super::prediction::{Edit, Predictor, add_holds};
use super::upgrades::Upgrades;
use super::{Change, Membership, Setting, Side, assumed, unblocking};
use crate::HasConditions as _;
use crate::Parsed;
use crate::common::text::listed;
use crate::config::configuration::{ConfigurationError, Objects};
use crate::config::fleet::{Fleet, may_conflict, may_delete};
use crate::config::patch_text::concealed_from_reader;
use crate::config::tested::TestedPatches;
use crate::machines::patches::checked::Among;
use crate::machines::{Reading, Stored, expected};
use crate::talos::settings::NodeSettings;
use ichor_crds::conditions::NEEDS_REBOOT;
use ichor_crds::{TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{Config, DIFFERENCES_MAX, Secrets};
use kube::ResourceExt as _;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The warning for a commit that deletes the file of a machine together with its patches or
/// storages.
const UNLISTED_MACHINE_WARNING: &str = "The machine loses these settings while it still runs. Delete its patches and TalosStorages in a later commit, after ichor machine remove";

/// The two states of a cluster, and the data that the predictions for all its machines share.
pub(super) struct Commit<'a> {
    old: &'a Side,
    new: &'a Side,
    predictor: Predictor,
    machines: Vec<Stored>,
    tested: TestedPatches,
    fleet: Fleet<'a>,
    secrets: Secrets,
    origins: Origins,
    upgrades: Upgrades<'a>,
}

impl<'a> Commit<'a> {
    pub(super) fn new(old: &'a Side, new: &'a Side) -> Self {
        let machines: Vec<Stored> = new
            .machines
            .iter()
            .map(|machine| Arc::new(Parsed::from(machine.clone())))
            .collect();
        let patches = old.patches.iter().chain(&new.patches);
        let mut concealed = concealed_from_reader(patches.map(|patch| &patch.spec));
        for machine in &new.machines {
            concealed.reveal_value(&serde_json::json!(machine.spec.network));
        }
        Self {
            old,
            new,
            predictor: Predictor::new(assumed::cluster(old, new), &new.machines, new.declared),
            tested: TestedPatches::default(),
            machines,
            fleet: Fleet::new(&new.cluster, &new.machines, &new.patches, &new.storages),
            secrets: Secrets::placeholders("sample"),
            origins: Origins::new(concealed),
            upgrades: Upgrades::new(old, new),
        }
    }

    /// Returns the change of a machine that runs the old objects.
    pub(super) fn change_of_running(
        &self,
        old_machine: &TalosMachine,
        machine: &TalosMachine,
    ) -> Change {
        let mut change = Change {
            unknown: unblocking::by_machine_edits(
                old_machine,
                &self.old.cluster.spec,
                machine,
                &self.new.cluster.spec,
                self.old.in_sync.contains(&machine.name_any()),
            ),
            ..Change::default()
        };
        if self.new.unlisted.contains(&machine.name_any()) {
            change.membership = Membership::Unlisted;
        }
        self.upgrades
            .add(&mut change, old_machine, machine, &self.secrets);
        if self.new.cluster.is_managed() {
            change
                .unknown
                .extend(self.describe_unread_edits(old_machine, machine));
            change.error = self.predict_update(&mut change, old_machine, machine).err();
            change
                .settings
                .extend(node_label_changes(old_machine, machine));
        }
        change
    }

    /// Returns the change of a machine that the commit approves.
    pub(super) fn change_of_new(&self, machine: &TalosMachine) -> Change {
        if machine.spec.adopted || !self.new.cluster.is_managed() {
            let unknown = vec!["whether the machine runs these objects".to_owned()];
            return Change {
                unknown,
                ..Change::of(Membership::Adopted)
            };
        }
        let mut change = Change::of(Membership::Installed);
        change.error = self.predict_install(&mut change, machine).err();
        change
    }

    /// Adds to `change` what would hold the first configuration of a new machine. The error says
    /// why the machine gets no configuration.
    fn predict_install(&self, change: &mut Change, machine: &TalosMachine) -> Result<(), String> {
        let objects = self.new.objects(machine);
        let (first, added) = match self.among().first(&objects) {
            Ok(first) => first,
            Err(why) => {
                // An unread patch may complete a render that fails. It cannot solve a conflict
                // with other objects.
                let patch_may_solve_it = objects.render_first_with_claims(&self.secrets).is_err();
                return fail_unless_unread_patch(
                    change,
                    self.new,
                    machine,
                    patch_may_solve_it,
                    why,
                );
            }
        };
        if may_conflict(machine, &added, &self.new.patches.iter()) {
            self.fleet
                .check_first(machine, &added)
                .map_err(|error| concealed_message(&objects, &error))?;
        }
        let facts = self
            .predictor
            .facts(machine, Reading::Maintenance(Box::default()));
        add_holds(change, expected::first_configuration_holds(facts, first));
        Ok(())
    }

    /// Adds to `change` the settings that differ on a running machine, and how they take effect.
    /// The error says why the machine gets no configuration.
    fn predict_update(
        &self,
        change: &mut Change,
        old_machine: &TalosMachine,
        machine: &TalosMachine,
    ) -> Result<(), String> {
        let before = self.old.objects(old_machine);
        let after = self.new.objects(machine);
        if deleting_patches(&before) != deleting_patches(&after)
            && !self.new.unread_patches(machine).is_empty()
        {
            change
                .unknown
                .push("whether a deletion concerns a setting from an unread Secret".to_owned());
        }
        let current = match before.render_using(None, &self.secrets, &self.tested) {
            Ok(current) => current,
            Err(error) => {
                let patch_may_solve_it = matches!(error, ConfigurationError::Render(_));
                return fail_unless_unread_patch(
                    change,
                    self.old,
                    old_machine,
                    patch_may_solve_it,
                    format!("in the old objects, {error}"),
                );
            }
        };
        let mut update = match after.update_using(&current, &self.secrets, &self.tested) {
            Ok(update) => self.among().check(&after, &current, update)?,
            Err(error) => {
                return fail_unless_unread_patch(
                    change,
                    self.new,
                    machine,
                    true,
                    error.to_string(),
                );
            }
        };
        if update.differences.is_empty() {
            return Ok(());
        }
        if may_conflict(machine, &update.added, &self.new.patches.iter()) {
            update.shared = self
                .fleet
                .check_update(machine, &update)
                .map_err(|error| concealed_message(&after, &error))?;
        }
        let next = Config::parse(update.rendered.text()).map_err(|error| error.without_names())?;
        let edit = Edit {
            objects: [&before, &after],
            configs: [&current, &next],
            pending: old_machine
                .condition(NEEDS_REBOOT)
                .map(|pending| pending.message.as_str()),
        };
        change.settings =
            self.origins
                .settings(edit.objects, edit.configs, &self.secrets, &self.tested);
        if change.settings.len() >= DIFFERENCES_MAX {
            change
                .unknown
                .push(format!("the differences after the first {DIFFERENCES_MAX}"));
        }
        omit_sample_keys(&mut change.settings);
        if change.membership == Membership::Unlisted && loses_objects(&before, &after) {
            change.warnings.push(UNLISTED_MACHINE_WARNING.to_owned());
        }
        self.predictor.predict(change, machine, &edit, update);
        Ok(())
    }

    /// Describes the unread patches that the commit changes for a machine. Their effect is unknown.
    /// Returns `None` if the machine gets the same unread patches in the same order as before.
    fn describe_unread_edits(
        &self,
        old_machine: &TalosMachine,
        machine: &TalosMachine,
    ) -> Option<String> {
        let before = self.old.unread_patches(old_machine);
        let after = self.new.unread_patches(machine);
        let old_inputs = before.iter().map(|patch| &patch.inputs);
        let new_inputs = after.iter().map(|patch| &patch.inputs);
        if old_inputs.eq(new_inputs) {
            return None;
        }
        let names: BTreeSet<String> = before
            .iter()
            .chain(&after)
            .filter(|patch| !(before.contains(patch) && after.contains(patch)))
            .map(|patch| patch.name.clone())
            .collect();
        Some(format!(
            "the effect of patch {}, whose Secret is encrypted or missing",
            listed(&Vec::from_iter(names))
        ))
    }

    /// Returns the other objects of the cluster, against which a rendered configuration is checked.
    fn among(&self) -> Among<'_, std::slice::Iter<'_, TalosConfigPatch>, impl Fn() -> Vec<Stored>> {
        Among {
            patches: self.new.patches.iter(),
            machines: || self.machines.clone(),
            secrets: &self.secrets,
        }
    }
}

/// Returns `why` as an error, unless the machine has an unread patch that may solve the problem. In
/// that case, adds the problem to the unknown effects of `change` instead.
fn fail_unless_unread_patch(
    change: &mut Change,
    side: &Side,
    machine: &TalosMachine,
    patch_may_solve_it: bool,
    why: String,
) -> Result<(), String> {
    if !patch_may_solve_it || side.unread_patches(machine).is_empty() {
        return Err(why);
    }
    change
        .unknown
        .push(format!("whether a patch in a Secret solves this: {why}"));
    Ok(())
}

/// Returns the texts of the patches that may delete a setting.
fn deleting_patches(objects: &Objects) -> BTreeSet<&String> {
    objects
        .patches
        .iter()
        .map(|patch| &patch.spec.patch)
        .filter(|text| may_delete(text))
        .collect()
}

fn concealed_message(objects: &Objects, error: &ConfigurationError) -> String {
    objects.concealed().message(&error.to_string())
}

/// Whether a patch or a storage no longer applies to the machine.
fn loses_objects(before: &Objects, after: &Objects) -> bool {
    let names = |objects: &Objects| -> BTreeSet<String> {
        let patches = objects
            .patches
            .iter()
            .map(|patch| format!("patch {}", patch.name_any()));
        let storages = objects
            .storages
            .iter()
            .map(|storage| format!("storage {}", storage.name_any()));
        patches.chain(storages).collect()
    };
    !names(before).is_subset(&names(after))
}

/// Returns the changes of the labels that Ichor sets on the Node of a worker. These labels are not
/// part of the machine configuration, so comparing the renders misses them.
fn node_label_changes(old_machine: &TalosMachine, machine: &TalosMachine) -> Vec<Setting> {
    let old = NodeSettings::of(&old_machine.spec).labels;
    let new = NodeSettings::of(&machine.spec).labels;
    let edited: BTreeSet<&String> = old
        .keys()
        .chain(new.keys())
        .filter(|key| old.get(*key) != new.get(*key))
        .collect();
    let setting = |key: &String| Setting {
        path: format!("Node label {key}"),
        note: None,
        old: old.get(key).cloned(),
        new: new.get(key).cloned(),
        sources: Vec::new(),
    };
    edited.into_iter().map(setting).collect()
}

/// Omits the etcd encryption keys from the settings if a migration moves them into their own
/// document. The sample secrets have two such keys, and the lines that remove them from the old
/// place would look like a loss.
fn omit_sample_keys(settings: &mut Vec<Setting>) {
    if settings
        .iter()
        .any(|setting| setting.path == "document KubeEtcdEncryptionConfig")
    {
        settings.retain(|setting| !setting.path.ends_with("EncryptionSecret"));
    }
}
