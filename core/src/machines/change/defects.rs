//! Finds what the last change of a machine has broken, although Talos stays ready: a controller that the next boot needs, or all name servers
//! [ask-talos-about-use]. Such a defect makes the machine unhealthy, so the change fails like any other.
//!
//! A fault from before the change is none. But a correction finds the fault of the change that it corrects, so the condition `FailedChecks`
//! remembers what Ichor's changes have broken until the machine is healthy again.

use super::contact::{Arrival, arrival};
use crate::last_change::{
    ChangeState, Checks, ControllerWarning, FailedChecks, LastChange, Release, Stated,
    unproven_content,
};
use crate::machines::{ControllerLog, Facts, NameServers, Reading, is_same};
use crate::talos::controllers::{self, Failed, Part, Purpose};
use crate::talos::membership::health;
use ichor_crds::conditions::controller as reason;
use ichor_crds::{TalosMachine, TalosMachineStatus};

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
    let checks = LastChange::of(&facts.machine).checks;
    is_own_reading(facts)
        && (runs_unproven(facts) || checks.failed.is_some() || checks.controller_warning.is_some())
}

/// Whether the name servers are checked because the machine runs an unproven change of them.
pub fn needs_name_servers(facts: &Facts) -> bool {
    let were_changed = unproven_content(&facts.machine)
        .is_some_and(|change| change.paths().iter().any(|path| is_of_name_servers(path)));
    is_own_reading(facts)
        && ((were_changed && runs_unproven(facts)) || remembered(&facts.machine).name_servers)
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
    facts.checks.controller_log == ControllerLog::Unreadable
        || failed_controllers(facts)
            .any(|failed| failed.purpose == Purpose::Start(Part::StaticPods))
}

/// Names the controllers that Ichor's changes have broken, even if they work again.
pub(super) fn describe_earlier(machine: &TalosMachine) -> Option<String> {
    let names = Vec::from_iter(remembered(machine).controllers);
    (!names.is_empty()).then(|| controllers::describe_earlier(&names, machine))
}

/// Whether the status says that the next boot of a machine may fail.
pub fn is_known_not_to_boot(machine: &TalosMachine) -> bool {
    let checks = LastChange::of(machine).checks;
    let is_warned = checks
        .controller_warning
        .as_ref()
        .is_some_and(|warning| warning.value().breaks_next_boot());
    let is_unhealthy = health(machine).is_some_and(|healthy| healthy.status != "True");
    is_warned || (is_unhealthy && !checks.into_failed().controllers.is_empty())
}

/// Writes the results of the checks after a reading. `status` has the verdict on the change already.
pub(crate) fn write_defects(status: &mut TalosMachineStatus, facts: &Facts) {
    LastChange::edit(status, |last| {
        if facts.waiting().is_some() {
            last.checks = Checks::default();
            return;
        }
        if !is_own_reading(facts) {
            return;
        }
        let is_open = last.has_verdict() || last.unproven().is_some();
        last.checks.failed = failed_checks(facts, is_open);
        if !is_open {
            last.checks.had_no_name_server = None;
        }
        update_warning(&mut last.checks, facts);
    });
}

/// Writes what the verdict on the next change has to know about the time before that change.
pub(super) fn write_baseline(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    follows_failure: bool,
) {
    LastChange::edit(status, |last| {
        last.checks.failed = failed_checks(facts, follows_failure);
        if needs_name_servers_first(facts) {
            let was_silent = facts.checks.name_servers == NameServers::Silent;
            last.checks.had_no_name_server = was_silent.then(|| Stated::new((), facts.stamp()));
        }
    });
}

/// Returns the defects of this reading. Earlier ones stay if `keeps_earlier` says so, and for as
/// long as the machine has any defect.
fn failed_checks(facts: &Facts, keeps_earlier: bool) -> Option<Stated<FailedChecks>> {
    let mut failed = if keeps_earlier || usability(facts) != Usability::Usable {
        remembered(&facts.machine)
    } else {
        FailedChecks::default()
    };
    let blamed = blamed_controllers(facts);
    failed
        .controllers
        .extend(blamed.iter().map(|controller| controller.name.to_owned()));
    failed.name_servers |= has_lost_name_servers(facts);
    (failed != FailedChecks::default()).then(|| Stated::new(failed, facts.stamp()))
}

fn update_warning(checks: &mut Checks, facts: &Facts) {
    let warning = match &facts.checks.controller_log {
        ControllerLog::NotNeeded => return,
        ControllerLog::Unreadable if checks.controller_warning.is_some() => return,
        ControllerLog::Unreadable => Some(ControllerWarning {
            reason: reason::LOG_NOT_READ.to_owned(),
            message: "Ichor cannot read Talos's log controller-runtime, so it does not know whether Talos can use the last change".to_owned(),
        }),
        ControllerLog::Read(failed) => {
            let blamed = blamed_controllers(facts);
            // A single failure is common while the network changes.
            let mut others = failed.clone();
            others.retain(|other| !blamed.contains(other) && (other.is_current || other.is_older));
            let why = if others.iter().any(Failed::breaks_boot) {
                reason::BREAKS_NEXT_BOOT
            } else {
                reason::SETTING_NOT_APPLIED
            };
            (!others.is_empty()).then(|| ControllerWarning {
                reason: why.to_owned(),
                message: controllers::describe(&others, &facts.machine),
            })
        }
    };
    checks.controller_warning = warning.map(|warning| Stated::new(warning, facts.stamp()));
}

/// Says what the last change has broken on the machine.
pub(super) fn describe(facts: &Facts) -> Option<String> {
    let blamed = blamed_controllers(facts);
    if !blamed.is_empty() {
        return Some(controllers::describe(&blamed, &facts.machine));
    }
    if is_recovery_unread(facts) {
        let text = describe_earlier(&facts.machine)?;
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
        failed.breaks_boot()
            && (has_begun_with_it || remembered(&facts.machine).controllers.contains(failed.name))
    };
    if is_accepted(facts) {
        return Vec::new();
    }
    let blamed = failed_controllers(facts).filter(is_by_change);
    blamed.copied().collect()
}

/// Without this, one failed read would prove a change that is known to have failed.
fn is_recovery_unread(facts: &Facts) -> bool {
    facts.checks.controller_log == ControllerLog::Unreadable
        && !is_accepted(facts)
        && !remembered(&facts.machine).controllers.is_empty()
}

fn has_lost_name_servers(facts: &Facts) -> bool {
    let was_lost = remembered(&facts.machine).name_servers;
    let is_lost = match facts.checks.name_servers {
        NameServers::Silent => {
            was_lost
                || LastChange::of(&facts.machine)
                    .checks
                    .had_no_name_server
                    .is_none()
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
    match &facts.checks.controller_log {
        ControllerLog::Read(failed) => failed.iter(),
        ControllerLog::NotNeeded | ControllerLog::Unreadable => [].iter(),
    }
}

/// Whether the machine may run a change with which it has not been healthy yet. A revert has only a trial.
pub(crate) fn runs_unproven(facts: &Facts) -> bool {
    let last = LastChange::of(&facts.machine);
    last.trial.is_some()
        || (last.unproven().is_some() && (!last.was_staged() || arrival(facts) == Arrival::Arrived))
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

fn remembered(machine: &TalosMachine) -> FailedChecks {
    LastChange::of(machine).checks.into_failed()
}
