//! Renders a member from planned and stored objects, and compares the result with what it runs.

use super::{Cause, Derived, Described, Input, Member, patches, remedies, specs};
use crate::config::configuration::Objects;
use crate::config::target::applies;
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{
    Circumstances, Config, Patch, Protected, Setting, contract_of, derive, patch_text,
    protected_changes, sample,
};
use kube::ResourceExt;
use std::collections::HashMap;

const UNEXPRESSED: &str =
    "No patch gives these values. Change them with talosctl edit machineconfig";

/// The stored objects that determine configurations.
pub(super) struct Renderer<'a> {
    input: &'a Input<'a>,
    /// The patches that stay.
    kept: &'a [&'a TalosConfigPatch],
    machines: HashMap<&'a str, &'a TalosMachine>,
    labels: specs::SharedLabels,
}

impl<'a> Renderer<'a> {
    pub(super) fn new(input: &'a Input<'a>, kept: &'a [&'a TalosConfigPatch]) -> Self {
        let machines = input.stored.machines.iter();
        let machines = machines.map(|it| (it.spec.identity.uuid.as_str(), it));
        Self {
            input,
            kept,
            machines: machines.collect(),
            labels: specs::SharedLabels::of(input.members),
        }
    }

    /// Returns the stored object with the UUID of a member.
    pub(super) fn stored(&self, member: &Member) -> Option<&'a TalosMachine> {
        self.machines.get(member.identity.uuid.as_str()).copied()
    }

    /// Returns the patches that stay.
    pub(super) fn kept(&self) -> &'a [&'a TalosConfigPatch] {
        self.kept
    }

    /// Returns the objects of a member whose spec has only what it must have.
    pub(super) fn plain_objects(&self, cluster: &TalosCluster, member: &Member) -> Option<Objects> {
        let machine = specs::machine(self.input, cluster, member, self.stored(member));
        Some(self.objects(cluster, &machine.ok()?))
    }

    /// Whether the member has an approved object that is known to describe it. Then any difference is a change that a person wants, or drift.
    pub(super) fn is_known(&self, cluster: &TalosCluster, member: &Member) -> bool {
        self.stored(member).is_some_and(|machine| {
            let status = machine.status.as_ref();
            let has_record =
                status.is_some_and(|it| it.applied_at.is_some() || it.matched_at.is_some());
            machine.is_approved()
                && (has_record
                    || self.input.only_adds
                    || self.verify(cluster, member, machine, &[]).is_ok())
        })
    }

    /// Finds the object of a member and its other settings, if patches can have them.
    pub(super) fn describe<'m>(
        &self,
        cluster: &TalosCluster,
        member: &'m Member,
    ) -> Result<Described<'m>, Cause> {
        let described = self.draft(cluster, member)?;
        let Described {
            machine, settings, ..
        } = &described;
        let mut objects = self.objects(cluster, machine);
        if !settings.is_empty() {
            let text = patch_text(settings);
            objects.patches.push(patches::trial(cluster, machine, text));
        }
        self.compare(&objects, member)?;
        Ok(described)
    }

    /// Like [`Self::describe`], without testing the settings. The spec gets every field that leaves fewer of them.
    pub(super) fn draft<'m>(
        &self,
        cluster: &TalosCluster,
        member: &'m Member,
    ) -> Result<Described<'m>, Cause> {
        let mut machine = specs::machine(self.input, cluster, member, self.stored(member))?;
        let mut settings = self.settings(cluster, member, &machine)?;
        if let Some(stored) = self
            .stored(member)
            .filter(|stored| !stored.spec.taints.is_empty())
        {
            let mut tainted = machine.clone();
            tainted.spec.taints.clone_from(&stored.spec.taints);
            if let Ok(fewer) = self.settings(cluster, member, &tainted)
                && fewer.len() < settings.len()
            {
                (machine, settings) = (tainted, fewer);
            }
        }
        if !self.input.only_adds {
            for propose in specs::OF_MACHINE {
                let mut other = machine.clone();
                propose(&mut other.spec, member, &self.labels);
                if other.spec != machine.spec
                    && let Ok(fewer) = self.settings(cluster, member, &other)
                    && fewer.len() < settings.len()
                {
                    (machine, settings) = (other, fewer);
                }
            }
        }
        Ok(Described {
            member,
            machine,
            settings,
        })
    }

    /// Fails unless the member runs what its object and these patches give.
    pub(super) fn verify(
        &self,
        cluster: &TalosCluster,
        member: &Member,
        machine: &TalosMachine,
        patches: &[&Derived],
    ) -> Result<(), Cause> {
        let mut objects = self.objects(cluster, machine);
        let patches = patches.iter().map(|it| it.with_text());
        objects.patches.extend(patches);
        self.compare(&objects, member)
    }

    fn settings(
        &self,
        cluster: &TalosCluster,
        member: &Member,
        machine: &TalosMachine,
    ) -> Result<Vec<Setting>, Cause> {
        let (base, target) = self.base(cluster, member, machine)?;
        Ok(derive(&base, &target))
    }

    /// Returns the render of a member without new patches, and what it runs. Both have the places of the contract, because patches apply
    /// before the keys follow the machine [protect-values].
    fn base(
        &self,
        cluster: &TalosCluster,
        member: &Member,
        machine: &TalosMachine,
    ) -> Result<(Config, Config), Cause> {
        let mut runs = member.config.clone();
        if let Some(contract) = sample(contract_of(&cluster.spec), !runs.is_worker()) {
            runs = runs.placed_like(&contract);
        }
        let base = self
            .objects(cluster, machine)
            .render(Some(&runs), self.input.secrets);
        let base = base.map_err(|error| Cause::Other(error.to_string()))?;
        let runs = member.config.clone().placed_like(&base);
        Ok((base, runs))
    }

    fn compare(&self, objects: &Objects, member: &Member) -> Result<(), Cause> {
        let other_cause = match objects.update(&member.config, self.input.secrets) {
            Ok(update) if update.differences.is_empty() => return Ok(()),
            Ok(update) => Cause::Differs {
                paths: update.differences.into_iter().map(|it| it.path).collect(),
                why: UNEXPRESSED.to_owned(),
            },
            Err(error) => Cause::Other(error.to_string()),
        };
        let (base, runs) = self.base(&objects.cluster, member, &objects.machine)?;
        let blocking = forbidden_changes(objects, &base, &runs);
        let rendered = base.placed_like(&member.config);
        let mut fields = protected_changes(&rendered, &member.config);
        // The message names the places that the machine has.
        fields.retain(|field| {
            field.is_from_bundle() || blocking.iter().any(|other| other.name() == field.name())
        });
        if fields.is_empty() {
            let is_about_links = matches!(&other_cause, Cause::Differs { paths, .. } if paths.iter().any(|path| path.starts_with("machine.network.interfaces")));
            return Err(match remedies::of_repeated_interface(&member.config) {
                Some(cause) if is_about_links => cause,
                Some(_) | None => other_cause,
            });
        }
        Err(remedies::of_protected(
            self.input,
            &fields,
            &member.config,
            &rendered,
        ))
    }

    fn objects(&self, cluster: &TalosCluster, machine: &TalosMachine) -> Objects {
        let name = machine.name_any();
        // There may be a patch for each of thousands of machines.
        let patches = self.kept.iter().copied().filter(|it| {
            let target = it.spec.target.as_ref();
            target.is_none_or(|it| it.machines.is_empty() || it.machines.contains(&name))
                && applies(&it.spec.cluster_ref, target, machine)
        });
        let storages = self.input.stored.storages.iter();
        let storages =
            storages.filter(|it| applies(&it.spec.cluster_ref, it.spec.target.as_ref(), machine));
        Objects {
            machine: machine.clone(),
            cluster: cluster.clone(),
            patches: patches.cloned().collect(),
            storages: storages.cloned().collect(),
        }
    }
}

/// Returns the protected fields that differ, except those that a patch for this machine may set, such as its host name.
fn forbidden_changes(objects: &Objects, base: &Config, runs: &Config) -> Vec<&'static Protected> {
    let stored = patches::trial(
        &objects.cluster,
        &objects.machine,
        patch_text(&derive(base, runs)),
    );
    let Ok(trial) = Patch::parse(&stored.spec.patch).and_then(|patch| patch.try_on(base)) else {
        return protected_changes(base, runs);
    };
    let forbidden = trial.forbidden(&Circumstances {
        patch: &stored.spec,
        cluster: Some(&objects.cluster.spec),
        has_hostname: objects.machine.spec.hostname.is_some(),
        may_read_bundle: true,
    });
    forbidden.iter().map(|change| change.field).collect()
}
