//! Finds what the last change of a machine has broken, although Talos stays ready: a controller that the next boot needs, or all name servers
//! [ask-talos-about-use]. Such a defect makes the machine unhealthy, so the change fails like any other.
//!
//! A fault from before the change is none. But a correction finds the fault of the change that it corrects, so the condition `FailedChecks`
//! remembers what Ichor's changes have broken until the machine is healthy again.

use super::state::{ChangeState, Failure, Release, unproven};
use super::verdict::{Arrival, arrival};
use crate::config::content::Content;
use crate::machines::hold::set_condition;
use crate::machines::{ControllerLog, Facts, NameServers, Reading, is_same};
use crate::node::controllers::{self, Failed, Part, Purpose};
use crate::node::membership::{condition_of, health};
use ichor_crds::conditions::{
    CHANGE_FAILED, CONTROLLER_WARNING, FAILED_CHECKS, HAD_NO_NAME_SERVER, controller as reason,
};
use ichor_crds::{TalosMachine, TalosMachineStatus};
use std::collections::BTreeSet;

/// The entry of `FailedChecks` that is no controller.
const NAME_SERVERS: &str = "nameServers";
/// The starts of the paths of the name servers.
const NAME_SERVER_PATHS: [&str; 2] = ["machine.network.nameservers", "ResolverConfig"];

/// What the defects of a machine mean for its trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usability {
    /// It has none, or none that is known.
    Usable,
    /// It has one that may pass, like a failed health check.
    Impaired,
    /// A controller has failed, and has not run with the current configuration yet. Until then, the change neither passes nor fails.
    Undecided,
    /// A controller cannot use the configuration.
    Unusable,
}

/// Whether the log of the controllers is read: while a change is unproven, and while a warning lasts. A machine at rest costs nothing.
pub fn needs_controller_log(facts: &Facts) -> bool {
    let has_condition = |kind| condition_of(&facts.machine, kind).is_some();
    is_own_reading(facts)
        && (runs_unproven(facts)
            || has_condition(FAILED_CHECKS)
            || has_condition(CONTROLLER_WARNING))
}

/// Whether the name servers are checked because the machine runs an unproven change of them.
pub fn needs_name_servers(facts: &Facts) -> bool {
    let were_changed = unproven(&facts.machine)
        .map(Content::of_record)
        .is_some_and(|change| change.paths().iter().any(|path| is_of_name_servers(path)));
    is_own_reading(facts)
        && ((were_changed && runs_unproven(facts)) || is_remembered(&facts.machine, NAME_SERVERS))
}

/// Whether they are checked because the machine is about to get such a change.
pub fn needs_name_servers_first(facts: &Facts) -> bool {
    let is_due = facts.upkeep.iter().any(|upkeep| upkeep.dry_run.is_some());
    let mut parts = facts.update().into_iter().flat_map(|update| &update.parts);
    is_due && parts.any(|part| is_of_name_servers(&part.path))
}

/// Adds the defects to the health of the machine. It must follow the readings above, and precede every decision.
pub fn add_defects(facts: &mut Facts) {
    let defect = describe(facts);
    if let Reading::Running(seen) = &mut facts.reading {
        seen.health.defect = defect;
    }
}

pub(crate) fn usability(facts: &Facts) -> Usability {
    let blamed = blamed_controllers(facts);
    if blamed.iter().any(|failed| failed.is_current) {
        Usability::Unusable
    } else if !blamed.is_empty() || is_recovery_unread(facts) {
        Usability::Undecided
    } else if has_lost_name_servers(facts) {
        Usability::Impaired
    } else {
        Usability::Usable
    }
}

/// Whether a controller that the next boot needs has failed, whatever the cause. It would hide the same fault of a change.
pub(crate) fn may_not_boot(facts: &Facts) -> bool {
    failed_controllers(facts).any(Failed::breaks_boot)
}

/// Whether such a controller has not run since the configuration changed, and no change is blamed for its failure.
pub(crate) fn has_undecided_fault(facts: &Facts) -> bool {
    let blamed = blamed_controllers(facts);
    failed_controllers(facts)
        .any(|failed| failed.breaks_boot() && !failed.is_current && !blamed.contains(failed))
}

/// Whether Talos may have defined no static Pods for the running configuration. The old API server then stays ready, and proves nothing.
pub(crate) fn may_keep_old_pods(facts: &Facts) -> bool {
    facts.controller_log == ControllerLog::Unreadable
        || failed_controllers(facts)
            .any(|failed| failed.purpose == Purpose::Start(Part::StaticPods))
}

/// Says what a failed change has broken, also after it was undone.
pub(crate) fn cause_of_failure(facts: &Facts, failure: Failure) -> Option<String> {
    let earlier = remembered_controllers(&facts.machine);
    describe(facts).or_else(|| {
        (failure == Failure::Undone && !earlier.is_empty())
            .then(|| controllers::describe_earlier(&earlier, &facts.machine))
    })
}

/// Whether the status says that the next boot of a machine may fail.
pub fn is_known_not_to_boot(machine: &TalosMachine) -> bool {
    let is_warned = condition_of(machine, CONTROLLER_WARNING)
        .is_some_and(|warning| warning.reason == reason::BREAKS_NEXT_BOOT);
    let is_unhealthy = health(machine).is_some_and(|healthy| healthy.status != "True");
    is_warned || (is_unhealthy && !remembered_controllers(machine).is_empty())
}

/// Sets or removes the conditions `FailedChecks`, `HadNoNameServer` and `ControllerWarning`. `status` has the verdict on the change already.
pub(crate) fn show_defects(status: &mut TalosMachineStatus, facts: &Facts) {
    if facts.waiting().is_some() {
        let kinds = [FAILED_CHECKS, HAD_NO_NAME_SERVER, CONTROLLER_WARNING];
        status
            .conditions
            .retain(|condition| !kinds.contains(&condition.type_.as_str()));
        return;
    }
    if !is_own_reading(facts) {
        return;
    }
    let has_verdict = status
        .conditions
        .iter()
        .any(|condition| condition.type_ == CHANGE_FAILED);
    let is_open = has_verdict || status.unproven_change.is_some();
    let keeps_earlier = is_open || usability(facts) != Usability::Usable;
    remember(status, facts, keeps_earlier);
    if !is_open {
        set_condition(status, facts, HAD_NO_NAME_SERVER, None);
    }
    show_warning(status, facts);
}

/// Writes what the verdict on the next change has to know about the time before it. `is_correction` says whether it follows a failed change.
pub(crate) fn show_baseline(status: &mut TalosMachineStatus, facts: &Facts, is_correction: bool) {
    let keeps_earlier = is_correction || usability(facts) != Usability::Usable;
    remember(status, facts, keeps_earlier);
    if needs_name_servers_first(facts) {
        let text = "no name server of the machine responded before its last change of them";
        let was_silent = facts.name_servers == NameServers::Silent;
        let value = was_silent.then_some((true, HAD_NO_NAME_SERVER, text));
        set_condition(status, facts, HAD_NO_NAME_SERVER, value);
    }
}

fn remember(status: &mut TalosMachineStatus, facts: &Facts, keeps_earlier: bool) {
    let blamed = blamed_controllers(facts);
    let mut names: BTreeSet<&str> = blamed.iter().map(|failed| failed.name).collect();
    if has_lost_name_servers(facts) {
        names.insert(NAME_SERVERS);
    }
    if keeps_earlier {
        names.extend(remembered(&facts.machine));
    }
    let list = Vec::from_iter(names).join(", ");
    let value = (!list.is_empty()).then_some((true, FAILED_CHECKS, list.as_str()));
    set_condition(status, facts, FAILED_CHECKS, value);
}

fn show_warning(status: &mut TalosMachineStatus, facts: &Facts) {
    let warning = match &facts.controller_log {
        ControllerLog::NotNeeded => return,
        ControllerLog::Unreadable if condition_of(&facts.machine, CONTROLLER_WARNING).is_some() => {
            return;
        }
        ControllerLog::Unreadable => Some((
            reason::LOG_NOT_READ,
            "Ichor cannot read Talos's log controller-runtime, so it does not know whether Talos can use the last change".to_owned(),
        )),
        ControllerLog::Read(failed) => {
            let blamed = blamed_controllers(facts);
            // A single failure is common while the network changes.
            let mut others = failed.clone();
            others.retain(|one| !blamed.contains(one) && (one.is_current || one.is_older));
            let why = if others.iter().any(Failed::breaks_boot) {
                reason::BREAKS_NEXT_BOOT
            } else {
                reason::SETTING_NOT_APPLIED
            };
            (!others.is_empty()).then(|| (why, controllers::describe(&others, &facts.machine)))
        }
    };
    let value = warning.as_ref().map(|(why, text)| (true, *why, &**text));
    set_condition(status, facts, CONTROLLER_WARNING, value);
}

fn describe(facts: &Facts) -> Option<String> {
    let blamed = blamed_controllers(facts);
    if !blamed.is_empty() {
        return Some(controllers::describe(&blamed, &facts.machine));
    }
    if is_recovery_unread(facts) {
        let earlier = remembered_controllers(&facts.machine);
        let text = controllers::describe_earlier(&earlier, &facts.machine);
        return Some(format!(
            "Ichor cannot read whether the machine has recovered from its last change: {text}"
        ));
    }
    has_lost_name_servers(facts).then(|| {
        "no name server of the machine responds any more, so Flux or Argo CD may not get a revert. If so, suspend that tool, and correct the \
         servers with kubectl"
            .to_owned()
    })
}

fn blamed_controllers(facts: &Facts) -> Vec<Failed> {
    let is_by_change = |failed: &&Failed| {
        let has_begun_with_it = runs_unproven(facts) && !failed.is_older;
        failed.breaks_boot() && (has_begun_with_it || is_remembered(&facts.machine, failed.name))
    };
    if is_accepted(facts) {
        return Vec::new();
    }
    let blamed = failed_controllers(facts).filter(is_by_change);
    blamed.copied().collect()
}

/// Without this, one failed read would prove a change that is known to have failed.
fn is_recovery_unread(facts: &Facts) -> bool {
    facts.controller_log == ControllerLog::Unreadable
        && !is_accepted(facts)
        && !remembered_controllers(&facts.machine).is_empty()
}

fn has_lost_name_servers(facts: &Facts) -> bool {
    let was_lost = is_remembered(&facts.machine, NAME_SERVERS);
    let is_lost = match facts.name_servers {
        NameServers::Silent => {
            was_lost || condition_of(&facts.machine, HAD_NO_NAME_SERVER).is_none()
        }
        NameServers::Unreadable => was_lost,
        NameServers::NotNeeded | NameServers::Responding => false,
    };
    is_lost && needs_name_servers(facts) && !is_accepted(facts)
}

/// A person has said that the change is not the cause, so its defects become warnings.
fn is_accepted(facts: &Facts) -> bool {
    ChangeState::of(&facts.machine) == ChangeState::Released(Release::Accepted)
}

fn failed_controllers(facts: &Facts) -> impl Iterator<Item = &Failed> {
    match &facts.controller_log {
        ControllerLog::Read(failed) => failed.iter(),
        ControllerLog::NotNeeded | ControllerLog::Unreadable => [].iter(),
    }
}

/// Whether the machine may run a change with which it has not been healthy yet. A revert has only a trial.
pub(crate) fn runs_unproven(facts: &Facts) -> bool {
    facts.machine.status.as_ref().is_some_and(|status| {
        let record = status.unproven_change.as_ref();
        status.trial.is_some()
            || record.is_some_and(|record| {
                record.staged_on.is_none() || arrival(facts) == Arrival::Arrived
            })
    })
}

pub(crate) fn is_own_reading(facts: &Facts) -> bool {
    facts
        .running()
        .is_some_and(|seen| is_same(&facts.machine, &seen.identity))
}

fn is_of_name_servers(path: &str) -> bool {
    NAME_SERVER_PATHS
        .iter()
        .any(|start| path.starts_with(start))
}

fn remembered(machine: &TalosMachine) -> impl Iterator<Item = &str> {
    let listed = condition_of(machine, FAILED_CHECKS).into_iter();
    listed.flat_map(|condition| condition.message.split(", "))
}

fn is_remembered(machine: &TalosMachine, name: &str) -> bool {
    remembered(machine).any(|entry| entry == name)
}

fn remembered_controllers(machine: &TalosMachine) -> Vec<String> {
    let names = remembered(machine).filter(|name| *name != NAME_SERVERS);
    names.map(str::to_owned).collect()
}
