//! Shows what a patch or a contract would change on the machines of a cluster. Only rendered configurations are compared, so no machine is read, and no
//! secret is needed.

use super::error::ConfigError;
use super::overrides::overrides;
use super::patch::replace_patches;
use crate::actions::text::diff::DiffLine;
use ichor_core::HasConditions as _;
use ichor_core::common::version::too_old;
use ichor_core::config::assessment;
use ichor_core::config::configuration::{ConfigurationError, Objects};
use ichor_core::config::fleet::{Fleet, Verdict};
use ichor_core::config::patch_text::{concealed, concealed_from_reader};
use ichor_core::config::target::applies;
use ichor_core::forecast::{Edit, Predictor, Reboot};
use ichor_core::last_change::LastChange;
use ichor_core::machines::patches::hostnames;
use ichor_crds::conditions::NEEDS_REBOOT;
use ichor_crds::{
    MachineRole, MachineTarget, TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage,
};
use ichor_machineconfig::{
    Config, Difference, Effect, RenderError, Secrets, Weight, effect, network,
};
use kube::ResourceExt;
use std::fmt;

/// The objects that determine the configurations of a cluster's machines.
#[derive(Clone, Debug)]
pub struct ClusterObjects {
    /// The cluster.
    pub cluster: TalosCluster,
    /// Its approved machines.
    pub machines: Vec<TalosMachine>,
    /// Its patches.
    pub patches: Vec<TalosConfigPatch>,
    /// The storages in its namespace.
    pub storages: Vec<TalosStorage>,
}

/// The effect of a patch on a group of machines.
#[derive(Debug, PartialEq, Eq)]
pub struct Preview {
    /// The host names of the machines, or their names.
    pub machines: Vec<String>,
    /// The differences, which are the same on all of these machines, or why there is no configuration.
    pub result: Result<Vec<Difference>, ConfigurationError>,
    /// Problems that do not keep the configuration from these machines.
    pub warnings: Vec<String>,
}

impl ClusterObjects {
    /// Returns the machines with these names, host names, Node names or addresses; all without any name.
    pub fn select(&self, names: &[String]) -> Result<Vec<TalosMachine>, ConfigError> {
        let is = |machine: &TalosMachine, name: &String| {
            let node = machine.status.as_ref().and_then(|it| it.node_name.as_ref());
            [
                machine.metadata.name.as_ref(),
                machine.spec.hostname.as_ref(),
                node,
            ]
            .contains(&Some(name))
                || machine.dial_endpoint() == Some(name)
        };
        let mut machines = self.machines.clone();
        if let Some(name) = names
            .iter()
            .find(|name| !machines.iter().any(|it| is(it, name)))
        {
            return Err(ConfigError::NoMachine(
                self.cluster.name_any(),
                name.clone(),
            ));
        }
        machines.retain(|machine| names.is_empty() || names.iter().any(|name| is(machine, name)));
        Ok(machines)
    }

    /// Returns the target for a role and the names of machines; `None` without any.
    pub fn target(
        &self,
        role: Option<MachineRole>,
        names: &[String],
    ) -> anyhow::Result<Option<MachineTarget>> {
        let mut target = MachineTarget {
            role,
            ..MachineTarget::default()
        };
        if !names.is_empty() {
            let machines = self.select(names)?;
            anyhow::ensure!(
                role.is_none() || machines.iter().all(|it| it.spec.role == role),
                "a named machine has another role than the given one, and would not get the patch; leave out the role or the machine"
            );
            target.machines = machines.iter().map(ResourceExt::name_any).collect();
        }
        Ok((target != MachineTarget::default()).then_some(target))
    }

    /// Compares the configurations with and without the patches, which replace the stored ones with the same names. Machines to which none of
    /// them applies are omitted. The addresses of `machines` are compared with those of all machines.
    pub(crate) fn preview(
        &self,
        machines: &[TalosMachine],
        patches: &[TalosConfigPatch],
    ) -> Vec<Preview> {
        let fleet = self.fleet(patches);
        let predictor = Predictor::of_stored(&self.cluster, &self.machines);
        let mut previews: Vec<Preview> = Vec::new();
        for machine in machines {
            let before = self.objects(machine);
            let mut after = before.clone();
            if !replace_patches(&mut after, patches) {
                continue;
            }
            let (result, warnings) = match compare(&fleet, &predictor, &before, &after) {
                Ok((differences, mut warnings)) => {
                    warnings.extend(overrides(&after, patches));
                    (Ok(differences), warnings)
                }
                Err(error) => (Err(error), Vec::new()),
            };
            add(&mut previews, machine, result, warnings);
        }
        previews
    }

    /// Compares the configurations with those for another contract. Each patch that it breaks has its own error.
    pub(crate) fn preview_contract(
        &self,
        machines: &[TalosMachine],
        contract: &str,
    ) -> Vec<Preview> {
        let mut changed = self.clone();
        changed.cluster.spec.version_contract = Some(contract.to_owned());
        let (fleet, mut previews) = (changed.fleet(&[]), Vec::new());
        let predictor = Predictor::of_stored(&changed.cluster, &self.machines);
        for machine in machines {
            let (before, mut after) = (self.objects(machine), changed.objects(machine));
            let mut is_broken = false;
            while let Err(error) =
                after.render_first_despite_harm(&Secrets::placeholders("unknown"))
                && let ConfigurationError::Patch { name, .. }
                | ConfigurationError::Render(RenderError::Patch { name, .. }) = &error
                && let Some(at) = after.patches.iter().position(|it| it.name_any() == *name)
            {
                after.patches.remove(at);
                add(&mut previews, machine, Err(error), Vec::new());
                is_broken = true;
            }
            let runs = machine
                .status
                .as_ref()
                .and_then(|it| it.talos_version.as_deref());
            let old = runs.and_then(|it| too_old(it, &changed.cluster.spec));
            let old = old.map(|(runs, _)| {
                format!("Talos {runs} does not support this contract, so upgrade it first")
            });
            match compare(&fleet, &predictor, &before, &after) {
                _ if is_broken => {}
                Ok((differences, warnings)) => add(
                    &mut previews,
                    machine,
                    Ok(differences),
                    warnings.into_iter().chain(old).collect(),
                ),
                Err(error) => add(&mut previews, machine, Err(error), Vec::new()),
            }
        }
        previews
    }

    /// Judges the configuration for a machine that runs `current`, as the controller does [check-the-render].
    pub(crate) fn judge(
        &self,
        objects: &Objects,
        current: &Config,
    ) -> Result<Verdict, ConfigError> {
        let rendered = objects.render(Some(current), &Secrets::placeholders("unknown"))?;
        let fleet = self.fleet(&objects.patches);
        let mut verdict = fleet.judge(&objects.machine, current, &rendered, Weight::Dependent);
        let new = network::hostname(&rendered);
        if let Some(new) = new.filter(|_| new != network::hostname(current)) {
            let (cluster, name) = (self.cluster.name_any(), objects.machine.name_any());
            let checked = hostnames::check(
                &cluster,
                &name,
                new,
                self.machines.iter(),
                self.patches.iter(),
            );
            verdict.refusals.extend(checked.err());
        }
        Ok(verdict)
    }

    /// Returns the objects with patches that replace the stored ones.
    fn fleet<'a>(&'a self, patches: &'a [TalosConfigPatch]) -> Fleet<'a> {
        let fleet = Fleet::new(&self.cluster, &self.machines, &self.patches, &self.storages);
        patches.iter().fold(fleet, |fleet, it| {
            fleet.with_patch(&it.name_any(), Some(it))
        })
    }

    /// Returns the objects of one machine.
    pub fn objects(&self, machine: &TalosMachine) -> Objects {
        let patches = self.patches.iter();
        let patches =
            patches.filter(|it| applies(&it.spec.cluster_ref, it.spec.target.as_ref(), machine));
        let storages = self.storages.iter();
        let storages =
            storages.filter(|it| applies(&it.spec.cluster_ref, it.spec.target.as_ref(), machine));
        Objects {
            machine: machine.clone(),
            cluster: self.cluster.clone(),
            patches: patches.cloned().collect(),
            storages: storages.cloned().collect(),
        }
    }
}

/// Adds a machine to the preview with the same result.
fn add(
    previews: &mut Vec<Preview>,
    machine: &TalosMachine,
    result: Result<Vec<Difference>, ConfigurationError>,
    warnings: Vec<String>,
) {
    let name = machine.label();
    match previews
        .iter_mut()
        .find(|it| it.result == result && it.warnings == warnings)
    {
        Some(same) => same.machines.push(name),
        None => previews.push(Preview {
            machines: vec![name],
            result,
            warnings,
        }),
    }
}

/// Returns the differences and the warnings.
fn compare(
    fleet: &Fleet<'_>,
    predictor: &Predictor,
    before: &Objects,
    after: &Objects,
) -> Result<(Vec<Difference>, Vec<String>), ConfigurationError> {
    let secrets = Secrets::placeholders("unknown");
    let (old, new) = (
        before.render(None, &secrets)?,
        after.render(None, &secrets)?,
    );
    let mut verdict = fleet.judge(&after.machine, &old, &new, Weight::Dependent);
    let stored = Fleet::new(&before.cluster, [], &before.patches, []);
    verdict.merge(fleet.added_merge_conflicts(&stored, [&before.machine, &after.machine]));
    if let Some(refusal) = verdict.refusals.first() {
        return Err(ConfigurationError::Unusable(refusal.clone()));
    }
    let patches = before.patches.iter().chain(&after.patches);
    let specs = patches.map(|patch| &patch.spec);
    let shown = assessment::differences_to_show(
        &after.machine,
        &LastChange::of(&after.machine),
        &old,
        &new,
        &concealed_from_reader(specs),
    );
    let is_immediate = !shown.is_empty() && effect(&shown) == Effect::Immediate;
    let pending = if is_immediate {
        awaited_reboot(before, &old)
    } else {
        None
    };
    let edit = Edit {
        objects: [before, after],
        configs: [&old, &new],
        pending: pending.as_deref(),
    };
    let change = predictor.preview(&edit, &secrets);
    let mut warnings = verdict.notes();
    for warning in change.warnings {
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    warnings.extend(
        change
            .accept
            .iter()
            .map(|entry| format!("waits for this entry in spec.accept: {entry}")),
    );
    for setting in &change.accept_later {
        warnings.push(format!(
            "waits for an acceptance of the hidden value of {setting}; once the patch is stored, ichor cluster accept shows it"
        ));
    }
    warnings.extend(
        change
            .unknown
            .iter()
            .map(|what| format!("it is not known {what}")),
    );
    warnings.extend(change.timing);
    if change.reboot == Reboot::Automatic {
        warnings.push(format!(
            "the cluster has rebootPolicy: rolling, so Ichor drains and reboots these machines by itself{}. ichor operation list shows the progress",
            predictor.reboot_window()
        ));
    }
    Ok((shown, warnings))
}

/// Says why a machine needs a reboot for what is stored. Its status does not know of a patch that was created seconds ago.
fn awaited_reboot(stored: &Objects, rendered: &Config) -> Option<String> {
    if let Some(pending) = stored.machine.condition(NEEDS_REBOOT) {
        return Some(pending.message.clone());
    }
    if !stored.cluster.is_managed() || stored.machine.status.as_ref()?.node_name.is_none() {
        return None;
    }
    let mut unused = stored.patches.iter().filter(|patch| {
        let applied = patch
            .status
            .as_ref()
            .and_then(|status| status.applied_machines.max(status.configured_machines));
        patch.metadata.generation == Some(1) && applied.is_none_or(|count| count == 0)
    });
    unused.find_map(|patch| {
        let name = patch.name_any();
        let mut without = stored.clone();
        without.patches.retain(|other| other.name_any() != name);
        let earlier = without
            .render(None, &Secrets::placeholders("unknown"))
            .ok()?;
        let differences = assessment::differences_to_show(
            &stored.machine,
            &LastChange::of(&stored.machine),
            &earlier,
            rendered,
            &concealed([&patch.spec]),
        );
        (effect(&differences) == Effect::Reboot).then(|| format!("patch {name} needs a reboot"))
    })
}

impl Preview {
    /// Whether the change needs no reboot and no acceptance, and has no warning.
    pub(crate) fn is_harmless(&self) -> bool {
        let is_immediate = |found: &Vec<Difference>| effect(found) == Effect::Immediate;
        self.warnings.is_empty() && self.result.as_ref().is_ok_and(is_immediate)
    }

    /// Returns a heading with the machines and the effect, the differences, and the warnings.
    pub fn lines(&self) -> Vec<DiffLine> {
        let machines = self.machines.join(", ");
        let differences = match &self.result {
            Ok(differences) => differences,
            Err(error) => return vec![DiffLine::Text(format!("{machines}: error: {error}"))],
        };
        let summary = match effect(differences) {
            _ if differences.is_empty() => "no difference",
            Effect::Immediate => "no reboot required",
            Effect::Reboot => "requires a reboot",
            Effect::Installation => "requires a reset and a new installation",
        };
        let mut lines = vec![DiffLine::Text(format!("{machines}: {summary}"))];
        for difference in differences {
            lines.push(DiffLine::of(difference, "  "));
        }
        for warning in &self.warnings {
            lines.push(DiffLine::Text(format!("  warning: {warning}")));
        }
        lines
    }
}

impl fmt::Display for Preview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines()
            .iter()
            .try_for_each(|line| writeln!(f, "{line}"))
    }
}
