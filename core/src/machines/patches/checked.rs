//! Renders a machine, and applies the rules that need the other objects of its cluster. Addresses are compared afterwards, by a
//! [`Fleet`](crate::config::fleet::Fleet), because that may require more Secrets.

use super::hostnames;
use crate::config::configuration::{Objects, Rendered, Update};
use crate::config::fleet::Claim;
use crate::config::{patch_text, repeats};
use crate::machines::Stored;
use ichor_crds::TalosConfigPatch;
use ichor_machineconfig::{Config, Secrets, network};
use kube::ResourceExt as _;

/// The surroundings of a machine.
pub struct Among<'a, Patches, Machines> {
    /// Iterates over all patches.
    pub patches: Patches,
    /// Lists all machines. Few changes need them.
    pub machines: Machines,
    /// The secrets of the cluster.
    pub secrets: &'a Secrets,
}

impl<'a, Patches, Machines> Among<'a, Patches, Machines>
where
    Patches: Iterator<Item = &'a TalosConfigPatch> + Clone,
    Machines: Fn() -> Vec<Stored>,
{
    /// Returns the first configuration of a machine, and its addresses.
    pub fn first(&self, objects: &Objects) -> Result<(Rendered, Vec<Claim>), String> {
        let first = objects
            .first(self.secrets)
            .map_err(|error| error.to_string())?;
        self.check_hostname(objects, None)?;
        repeats::check(objects, None, self.secrets)?;
        Ok(first)
    }

    /// Returns the update of a machine that runs `current`.
    pub fn update(&self, objects: &Objects, current: &Config) -> Result<Update, String> {
        let update = objects
            .update(current, self.secrets)
            .map_err(|error| error.to_string())?;
        self.check(objects, current, update)
    }

    /// Applies the rules to an update that is already rendered.
    pub(crate) fn check(
        &self,
        objects: &Objects,
        current: &Config,
        update: Update,
    ) -> Result<Update, String> {
        let cluster = objects.cluster.name_any();
        let specs = self.patches.clone().map(|patch| &patch.spec);
        let specs = specs.filter(|spec| spec.cluster_ref.name == cluster);
        patch_text::awaited(&objects.cluster.spec, specs, current).map_or(Ok(()), Err)?;
        if !update.differences.is_empty() {
            self.check_hostname(objects, network::hostname(current))?;
            repeats::check(objects, Some(current), self.secrets)?;
        }
        Ok(update)
    }

    /// Fails if a machine would get the host name of another one in its cluster.
    fn check_hostname(&self, objects: &Objects, current: Option<&str>) -> Result<(), String> {
        let machine = &objects.machine;
        let new = hostnames::of_machine(machine, &objects.patches);
        let new = new.filter(|new| current != Some(new.as_str()));
        let Some(new) =
            new.filter(|new| hostnames::is_contested(machine, new, self.patches.clone()))
        else {
            return Ok(());
        };
        let all = (self.machines)();
        let machines = all.iter().map(|other| &***other);
        hostnames::check(
            &objects.cluster.name_any(),
            &machine.name_any(),
            &new,
            machines,
            self.patches.clone(),
        )
    }
}
