//! Compares the configuration of a running machine with the rendered one.

use crate::common::text::{LINE_MAX, listed, shorten};
use crate::config::configuration::{Rendered, Update};
use crate::config::disks::{Disk, selects_system_disk};
use crate::config::links::Network;
use ichor_machineconfig::{Effect, effect};
use std::time::Duration;

/// Facts about the configuration of a running machine.
#[derive(Clone, Debug)]
pub struct Upkeep {
    /// How the configuration differs from the rendered one.
    pub comparison: Comparison,
    /// Identifies all inputs of the comparison. The same inputs give the same result.
    pub state: String,
    /// Identifies those inputs that all machines of the cluster share.
    pub objects: String,
    /// Whether the machine has the address of the endpoint, or a VIP. It is false if that was not read.
    pub holds_endpoint: bool,
    /// The addresses and links that the machine has now. They are read only for a new list of subnets.
    pub addresses: Option<Network>,
    /// The outcome of the change on the machines that received it.
    pub outcome: Option<Outcome>,
    /// Hash of the configuration for the next boot. `None` if it was not read, or if Talos does not return it.
    pub staged: Option<String>,
    /// What Talos says about the change. `None` if it was not asked.
    pub dry_run: Option<DryRun>,
}

/// The result of asking Talos about a configuration without applying it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DryRun {
    /// Talos would apply it to the running machine.
    AppliesLive,
    /// Talos would reboot the machine for it.
    NeedsReboot,
    /// Talos rejected it with this error.
    Failed(String),
    /// Talos did not respond, for this reason.
    Unanswered(String),
}

/// The configuration that a machine runs, compared with the rendered one.
#[derive(Clone, Debug)]
pub enum Comparison {
    /// They were equivalent, and neither the machine nor the objects have changed since then.
    Unchanged,
    /// They differed, and neither the machine nor the objects have changed since then. The machine is waiting for another one, whose change began
    /// this long ago.
    Waits(Duration),
    /// They were compared.
    Update(Box<Update>),
    /// The machine returned no readable configuration. This may happen while it boots.
    Unreadable,
    /// The configuration cannot be rendered, for this reason.
    NotRendered(String),
}

impl Update {
    /// Lists the settings that differ.
    pub(crate) fn changed_paths(&self) -> String {
        let paths = self.differences.iter().map(|change| change.path.clone());
        shorten(&listed(&paths.collect::<Vec<_>>()), LINE_MAX)
    }

    /// Ends the hold of a new installation disk if it is only another name for the one with Talos. `disks` are all that the machine has.
    pub fn confirm_disk(&mut self, disks: &[Disk]) {
        self.unconfirmed_disk
            .take_if(|install| selects_system_disk(install, disks));
    }
}

impl Upkeep {
    pub(crate) fn update(&self) -> Option<&Update> {
        match &self.comparison {
            Comparison::Update(update) => Some(update),
            _ => None,
        }
    }

    /// Returns the rendered configuration if the machine runs it.
    pub(crate) fn converged(&self) -> Option<&Rendered> {
        let update = self.update()?;
        let is_equal = update.differences.is_empty();
        is_equal.then_some(&update.rendered)
    }

    /// Returns when the change takes effect. The dry run and the outcome on another machine take precedence over the table of effects.
    pub(crate) fn effect(&self) -> Effect {
        if self.outcome == Some(Outcome::Rebooted) {
            self.known_effect().max(Effect::Reboot)
        } else {
            self.known_effect()
        }
    }

    /// Returns the same by the table and the dry run alone.
    pub(crate) fn known_effect(&self) -> Effect {
        let differences = self.update().map(|update| &update.differences);
        let listed = effect(differences.map_or_default(Vec::as_slice));
        let reboots = self.dry_run == Some(DryRun::NeedsReboot);
        if reboots {
            listed.max(Effect::Reboot)
        } else {
            listed
        }
    }
}

/// The outcome of a change on the machines that received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// This many machines received it, one at a time or in batches, and kept running.
    KeptRunning(usize),
    /// The first machine rebooted by itself.
    Rebooted,
}
