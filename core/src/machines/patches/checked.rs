//! Renders the configuration of a machine, and checks it against the other objects of its cluster.
//! Addresses are checked afterwards by a [`Fleet`](crate::config::fleet::Fleet), because that may
//! require more Secrets.

use super::hostnames;
use crate::config::configuration::{Objects, Rendered, Update};
use crate::config::contract;
use crate::config::fleet::Claim;
use crate::config::repeats;
use crate::machines::Stored;
use ichor_crds::TalosConfigPatch;
use ichor_machineconfig::{Config, Secrets, network};
use kube::ResourceExt as _;

/// The other objects against which a machine's configuration is checked.
pub struct Among<'a, Patches, Machines> {
    /// Iterates over all patches.
    pub patches: Patches,
    /// Lists all machines. This is a function because only a few changes need the list.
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
            .render_first_with_claims(self.secrets)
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

    /// Checks an update that is already rendered, and returns it if it passes.
    pub(crate) fn check(
        &self,
        objects: &Objects,
        current: &Config,
        update: Update,
    ) -> Result<Update, String> {
        let cluster = objects.cluster.name_any();
        let specs = self
            .patches
            .clone()
            .map(|patch| &patch.spec)
            .filter(|spec| spec.cluster_ref.name == cluster);
        contract::check(objects, specs, current, &update)?;
        if !update.differences.is_empty() {
            self.check_hostname(objects, network::hostname(current))?;
            repeats::check(objects, Some(current), self.secrets)?;
        }
        Ok(update)
    }

    /// Fails if the machine would get the host name of another machine in its cluster. `current` is
    /// the host name that it has now, which is not checked again.
    fn check_hostname(&self, objects: &Objects, current: Option<&str>) -> Result<(), String> {
        let machine = &objects.machine;
        let Some(new) = hostnames::of_machine(machine, &objects.patches) else {
            return Ok(());
        };
        if current == Some(new.as_str())
            || !hostnames::is_contested(machine, &new, self.patches.clone())
        {
            return Ok(());
        }
        let machines = (self.machines)();
        hostnames::check(
            &objects.cluster.name_any(),
            &machine.name_any(),
            &new,
            machines.iter().map(|stored| stored.object()),
            self.patches.clone(),
        )
    }
}
