//! Renders the configuration of a machine that is being adopted (a [`Member`]) from the planned and
//! the stored objects, and compares the result with the configuration that the machine runs.

use super::{Cause, Derived, Described, Input, Member, patches, remedies, specs};
use crate::config::configuration::Objects;
use crate::config::target::applies;
use crate::config::tested::TestedPatches;
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::Merging;
use ichor_machineconfig::{
    Circumstances, Config, Patch, Protected, Setting, contract_of, derive, patch_text,
    protected_changes, sample,
};
use kube::ResourceExt;
use std::collections::HashMap;

/// The remedy for differences that no patch can remove.
const UNEXPRESSED: &str =
    "No patch gives these values. Change them with talosctl edit machineconfig";

/// Renders members with the stored objects that remain after the adoption.
pub(super) struct Renderer<'a> {
    input: &'a Input<'a>,
    /// The existing patches that the adoption keeps.
    kept: &'a [&'a TalosConfigPatch],
    /// The stored TalosMachines, by UUID.
    machines: HashMap<&'a str, &'a TalosMachine>,
    labels: specs::SharedLabels,
    tested: TestedPatches,
}

impl<'a> Renderer<'a> {
    pub(super) fn new(input: &'a Input<'a>, kept: &'a [&'a TalosConfigPatch]) -> Self {
        let machines = input
            .stored
            .machines
            .iter()
            .map(|machine| (machine.spec.identity.uuid.as_str(), machine));
        Self {
            input,
            kept,
            machines: machines.collect(),
            labels: specs::SharedLabels::of(input.members),
            tested: TestedPatches::default(),
        }
    }

    /// Returns the stored object with the UUID of a member.
    pub(super) fn stored_machine(&self, member: &Member) -> Option<&'a TalosMachine> {
        self.machines.get(member.identity.uuid.as_str()).copied()
    }

    /// Returns the existing patches that the adoption keeps.
    pub(super) fn kept_patches(&self) -> &'a [&'a TalosConfigPatch] {
        self.kept
    }

    /// Returns the objects for rendering a member with a minimal machine spec.
    pub(super) fn minimal_objects(
        &self,
        cluster: &TalosCluster,
        member: &Member,
    ) -> Option<Objects> {
        let machine =
            specs::minimal_machine(self.input, cluster, member, self.stored_machine(member));
        Some(self.objects(cluster, &machine.ok()?))
    }

    /// Whether Ichor already has an approved TalosMachine that describes the member. Such a member
    /// is not adopted again, because any difference is a pending change or drift.
    pub(super) fn is_already_managed(&self, cluster: &TalosCluster, member: &Member) -> bool {
        self.stored_machine(member).is_some_and(|machine| {
            let status = machine.status.as_ref();
            let has_applied_or_matched = status
                .is_some_and(|status| status.applied_at.is_some() || status.matched_at.is_some());
            machine.is_approved()
                && (has_applied_or_matched
                    || self.input.only_adds
                    || self.verify(cluster, member, machine, &[]).is_ok())
        })
    }

    /// Derives the TalosMachine of a member, and the settings that need patches. Fails unless a
    /// trial render with those settings equals the running configuration.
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
            objects
                .patches
                .push(patches::trial_patch(cluster, machine, text));
        }
        self.check_matches(&objects, member)?;
        Ok(described)
    }

    /// Like [`Self::describe`], but without the trial render. The machine's spec gets each optional
    /// field that reduces the number of settings in patches.
    pub(super) fn draft<'m>(
        &self,
        cluster: &TalosCluster,
        member: &'m Member,
    ) -> Result<Described<'m>, Cause> {
        let mut machine =
            specs::minimal_machine(self.input, cluster, member, self.stored_machine(member))?;
        let mut settings = self.missing_settings(cluster, member, &machine)?;
        if let Some(stored) = self
            .stored_machine(member)
            .filter(|stored| !stored.spec.taints.is_empty())
        {
            let mut tainted = machine.clone();
            tainted.spec.taints.clone_from(&stored.spec.taints);
            if let Ok(fewer) = self.missing_settings(cluster, member, &tainted)
                && fewer.len() < settings.len()
            {
                machine = tainted;
                settings = fewer;
            }
        }
        if !self.input.only_adds {
            for propose in specs::MACHINE_PROPOSALS {
                let mut other = machine.clone();
                propose(&mut other.spec, member, &self.labels);
                if other.spec != machine.spec
                    && let Ok(fewer) = self.missing_settings(cluster, member, &other)
                    && fewer.len() < settings.len()
                {
                    machine = other;
                    settings = fewer;
                }
            }
        }
        Ok(Described {
            member,
            machine,
            settings,
        })
    }

    /// Fails unless the member runs exactly what `machine`, the kept patches and `patches` render.
    pub(super) fn verify(
        &self,
        cluster: &TalosCluster,
        member: &Member,
        machine: &TalosMachine,
        patches: &[&Derived],
    ) -> Result<(), Cause> {
        let mut objects = self.objects(cluster, machine);
        objects
            .patches
            .extend(patches.iter().map(|patch| patch.with_text()));
        self.check_matches(&objects, member)
    }

    /// Returns the settings in which the running configuration differs from the render of `machine`
    /// without new patches. The adoption has to put these settings into patches.
    fn missing_settings(
        &self,
        cluster: &TalosCluster,
        member: &Member,
        machine: &TalosMachine,
    ) -> Result<Vec<Setting>, Cause> {
        let (base, target) = self.base_and_running(cluster, member, machine)?;
        Ok(derive(
            &base,
            &target,
            Merging::of(contract_of(&cluster.spec)),
        ))
    }

    /// Returns the render of a member without new patches, and the configuration that the member
    /// runs.
    ///
    /// Both have their keys, identity and networks in the places that the version contract uses. A
    /// render applies the patches first, and only then moves those values to the places that the
    /// machine uses, so patches must be derived in the layout of the contract [protect-values].
    fn base_and_running(
        &self,
        cluster: &TalosCluster,
        member: &Member,
        machine: &TalosMachine,
    ) -> Result<(Config, Config), Cause> {
        let mut running = member.config.clone();
        if let Some(contract) = sample(contract_of(&cluster.spec), !running.is_worker()) {
            running = running.placed_like(&contract);
        }
        let base = self
            .objects(cluster, machine)
            .render_using(Some(&running), self.input.secrets, &self.tested)
            .map_err(|error| Cause::Other(error.to_string()))?;
        let running = member.config.clone().placed_like(&base);
        Ok((base, running))
    }

    /// Fails unless the render of `objects` equals what the member runs. If protected fields
    /// differ, the error names those fields, because they have more specific remedies.
    fn check_matches(&self, objects: &Objects, member: &Member) -> Result<(), Cause> {
        let other_cause =
            match objects.update_using(&member.config, self.input.secrets, &self.tested) {
                Ok(update) if update.differences.is_empty() => return Ok(()),
                Ok(update) => Cause::Differs {
                    paths: update
                        .differences
                        .into_iter()
                        .map(|difference| difference.path)
                        .collect(),
                    why: UNEXPRESSED.to_owned(),
                },
                Err(error) => Cause::Other(error.to_string()),
            };
        let (base, running) = self.base_and_running(&objects.cluster, member, &objects.machine)?;
        let blocking = forbidden_changes(objects, &base, &running);
        let rendered = base.placed_like(&member.config);
        let mut fields = protected_changes(&rendered, &member.config);
        // `fields` uses the machine's own layout, so that the message names paths that the user can
        // find. `blocking` uses the layout of the contract, so match them by name.
        fields.retain(|field| {
            field.is_from_bundle() || blocking.iter().any(|other| other.name() == field.name())
        });
        if fields.is_empty() {
            let is_about_links = match &other_cause {
                Cause::Differs { paths, .. } => paths
                    .iter()
                    .any(|path| path.starts_with("machine.network.interfaces")),
                Cause::Undescribed { .. } | Cause::Other(_) => false,
            };
            return Err(match remedies::repeated_interface_cause(&member.config) {
                Some(cause) if is_about_links => cause,
                Some(_) | None => other_cause,
            });
        }
        Err(remedies::protected_fields_cause(
            self.input,
            &fields,
            &member.config,
            &rendered,
        ))
    }

    /// Collects the kept patches and the storages that apply to `machine`.
    pub(super) fn objects(&self, cluster: &TalosCluster, machine: &TalosMachine) -> Objects {
        let name = machine.name_any();
        // There may be a patch for each of thousands of machines, so rule patches out by the name
        // of the machine before the full check of their target.
        let patches = self.kept.iter().copied().filter(|patch| {
            let target = patch.spec.target.as_ref();
            target
                .is_none_or(|target| target.machines.is_empty() || target.machines.contains(&name))
                && applies(&patch.spec.cluster_ref, target, machine)
        });
        let storages = self.input.stored.storages.iter().filter(|storage| {
            applies(
                &storage.spec.cluster_ref,
                storage.spec.target.as_ref(),
                machine,
            )
        });
        Objects {
            machine: machine.clone(),
            cluster: cluster.clone(),
            patches: patches.cloned().collect(),
            storages: storages.cloned().collect(),
        }
    }
}

/// Returns the protected fields that differ between `base` and `running`. Fields that a patch for
/// this one machine may set, such as its host name, are left out.
fn forbidden_changes(
    objects: &Objects,
    base: &Config,
    running: &Config,
) -> Vec<&'static Protected> {
    let merging = Merging::of(contract_of(&objects.cluster.spec));
    let object = patches::trial_patch(
        &objects.cluster,
        &objects.machine,
        patch_text(&derive(base, running, merging)),
    );
    let Ok(trial) = Patch::parse(&object.spec.patch).and_then(|patch| patch.try_on(base, merging))
    else {
        return protected_changes(base, running);
    };
    let forbidden = trial.forbidden(&Circumstances {
        patch: &object.spec,
        cluster: Some(&objects.cluster.spec),
        has_hostname: objects.machine.spec.hostname.is_some(),
        may_read_bundle: true,
    });
    forbidden.iter().map(|change| change.field).collect()
}
