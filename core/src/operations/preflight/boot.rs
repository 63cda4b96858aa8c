//! Checks that each machine would come back from its reboot [ask-talos-about-use].

use super::{BootSource, Facts, Finding, Hold, Reading, Readings, by_machine};
use crate::MachineExt as _;
use crate::common::text::listed;
use crate::common::version::Feature;
use crate::last_change::{ChangeState, LastChange, Release, ServerKind};
use crate::machines::is_known_not_to_boot;
use crate::talos::controllers::{self, NextBoot, Subnets};
use crate::talos::time_sync::{self, TimeServers};
use ichor_crds::subnets_select;
use ichor_crds::{Acceptance, TalosMachine};
use ichor_machineconfig::Config;
use ipnet::IpNet;
use kube::ResourceExt as _;
use std::collections::BTreeMap;

const QUESTION: &str = "whether Talos can use the configuration of each machine after its boot";
const REMEDY: &str = "Correct the configuration before the reboot";
const TIME_QUESTION: &str = "whether the time servers of each machine respond";
const NO_TIME: &str = "none of its time servers responds, and Talos starts neither etcd nor the kubelet without the time";

/// Returns the acceptance with which a machine reboots although it may not come back.
pub fn boot_consent(machine: &TalosMachine) -> Acceptance {
    Acceptance::new(Acceptance::FAILING_CONTROLLER, machine.label())
}

/// Whether the time servers of a machine must be asked before its boot. `next` is the configuration
/// from `source`, if it is known.
pub fn needs_time_servers(
    machine: &TalosMachine,
    source: BootSource,
    running: &Config,
    next: Option<&Config>,
) -> bool {
    // A failed change may have cut the machine off from its time servers, for example with a route.
    if is_correction(machine, source) {
        return false;
    }
    if next.is_none() && source.changes(machine, time_sync::has_setting) {
        return false;
    }
    time_sync::boot_needs_running_servers(running, next.unwrap_or(running))
}

/// Lets a reboot wait while its pending configuration cannot be rendered. If the cause lasts, the
/// change is soon blocked, and the running configuration is checked instead.
///
/// A plan needs no acceptance for this, because the controller may read Secrets that the user may not.
pub(super) fn unrendered_changes(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let text = "the boot of the pending configuration is not checked, because a patch or its Secret cannot be read or rendered. The reboot waits until the controller has checked it";
    let finding = Finding::unknown(text).holding(Hold::UntilChanged);
    let affected = facts.rebooted().filter(|machine| {
        next_boot(&readings.next_boots, machine).is_ok_and(|boot| boot.is_unrendered)
    });
    by_machine(affected.map(|machine| (machine.label(), finding.clone())))
}

/// Holds the reboot of a machine that has a failing Talos controller, or subnets that select none
/// of its addresses. It does not matter whether Ichor has caused the problem.
///
/// If the log of a machine could not be read, the machine is held only if it is already known to
/// have such a problem.
pub(super) fn failing_controllers(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut unread = None;
    for machine in facts.rebooted() {
        let problem = match next_boot(&readings.next_boots, machine) {
            Ok(boot) => controller_problem(machine, boot).or_else(|| subnet_problem(machine, boot)),
            Err(why) => {
                unread.get_or_insert(why);
                let has_known_problem =
                    is_known_not_to_boot(machine) || has_stored_finding(facts, machine);
                (has_known_problem && !reboots_into_correction(machine)).then(|| {
                    "at the last reading, Talos could not use one of its settings, or reached no time server".to_owned()
                })
            }
        };
        findings.extend(problem.map(|problem| {
            let name = machine.label();
            Finding::warning(format!("{name} may not come back. {REMEDY}: {problem}"))
                .holding(Hold::UntilAccepted(vec![boot_consent(machine)]))
        }));
    }
    findings.extend(unread.map(|why| Finding::unread(QUESTION, &why)));
    findings
}

/// Holds the reboot of a machine whose boot would wait for time servers that do not respond. The
/// servers are not named, because their addresses may come from a Secret.
///
/// A check that fails starts no hold, unless a change has lost the servers. It does not end one
/// either: a held operation repeats the check for as long as the servers are down, and one lost call
/// must not reboot the machine.
pub(super) fn time_servers(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut is_unread = false;
    for machine in facts.rebooted() {
        // `failing_controllers` reports a machine that was not read at all.
        let Ok(boot) = next_boot(&readings.next_boots, machine) else {
            continue;
        };
        let were_silent =
            has_stored_finding(facts, machine) || ServerKind::Time.is_lost_on(machine);
        let problem = match boot.time_servers {
            TimeServers::NoProblemFound => continue,
            TimeServers::Silent => {
                format!("{NO_TIME}. Repair or replace the time servers before the reboot")
            }
            TimeServers::Unread if were_silent && !reboots_into_correction(machine) => {
                "the check of its time servers has failed. Ichor repeats it".to_owned()
            }
            TimeServers::Unread => {
                is_unread = true;
                continue;
            }
        };
        let text = format!("{} may not come back: {problem}", machine.label());
        let hold = Hold::UntilAccepted(vec![boot_consent(machine)]);
        findings.push(Finding::warning(text).holding(hold));
    }
    if is_unread {
        let why = "a call to Talos has failed, or a server limits its rate";
        findings.push(Finding::unread(TIME_QUESTION, why));
    }
    findings
}

/// Warns if an upgrade switches a machine from NTP to NTS, from which Talos does not fall back
/// (`timeserver_config.go` and `ntp.go`). It is only a warning, because Talos has no call that tests
/// a TCP port.
pub(super) fn switch_to_nts(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let release = Feature::NetworkTimeSecurity.since();
    let text = format!(
        "Talos {release} uses NTS for its default time server, so its boot hangs if TCP port 4460 of time.cloudflare.com is blocked. Ichor cannot test that port. \
         To keep NTP, first set machine.time.servers to [time.cloudflare.com] in a patch"
    );
    let affected = facts
        .new_releases()
        .into_iter()
        .filter(|(machine, release)| {
            Feature::NetworkTimeSecurity.is_in_release(*release)
                && next_boot(&readings.next_boots, machine)
                    .is_ok_and(|boot| boot.needs_default_ntp_server)
        });
    by_machine(affected.map(|(machine, _)| (machine.label(), Finding::unknown(&text))))
}

/// Holds the upgrade of a machine whose own configuration has a setting with which the new release
/// of Talos does not install or boot, or starts no etcd or API server.
pub(super) fn new_release(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (machine, step) in facts.breaking_steps() {
        // `failing_controllers` reports a machine that was not read.
        let Ok(boot) = next_boot(&readings.next_boots, machine) else {
            continue;
        };
        for obstacle in &boot.obstacles {
            if step.meets(obstacle) {
                let effect = if obstacle.stops_installer {
                    "cannot be upgraded"
                } else {
                    "may not come back"
                };
                let text = format!("{} {effect}: {}", machine.label(), obstacle.text);
                let hold = Hold::UntilAccepted(vec![boot_consent(machine)]);
                findings.push(Finding::warning(text).holding(hold));
            }
        }
    }
    findings
}

/// Holds a boot that would wait for a volume with a TPM key [test-tpm-volumes-by-boot].
pub(super) fn tpm_volumes(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let waits = |machine: &&TalosMachine| {
        !facts
            .next_version(machine)
            .is_some_and(|version| Feature::TpmLock.is_missing_in(version))
    };
    let finding = |machine: &TalosMachine| {
        let problems = match next_boot(&readings.next_boots, machine) {
            // A boot that hangs already has nothing to lose, and the next one may find a repaired disk.
            Ok(boot) if boot.lacks_cri => return None,
            Ok(boot) => listed(Some(&boot.tpm_obstacles).filter(|all| !all.is_empty())?),
            // `failing_controllers` reports a machine that was not read.
            Err(_) => return None,
        };
        let text = format!(
            "{} may not come back, because Talos starts no Pods before each volume with a TPM key has opened: {problems}. \
             Repair, correct or remove that volume first",
            machine.label()
        );
        Some(Finding::warning(text).holding(Hold::UntilAccepted(vec![boot_consent(machine)])))
    };
    facts.rebooted().filter(waits).filter_map(finding).collect()
}

/// Holds the upgrade of a control plane whose etcd would listen at a floating address. Talos then restarts
/// two members each time that the address moves [talos-etcd-controllers].
pub(super) fn floating_addresses(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let read = readings
        .next_boots
        .iter()
        .flat_map(BTreeMap::values)
        .flatten();
    let has_unread = read.clone().any(|boot| boot.floating.is_incomplete);
    let floating: Vec<_> = read.flat_map(|boot| &boot.floating.addresses).collect();
    let release = Feature::EtcdControllers.since();
    let finding = |(machine, _): (&TalosMachine, _)| {
        let subnets = &next_boot(&readings.next_boots, machine).ok()?.etcd_subnets;
        if subnets.is_empty() {
            return None;
        }
        let mut addresses = floating.iter().map(|address| **address);
        let label = machine.label();
        let text = match addresses
            .find(|it| subnets_select(subnets.iter().map(String::as_str), *it))
        {
            Some(address) => format!(
                "{label}: Talos {release} restarts etcd whenever the floating address {address} moves, because it is in the subnets of etcd. \
                 First add !{} to the end of listenSubnets, or else of advertisedSubnets",
                IpNet::from(address)
            ),
            None if has_unread => format!(
                "{label}: the addresses of a control plane cannot be read, so it is not known whether a floating address is in the subnets of etcd"
            ),
            None => return None,
        };
        Some(Finding::warning(text).holding(Hold::UntilAccepted(vec![boot_consent(machine)])))
    };
    let upgraded = facts.new_releases().into_iter();
    upgraded
        .filter(|(_, new)| *new == release.minor)
        .filter_map(finding)
        .collect()
}

/// Warns if a restore boots control planes whose time servers do not respond. A restore is never
/// held for that, because its cluster may be down until it runs.
pub(super) fn time_servers_of_restore(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let text = format!("{NO_TIME}. The restore reboots the machine, so repair them first");
    let affected = facts.restored().filter(|machine| {
        next_boot(&readings.next_boots, machine)
            .is_ok_and(|boot| boot.time_servers == TimeServers::Silent)
    });
    by_machine(affected.map(|machine| (machine.label(), Finding::warning(&text))))
}

/// Whether an earlier check of this operation has found a problem on the machine. The reconciler
/// does not read the log of a settled machine, so the status of the machine may not show the
/// problem.
fn has_stored_finding(facts: &Facts<'_>, machine: &TalosMachine) -> bool {
    let entry = boot_consent(machine);
    facts
        .operation
        .status
        .iter()
        .flat_map(|status| &status.findings)
        .any(|finding| finding.acceptance() == entry)
}

fn next_boot<'a>(
    next_boots: &'a Reading<BTreeMap<String, Reading<NextBoot>>>,
    machine: &TalosMachine,
) -> Reading<&'a NextBoot> {
    let by_machine = next_boots.as_ref().map_err(String::clone)?;
    let reading = by_machine
        .get(&machine.name_any())
        .ok_or("the controller checks the other machines before their turn")?;
    reading.as_ref().map_err(String::clone)
}

/// Describes the failing controllers that would break the next boot, unless the configuration of
/// that boot may correct them.
fn controller_problem(machine: &TalosMachine, boot: &NextBoot) -> Option<String> {
    let mut failed = boot.failed.clone();
    failed.retain(|controller| {
        let is_corrected = match &boot.staged {
            Some(differences) => controller.may_be_corrected_by(differences),
            // `unrendered_changes` lets the reboot wait until the differences are known.
            None if boot.is_unrendered
                && BootSource::Pending.changes(machine, |path| controller.reads(path)) =>
            {
                true
            }
            None => reboots_into_correction(machine),
        };
        controller.breaks_boot() && !is_corrected && !boot.is_failure_due_to_stuck_boot(controller)
    });
    (!failed.is_empty()).then(|| controllers::describe(&failed, machine))
}

/// Describes the subnets of the kubelet or etcd that select no address of the machine.
fn subnet_problem(machine: &TalosMachine, boot: &NextBoot) -> Option<String> {
    // A failed change may have removed the address, for example if it comes from an extension. The
    // address returns only when the machine boots the revert, so that reboot must not be held.
    if reboots_into_correction(machine) {
        return None;
    }
    match &boot.subnets {
        Subnets::NoProblemFound => None,
        Subnets::WithoutAddress(fields) => Some(controllers::describe_subnets(fields)),
        Subnets::Unread => Some("its addresses cannot be read, so the subnets of the kubelet or etcd may select none. Ichor reads them again".to_owned()),
    }
}

fn reboots_into_correction(machine: &TalosMachine) -> bool {
    is_correction(machine, BootSource::of_reboot(machine))
}

/// Whether `source` has the correction of a failed change: the objects no longer contain the change,
/// and the boot has their current render.
fn is_correction(machine: &TalosMachine, source: BootSource) -> bool {
    let last = LastChange::of(machine);
    let is_corrected = matches!(
        last.state(),
        ChangeState::Released(Release::Corrected) | ChangeState::Staged
    ) && last.has_verdict();
    let booted = source.config_hash(machine);
    is_corrected && booted.is_some() && booted == machine.config_hash()
}
