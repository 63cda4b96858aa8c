//! Checks what machines boot into: a change that has failed on another one [one-gate], or a Talos that a cancelled upgrade has installed.

use super::{Facts, Finding, Hold, Readings, by_machine};
use crate::config::image::Installer;
use crate::config::sections;
use crate::last_change::{ChangeState, unproven_content};
use crate::machines::change::gate;
use crate::machines::staged_warning;
use crate::operations::Kind;
use crate::operations::kinds::is_control_plane;
use crate::operations::steps::Step;
use crate::talos::calls::installation_on;
use ichor_crds::{Acceptance, TalosMachine};

/// Only the step `Reboot` counts. A shutdown and a restore have none, and must never wait for a patch.
pub(super) fn failed_changes(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let unsettled: Vec<_> = facts
        .machines
        .iter()
        .filter(|other| gate::concerns_others(other))
        .collect();
    by_machine(facts.rebooted().filter_map(|machine| {
        let blocker = gate::of_boot(machine, unsettled.iter().copied())?;
        let text = format!(
            "a reboot would activate a staged configuration, but {}. Revert or correct the change",
            blocker.cause
        );
        let by_name = || Acceptance::new(Acceptance::TRY_AGAIN, machine.label());
        let consent = blocker
            .consent
            .map_or_else(by_name, |again| again.acceptance());
        Some((
            machine.label(),
            Finding::warning(text).holding(Hold::UntilAccepted(vec![consent])),
        ))
    }))
}

/// The operation's own installation is no surprise.
pub(super) fn installed_versions(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let own = Kind::of(&facts.operation.spec).version;
    by_machine(facts.rebooted().filter_map(|machine| {
        let image = &installation_on(machine, machine.status.as_ref()?.boot_id.as_ref())?.image;
        let version = Installer::parse(image).tag.unwrap_or(image);
        let text =
            format!("the reboot starts Talos {version}, which an earlier upgrade has installed");
        (Some(version) != own).then(|| (machine.label(), Finding::warning(text)))
    }))
}

/// etcd takes its settings only at a boot, so Talos cannot try them, and no worker can prove them.
pub(super) fn only_etcd(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let approved = facts
        .machines
        .iter()
        .filter(|machine| machine.is_approved());
    if approved.filter(|machine| is_control_plane(machine)).count() > 1 {
        return Vec::new();
    }
    let text = "the only control plane boots new settings of etcd, and nothing undoes them. If etcd does not start, Kubernetes is down until you \
                correct them and reboot again (docs/guides/own-cluster-down.md)";
    let affected = facts
        .rebooted()
        .filter(|machine| is_control_plane(machine) && has_staged_etcd(machine));
    by_machine(affected.map(|machine| (machine.label(), Finding::warning(text))))
}

fn has_staged_etcd(machine: &TalosMachine) -> bool {
    let is_of_etcd = |path: &String| {
        matches!(
            sections::of(path).as_str(),
            "cluster.etcd" | "EtcdMemberConfig"
        )
    };
    ChangeState::of(machine) == ChangeState::Staged
        && unproven_content(machine).is_some_and(|change| change.paths().iter().any(is_of_etcd))
}

/// No revert reaches a machine that is off.
pub(super) fn power_offs(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let batches = facts.plan.batches.iter();
    let stopping = batches.filter(|batch| batch.steps.contains(&Step::PowerOff));
    let machines = stopping.flat_map(|batch| &batch.machines);
    by_machine(
        machines.filter_map(|machine| {
            Some((machine.label(), Finding::warning(staged_warning(machine)?)))
        }),
    )
}
