//! Migrates the status of a TalosMachine.

use super::{find, take};
use crate::conditions::machine::{INSTALL_TIME_ONLY_CHANGE, REBOOT_REQUIRED};
use crate::conditions::{
    CHANGE_FAILED, CONTROLLER_WARNING, FAILED_CHECKS, FAILED_PATCHES, HEALTHY, INSTALLER_FAILED,
    NAME_SERVERS_CHECK, READY, UNSAFE_TO_REBOOT, change, controller, health,
};
use crate::text::bounded;
use crate::{
    ControllerFault, ControllerWarning, EXPLANATION_MAX, EncryptionRecord, FailedChange,
    HealthState, InheritedEffects, MachineHealth, StageState, StagedRecord, TalosMachineStatus,
    Verdict,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// The message with which releases up to 0.5.0 marked a change as corrected. They accepted an edit
/// of any one part as a correction.
const PARTIAL_CORRECTION: &str = "the objects no longer have the change that has failed";
/// The advice that follows Talos's error in the message about a failed installer.
const INSTALLER_ADVICE: &str = "The disk may not boot";

pub(super) fn migrate(status: &mut TalosMachineStatus) {
    migrate_health(status);
    migrate_verdict(status);
    migrate_stage(status);
    migrate_checks(status);
    migrate_installer_error(status);
    migrate_encryption(status);
    migrate_inherited_change(status);
    migrate_inherited_effects(status);
}

fn migrate_health(status: &mut TalosMachineStatus) {
    let Some(healthy) = find(&status.conditions, HEALTHY) else {
        return;
    };
    let state = match healthy.reason.as_str() {
        _ if healthy.status == "True" => HealthState::Healthy,
        health::UNHEALTHY => HealthState::Unhealthy,
        health::UNREACHABLE => HealthState::Unreachable,
        _ => HealthState::NotRunning,
    };
    status.health = Some(MachineHealth {
        state,
        since: healthy.last_transition_time.clone(),
        problem: (state != HealthState::Healthy).then(|| explanation(healthy)),
    });
}

fn migrate_verdict(status: &mut TalosMachineStatus) {
    if let Some(cause) = find(&status.conditions, UNSAFE_TO_REBOOT) {
        status.unsafe_to_reboot = Some(explanation(cause));
    }
    let Some(failed) = find(&status.conditions, CHANGE_FAILED) else {
        return;
    };
    let verdict = match failed.reason.as_str() {
        change::CORRECTED if failed.message == PARTIAL_CORRECTION => Verdict::CorrectedInPart,
        change::CORRECTED => Verdict::Corrected,
        change::ACCEPTED => Verdict::Accepted,
        change::RETRYING => Verdict::Retrying,
        change::UNDONE => Verdict::Undone,
        change::LOST => Verdict::Lost,
        // An unknown reason must hold the change, like `Unhealthy`.
        _ => Verdict::Unhealthy,
    };
    status.failed_change = Some(Box::new(FailedChange {
        verdict,
        patches: entries(&status.conditions, FAILED_PATCHES),
        message: verdict.holds_others().then(|| explanation(failed)),
    }));
}

/// Releases up to 0.11.0 staged each change in `status.reboot` at once.
fn migrate_stage(status: &mut TalosMachineStatus) {
    let Some(reboot) = &status.reboot else {
        return;
    };
    let Some(config_hash) = reboot.config_hash.clone() else {
        return;
    };
    // Releases up to 0.3.0 recorded the boot before they sent the configuration, and had no ID of the
    // change. Such a record counts only if it has Talos's response.
    let is_answered = reboot.boot_id.is_some()
        && (reboot.recorded_at.is_none()
            || reboot.accepted_at.is_some()
            || reboot.change.is_some());
    status.staged.get_or_insert(Box::new(StagedRecord {
        config_hash,
        running_hash: None,
        change: reboot.change.clone(),
        boot_id: reboot.boot_id.clone(),
        state: if is_answered {
            StageState::Saved
        } else {
            StageState::Recorded
        },
        purpose: None,
    }));
}

fn migrate_checks(status: &mut TalosMachineStatus) {
    for name in entries(&status.conditions, FAILED_CHECKS) {
        if name == NAME_SERVERS_CHECK {
            status.name_servers.lost = Some(true);
        } else if !status.failed_controllers.contains(&name) {
            status.failed_controllers.push(name);
        }
    }
    if take(&mut status.conditions, "HadNoNameServer").is_some() {
        status.name_servers.silent_before = Some(true);
    }
    if let Some(warning) = find(&status.conditions, CONTROLLER_WARNING) {
        let reason = match warning.reason.as_str() {
            controller::SETTING_NOT_APPLIED => ControllerFault::SettingNotApplied,
            controller::LOG_NOT_READ => ControllerFault::LogNotRead,
            // An unknown reason counts as the worst one.
            _ => ControllerFault::BreaksNextBoot,
        };
        status.controller_warning = Some(Box::new(ControllerWarning {
            reason,
            message: explanation(warning),
        }));
    }
}

/// Release 0.4.0 had the failure only in the message of `Ready`.
fn migrate_installer_error(status: &mut TalosMachineStatus) {
    let conditions = &status.conditions;
    let ready = find(conditions, READY).filter(|ready| ready.message.contains(INSTALLER_ADVICE));
    let Some(Condition { message, .. }) = find(conditions, INSTALLER_FAILED).or(ready) else {
        return;
    };
    let error = message
        .split_once(INSTALLER_ADVICE)
        .map_or(message.as_str(), |(error, _)| error)
        .trim_start_matches("installation: ")
        .trim_end_matches(['.', ' ']);
    status.installer_error = Some(bounded(error, EXPLANATION_MAX));
}

/// The encryption settings were entries of `clusterSettings`, with spaces between their items.
fn migrate_encryption(status: &mut TalosMachineStatus) {
    let mut record = EncryptionRecord::default();
    status.cluster_settings.retain(|entry| {
        let items = entry.value.split(' ').map(str::to_owned);
        match entry.setting.as_str() {
            "encryptionKeys" => record.keys.extend(items),
            "encryptedResources" => record.resources.extend(items),
            "identityProvider" => record.identity = Some(true),
            "serviceAccountIssuers" => record.issuers = Some(entry.value.clone()),
            _ => return true,
        }
        false
    });
    if record != EncryptionRecord::default() {
        status.encryption = Some(Box::new(record));
    }
}

/// From 0.10.0 on, a release wrote `ChangeInherited` as false when it staged or tried a change.
fn migrate_inherited_change(status: &mut TalosMachineStatus) {
    let is_marked = take(&mut status.conditions, "ChangeInherited").is_some();
    status.inherited.change = (status.has_open_change() && !is_marked).then_some(true);
}

/// From 0.6.0 on, a release wrote `ChangeAssessed` if facts of the machine had decided what its
/// change needs. Only 0.6.0 gave it the reason `ChangeAssessed`, and 0.7.0 had no
/// `ByMachineWithFeatures`.
fn migrate_inherited_effects(status: &mut TalosMachineStatus) {
    let assessed = take(&mut status.conditions, "ChangeAssessed");
    status.inherited.effects = match assessed.as_ref().map(|marker| marker.reason.as_str()) {
        None if !may_have_pending_change(status) => None,
        Some("ByMachineWithFeatures") => None,
        Some("ByMachine") => Some(InheritedEffects::RebootForFeatures),
        Some("ChangeAssessed") => Some(InheritedEffects::WipeForEphemeral),
        Some(_) | None => Some(InheritedEffects::WorstCase),
    };
}

/// Whether the configuration in `configHash` may be held or staged. The reason of `Ready` alone is no
/// proof, because a lost connection overwrites it.
fn may_have_pending_change(status: &TalosMachineStatus) -> bool {
    let is_ready = find(&status.conditions, READY).is_some_and(|ready| ready.status == "True");
    let awaits_wipe_or_reboot = status.conditions.iter().any(|condition| {
        [INSTALL_TIME_ONLY_CHANGE, REBOOT_REQUIRED].contains(&condition.reason.as_str())
    });
    // If the machine has run this configuration before, a difference is only drift, unless the
    // correction of that drift is already staged or held.
    let is_pending = status.applied_hash != status.config_hash
        || status.reboot.is_some()
        || awaits_wipe_or_reboot;
    status.config_hash.is_some() && !is_ready && is_pending
}

fn explanation(condition: &Condition) -> String {
    bounded(&condition.message, EXPLANATION_MAX)
}

/// Returns the names that the message of a condition lists.
fn entries(conditions: &[Condition], kind: &str) -> Vec<String> {
    find(conditions, kind)
        .into_iter()
        .flat_map(|list| list.message.split(", "))
        .map(str::to_owned)
        .collect()
}
