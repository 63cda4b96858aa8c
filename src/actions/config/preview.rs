//! Shows what a patch would change on the machines of a cluster. Only rendered configurations are compared, so no machine is read, and no
//! secret is needed.

use super::error::ConfigError;
use super::render::placeholders;
use ichor_core::configuration::{ConfigurationError, Objects};
use ichor_core::target::applies;
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage};
use ichor_machineconfig::{Difference, Effect, Secrets, diff, effect};
use kube::ResourceExt;
use std::fmt;

/// The objects that determine the configurations of a cluster's machines.
#[derive(Clone, Debug)]
pub struct ClusterObjects {
    /// The cluster.
    pub cluster: TalosCluster,
    /// Its approved machines.
    pub machines: Vec<TalosMachine>,
    /// The patches in its namespace.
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
}

impl ClusterObjects {
    /// Compares the configurations with and without the patch, which replaces the stored one with the same name. Machines to which neither
    /// applies are omitted.
    pub fn preview(&self, patch: &TalosConfigPatch) -> Result<Vec<Preview>, ConfigError> {
        let secrets = placeholders("unknown")?;
        let mut previews: Vec<Preview> = Vec::new();
        for machine in &self.machines {
            let before = self.objects(machine);
            let mut after = before.clone();
            after.patches.retain(|it| it.name_any() != patch.name_any());
            if applies(&patch.spec.cluster_ref, patch.spec.target.as_ref(), machine) {
                after.patches.push(patch.clone());
            } else if after.patches.len() == before.patches.len() {
                continue;
            }
            let result = compare(&before, &after, &secrets);
            let name = machine.spec.hostname.clone();
            let name = name.unwrap_or_else(|| machine.name_any());
            match previews.iter_mut().find(|it| it.result == result) {
                Some(same) => same.machines.push(name),
                None => previews.push(Preview {
                    machines: vec![name],
                    result,
                }),
            }
        }
        Ok(previews)
    }

    fn objects(&self, machine: &TalosMachine) -> Objects {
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

fn compare(
    before: &Objects,
    after: &Objects,
    secrets: &Secrets,
) -> Result<Vec<Difference>, ConfigurationError> {
    let before = before.render(None, secrets)?;
    Ok(diff(&before, &after.render(None, secrets)?))
}

impl fmt::Display for Preview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.machines.join(", "))?;
        let differences = match &self.result {
            Ok(differences) => differences,
            Err(error) => return writeln!(f, "error: {error}"),
        };
        f.write_str(match effect(differences) {
            _ if differences.is_empty() => "no difference\n",
            Effect::Immediate => "no reboot required\n",
            Effect::Reboot => "requires a reboot\n",
            Effect::Installation => "requires a reset and a new installation\n",
        })?;
        differences.iter().try_for_each(|it| writeln!(f, "  {it}"))
    }
}
