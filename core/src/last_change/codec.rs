//! Converts between [`LastChange`] and the fields and conditions of a status.

use super::stated::{Wording, write};
use super::{
    Checks, Content, ControllerWarning, FailedChecks, Failure, LastChange, Record, Stated,
    Unproven, Verdict,
};
use crate::common::earlier;
use ichor_crds::conditions::{
    CHANGE_FAILED, CHANGE_INHERITED, CONTROLLER_WARNING, FAILED_CHECKS, FAILED_PATCHES,
    HAD_NO_NAME_SERVER, UNSAFE_TO_REBOOT, change as reason,
};
use ichor_crds::{TalosMachineStatus, TimeServersRecord, UnprovenChange};
use ichor_machineconfig::Part;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use std::collections::BTreeSet;

/// Separates the entries in the messages of `FailedPatches` and `FailedChecks`.
const SEPARATOR: &str = ", ";
/// The entry of `FailedChecks` for the name servers. All other entries name controllers of Talos.
const NAME_SERVERS: &str = "nameServers";

impl LastChange {
    /// Reads a status.
    pub fn decode(status: &TalosMachineStatus) -> Self {
        let change = status.unproven_change.as_deref().map(decode_change);
        let staged_on = change.as_ref().and_then(|change| change.staged_on.as_ref());
        Self {
            is_on_staging_boot: staged_on.is_some() && staged_on == status.boot_id.as_ref(),
            may_be_inherited: read_condition(status, CHANGE_INHERITED, |_| ()).is_none(),
            record: Record {
                change,
                verdict: read_condition(status, CHANGE_FAILED, decode_verdict),
                patches: read_condition(status, FAILED_PATCHES, split_entries),
            },
            checks: Checks {
                failed: read_condition(status, FAILED_CHECKS, decode_checks),
                had_no_name_server: read_condition(status, HAD_NO_NAME_SERVER, |_| ()),
                time_servers: status.time_servers.unwrap_or_default(),
                controller_warning: read_condition(status, CONTROLLER_WARNING, |warning| {
                    ControllerWarning {
                        reason: warning.reason.clone(),
                        message: warning.message.clone(),
                    }
                }),
            },
            unsafe_to_reboot: read_condition(status, UNSAFE_TO_REBOOT, |cause| {
                cause.message.clone()
            }),
            tried: status.network_try.clone(),
            reboot: status.reboot.clone(),
            trial: status.trial.clone(),
            rebooted_by: status.rebooted_by_change.clone(),
        }
    }

    /// Writes into the status that was decoded. Whatever has not been altered keeps its bytes.
    pub fn encode(self, status: &mut TalosMachineStatus) {
        let Self {
            record,
            checks,
            unsafe_to_reboot,
            tried,
            reboot,
            trial,
            rebooted_by,
            is_on_staging_boot: _,
            may_be_inherited: _,
        } = self;
        record.encode(status);
        checks.encode(status);
        write(
            &mut status.conditions,
            UNSAFE_TO_REBOOT,
            unsafe_to_reboot.as_ref(),
            |cause| true_condition(CHANGE_FAILED, cause),
        );
        status.network_try = tried;
        status.reboot = reboot;
        status.trial = trial;
        status.rebooted_by_change = rebooted_by;
    }
}

impl Record {
    fn encode(self, status: &mut TalosMachineStatus) {
        let stored = status.unproven_change.take().unwrap_or_default();
        status.unproven_change = self
            .change
            .map(|change| Box::new(encode_change(change, *stored)));
        let conditions = &mut status.conditions;
        write(
            conditions,
            CHANGE_FAILED,
            self.verdict.as_ref(),
            encode_verdict,
        );
        write(conditions, FAILED_PATCHES, self.patches.as_ref(), |names| {
            true_condition(CHANGE_FAILED, &names.join(SEPARATOR))
        });
    }
}

impl Checks {
    fn encode(self, status: &mut TalosMachineStatus) {
        let is_recorded = self.time_servers != TimeServersRecord::default();
        status.time_servers = is_recorded.then_some(self.time_servers);
        let conditions = &mut status.conditions;
        write(
            conditions,
            FAILED_CHECKS,
            self.failed.as_ref(),
            encode_checks,
        );
        write(
            conditions,
            HAD_NO_NAME_SERVER,
            self.had_no_name_server.as_ref(),
            |()| {
                let text = "no name server of the machine responded before its last change of them";
                true_condition(HAD_NO_NAME_SERVER, text)
            },
        );
        write(
            conditions,
            CONTROLLER_WARNING,
            self.controller_warning.as_ref(),
            |warning| true_condition(&warning.reason, &warning.message),
        );
    }
}

fn read_condition<T>(
    status: &TalosMachineStatus,
    kind: &str,
    decode: impl FnOnce(&Condition) -> T,
) -> Option<Stated<T>> {
    let condition = status
        .conditions
        .iter()
        .find(|condition| condition.type_ == kind)?;
    Some(Stated::stored(decode(condition)))
}

fn split_entries(list: &Condition) -> Vec<String> {
    list.message.split(SEPARATOR).map(str::to_owned).collect()
}

fn true_condition(reason: &str, message: &str) -> Wording {
    Wording {
        is_true: true,
        reason: reason.to_owned(),
        message: message.to_owned(),
    }
}

fn decode_change(stored: &UnprovenChange) -> Unproven {
    // An entry without digests is the name of a whole section.
    let content = match stored.parts.iter().map(|text| Part::parse(text)).collect() {
        Some(parts) => Content::Parts(parts),
        None => Content::Sections {
            names: stored.parts.clone(),
            hash: stored.hash.clone(),
        },
    };
    Unproven {
        content,
        recorded_at: stored.recorded_at.as_ref().map(|time| time.0),
        staged_on: stored.staged_on.clone(),
        replaces: stored.replaces.clone(),
        is_undone: stored.undone == Some(true),
    }
}

fn encode_change(change: Unproven, mut stored: UnprovenChange) -> UnprovenChange {
    let before = decode_change(&stored);
    if change.content != before.content {
        (stored.parts, stored.hash) = match change.content {
            Content::Parts(parts) => (parts.iter().map(Part::to_string).collect(), None),
            Content::Sections { names, hash } => (names, hash),
        };
    }
    if change.is_undone != before.is_undone {
        stored.undone = change.is_undone.then_some(true);
    }
    UnprovenChange {
        recorded_at: change.recorded_at.map(Time),
        staged_on: change.staged_on,
        replaces: change.replaces,
        ..stored
    }
}

fn decode_verdict(verdict: &Condition) -> Verdict {
    let failure = match verdict.reason.as_str() {
        reason::CORRECTED if earlier::is_partial_correction(&verdict.message) => {
            return Verdict::CorrectedInPart;
        }
        reason::CORRECTED => return Verdict::Corrected,
        reason::ACCEPTED => return Verdict::Accepted,
        reason::RETRYING => return Verdict::Retrying,
        reason::UNDONE => Failure::Undone,
        reason::LOST => Failure::Lost,
        // A reason that this release does not know must hold the change, like `Unhealthy`.
        _ => Failure::Unhealthy,
    };
    Verdict::Failed {
        failure,
        message: verdict.message.clone(),
    }
}

fn encode_verdict(verdict: &Verdict) -> Wording {
    let (reason, message) = match verdict {
        Verdict::Failed { failure, message } => {
            let reason = match failure {
                Failure::Undone => reason::UNDONE,
                Failure::Unhealthy => reason::UNHEALTHY,
                Failure::Lost => reason::LOST,
            };
            return true_condition(reason, message);
        }
        Verdict::Corrected => (
            reason::CORRECTED,
            "the objects have no part of the failed change any more",
        ),
        Verdict::CorrectedInPart => (reason::CORRECTED, earlier::PARTIAL_CORRECTION),
        Verdict::Accepted => (
            reason::ACCEPTED,
            "a person has accepted that the failed change goes on",
        ),
        Verdict::Retrying => (
            reason::RETRYING,
            "the machine has yet to become healthy with the correction of a failed change",
        ),
    };
    Wording {
        is_true: false,
        reason: reason.to_owned(),
        message: message.to_owned(),
    }
}

fn decode_checks(list: &Condition) -> FailedChecks {
    let mut controllers = BTreeSet::from_iter(split_entries(list));
    let name_servers = controllers.remove(NAME_SERVERS);
    FailedChecks {
        controllers,
        name_servers,
    }
}

fn encode_checks(failed: &FailedChecks) -> Wording {
    let mut names: BTreeSet<&str> = failed.controllers.iter().map(String::as_str).collect();
    if failed.name_servers {
        names.insert(NAME_SERVERS);
    }
    true_condition(FAILED_CHECKS, &Vec::from_iter(names).join(SEPARATOR))
}
