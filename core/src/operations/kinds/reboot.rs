//! Declares and plans the reboot of many machines.

use super::declaration::{Kind, Scope, Verb};
use super::{Cluster, Planner, rollout, with_drain};
use crate::last_change::has_pending_change;
use crate::operations::steps::{Step, Terms};
use ichor_crds::{MachineOperationStatus, RollingReboot, TalosMachine};

pub(super) fn kind(block: &RollingReboot) -> Kind<'_> {
    Kind {
        scope: Scope::Cluster(block.target.as_ref()),
        cycles_power: block.power_cycle == Some(true),
        ..Kind::rollout("rollingReboot", Verb::Create)
    }
}

impl Planner for &RollingReboot {
    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        rollout::batches(cluster, self.max_unavailable, |machine| {
            self.only_required != Some(true) || has_pending_change(machine)
        })
    }

    fn has_canary(&self) -> bool {
        true
    }

    fn steps(&self) -> Vec<Step> {
        with_drain(Step::Reboot, self.no_drain)
    }

    fn skip_reason(&self, machine: &TalosMachine) -> Option<String> {
        rollout::skip_if_powered_off(machine)
    }

    fn terms(&self) -> Terms {
        Terms {
            only_required: self.only_required == Some(true),
            ..Terms::default()
        }
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        rollout::result("were rebooted", machines)
    }
}
