//! Predicts the change of one machine, with the renders and the rules of its reconciler.

use super::origins::Origins;
use super::prediction::{Edit, Predictor, add_holds};
use super::upgrades::Upgrades;
use super::{Change, Membership, Setting, Side, assumed, released};
use crate::Parsed;
use crate::common::text::listed;
use crate::config::configuration::{ConfigurationError, Objects};
use crate::config::fleet::{Fleet, are_contested, may_delete};
use crate::config::patch_text::concealed_from_reader;
use crate::config::tested::TestedPatches;
use crate::machines::patches::checked::Among;
use crate::machines::{Reading, Stored, condition_of, expected};
use crate::talos::settings::NodeSettings;
use ichor_crds::conditions::NEEDS_REBOOT;
use ichor_crds::{TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{Config, DIFFERENCES_MAX, Secrets};
use kube::ResourceExt as _;
use std::collections::BTreeSet;
use std::sync::Arc;

const LEAVES_LATER: &str = "The machine loses these settings while it still runs. Delete its patches and TalosStorages in a later commit, after ichor machine remove";

/// What all machines of a forecast share.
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
    pub(super) fn of_running(&self, was: &TalosMachine, machine: &TalosMachine) -> Change {
        let mut change = Change {
            unknown: released::of_machine(
                (was, &self.old.cluster.spec),
                (machine, &self.new.cluster.spec),
            ),
            ..Change::default()
        };
        if self.new.unlisted.contains(&machine.name_any()) {
            change.membership = Membership::Unlisted;
        }
        self.upgrades.add(&mut change, was, machine, &self.secrets);
        if self.new.cluster.is_managed() {
            change.unknown.extend(self.changed_secrets(was, machine));
            change.error = self.update(&mut change, was, machine).err();
            change.settings.extend(node_settings(was, machine));
        }
        change
    }

    /// Returns the change of a machine that the commit approves.
    pub(super) fn of_new(&self, machine: &TalosMachine) -> Change {
        if machine.spec.adopted || !self.new.cluster.is_managed() {
            let unknown = vec!["whether the machine runs these objects".to_owned()];
            return Change {
                unknown,
                ..Change::of(Membership::Adopted)
            };
        }
        let mut change = Change::of(Membership::Installed);
        change.error = self.install(&mut change, machine).err();
        change
    }

    fn install(&self, change: &mut Change, machine: &TalosMachine) -> Result<(), String> {
        let objects = self.new.objects(machine);
        let (first, added) = match self.among().first(&objects) {
            Ok(first) => first,
            Err(why) => {
                return excuse(
                    change,
                    self.new,
                    machine,
                    objects.first(&self.secrets).is_err(),
                    why,
                );
            }
        };
        if are_contested(machine, &added, &self.new.patches.iter()) {
            self.fleet
                .check_first(machine, &added)
                .map_err(|error| describe(&objects, &error))?;
        }
        let facts = self
            .predictor
            .facts(machine, Reading::Maintenance(Box::default()));
        add_holds(change, expected::of_first(facts, first));
        Ok(())
    }

    fn update(
        &self,
        change: &mut Change,
        was: &TalosMachine,
        machine: &TalosMachine,
    ) -> Result<(), String> {
        let before = self.old.objects(was);
        let after = self.new.objects(machine);
        if deletions(&before) != deletions(&after) && !self.new.unread(machine).is_empty() {
            change
                .unknown
                .push("whether a deletion concerns a setting from an unread Secret".to_owned());
        }
        let current = match before.render_using(None, &self.secrets, &self.tested) {
            Ok(current) => current,
            Err(error) => {
                let may_be_solved = matches!(error, ConfigurationError::Render(_));
                return excuse(
                    change,
                    self.old,
                    was,
                    may_be_solved,
                    format!("in the old objects, {error}"),
                );
            }
        };
        let mut update = match after.update_using(&current, &self.secrets, &self.tested) {
            Ok(update) => self.among().check(&after, &current, update)?,
            Err(error) => return excuse(change, self.new, machine, true, error.to_string()),
        };
        if update.differences.is_empty() {
            return Ok(());
        }
        if are_contested(machine, &update.added, &self.new.patches.iter()) {
            update.shared = self
                .fleet
                .check_update(machine, &update)
                .map_err(|error| describe(&after, &error))?;
        }
        let next = Config::parse(update.rendered.text()).map_err(|error| error.without_names())?;
        let edit = Edit {
            objects: [&before, &after],
            configs: [&current, &next],
            staged: condition_of(was, NEEDS_REBOOT).map(|staged| staged.message.as_str()),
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
            change.warnings.push(LEAVES_LATER.to_owned());
        }
        self.predictor.predict(change, machine, &edit, update);
        Ok(())
    }

    /// Names the unread patches, unless the machine gets the same ones as before.
    fn changed_secrets(&self, was: &TalosMachine, machine: &TalosMachine) -> Option<String> {
        let before = self.old.unread(was);
        let after = self.new.unread(machine);
        if before
            .iter()
            .map(|(_, state)| state)
            .eq(after.iter().map(|(_, state)| state))
        {
            return None;
        }
        let edited = before
            .iter()
            .chain(&after)
            .filter(|patch| !(before.contains(patch) && after.contains(patch)));
        let names: BTreeSet<String> = edited.map(|(name, _)| name.clone()).collect();
        Some(format!(
            "the effect of patch {}, whose Secret is encrypted or missing",
            listed(&Vec::from_iter(names))
        ))
    }

    fn among(&self) -> Among<'_, std::slice::Iter<'_, TalosConfigPatch>, impl Fn() -> Vec<Stored>> {
        Among {
            patches: self.new.patches.iter(),
            machines: || self.machines.clone(),
            secrets: &self.secrets,
        }
    }
}

/// Turns an error into an unknown effect, if a patch that was not read may solve it.
fn excuse(
    change: &mut Change,
    side: &Side,
    machine: &TalosMachine,
    may_be_solved: bool,
    why: String,
) -> Result<(), String> {
    if !may_be_solved || side.unread(machine).is_empty() {
        return Err(why);
    }
    change
        .unknown
        .push(format!("whether a patch in a Secret solves this: {why}"));
    Ok(())
}

fn deletions(objects: &Objects) -> BTreeSet<&String> {
    objects
        .patches
        .iter()
        .map(|patch| &patch.spec.patch)
        .filter(|text| may_delete(text))
        .collect()
}

fn describe(objects: &Objects, error: &ConfigurationError) -> String {
    objects.concealed().message(&error.to_string())
}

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

/// Compares the labels that Ichor sets on the Node of a worker. They are in no configuration.
fn node_settings(was: &TalosMachine, machine: &TalosMachine) -> Vec<Setting> {
    let old = NodeSettings::of(&was.spec).labels;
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

/// In a migration, the encryption keys move into their document. The sample has two, and their lines would look like a loss.
fn omit_sample_keys(settings: &mut Vec<Setting>) {
    if settings
        .iter()
        .any(|setting| setting.path == "document KubeEtcdEncryptionConfig")
    {
        settings.retain(|setting| !setting.path.ends_with("EncryptionSecret"));
    }
}
