//! Declares and plans the upgrade of Talos.

use super::declaration::{Kind, Scope, SnapshotTime, Verb};
use super::{Cluster, Planner, rollout};
use crate::MachineExt as _;
use crate::cluster::skew::{Product, Running};
use crate::config::image::Upgrade;
use crate::operations::steps::Step::{self, Drain, Install, PullImage, Reboot, Uncordon, Verify};
use crate::operations::steps::Terms;
use ichor_crds::{MachineOperationStatus, TalosCluster, TalosMachine, TalosUpgrade};

pub(super) const BLOCK: &str = "talosUpgrade";

pub(super) fn kind(block: &TalosUpgrade) -> Kind<'_> {
    Kind {
        snapshot: SnapshotTime::First,
        scope: Scope::Cluster(block.target.as_ref()),
        version: Some(&block.version),
        skips_held: true,
        cycles_power: block.power_cycle == Some(true),
        ..Kind::rollout(BLOCK, Verb::Create)
    }
}

impl Planner for &TalosUpgrade {
    /// Selects every machine that is not known to run the requested version and schematic. Its
    /// first step checks whether it really needs the upgrade. A machine with a newer minor release
    /// is left alone, except in a downgrade.
    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        rollout::batches(cluster, self.max_unavailable, |machine| {
            let is_reached = if let Ok(Some(upgrade)) = self.upgrade(cluster.object, machine)
                && let Some(version) = machine.talos_version()
                && let Some(image) = machine.running_image()
            {
                upgrade.is_reached(version, image)
            } else {
                false
            };
            let is_beyond = Running::of(machine).has_newer_minor(Product::Talos, &self.version);
            !is_reached && (!is_beyond || self.downgrade == Some(true))
        })
    }

    fn steps(&self) -> Vec<Step> {
        if self.no_drain == Some(true) {
            return vec![PullImage, Install, Reboot, Verify];
        }
        vec![PullImage, Drain, Install, Reboot, Verify, Uncordon]
    }

    fn skip_reason(&self, machine: &TalosMachine) -> Option<String> {
        rollout::skip_reason(machine)
    }

    fn upgrade(
        &self,
        cluster: &TalosCluster,
        machine: &TalosMachine,
    ) -> Result<Option<Upgrade>, String> {
        Upgrade::new(&self.version, self.image.as_deref(), machine, &cluster.spec).map(Some)
    }

    fn terms(&self) -> Terms {
        Terms {
            may_downgrade: self.downgrade == Some(true),
            ..Terms::default()
        }
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        // The message avoids "were upgraded", because a machine may already have run this version
        // when its turn came.
        rollout::result(&format!("are done, and run {}", self.version), machines)
    }
}
