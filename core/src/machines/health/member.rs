//! Advises how to repair a control plane whose etcd member has stopped working.

use crate::common::text::namespace_flag;
use crate::last_change::ChangeState;
use crate::machines::{Facts, Settings};
use crate::talos::membership::{has_joined, is_running};

/// Returns the advice, once etcd has had time to start. It suggests a reset only if the other
/// members have a quorum, and if no change is unproven, because a reset does not repair a bad
/// change.
pub(crate) fn repair_advice(facts: &Facts, settings: &Settings) -> Option<String> {
    if facts.ages.unhealthy < settings.settle
        || facts.requests.is_awaited
        || facts.running()?.health.is_corrupt()
    {
        return None;
    }
    let machine = &facts.machine;
    let target = format!(
        "{}{}",
        machine.label(),
        namespace_flag(machine.metadata.namespace.as_deref())
    );
    let log = format!("Its log has the cause: ichor machine logs {target} etcd");
    let others = facts
        .others
        .control_planes
        .iter()
        .filter(|other| has_joined(other));
    let members = others.clone().count() + 1;
    let has_quorum = 2 * others.filter(|other| is_running(other)).count() > members;
    if !has_quorum || ChangeState::of(machine) != ChangeState::Settled {
        return Some(log);
    }
    Some(format!(
        "{log}. Only if its data is damaged, reset the machine, and approve it again (docs/guides/troubleshooting.md)"
    ))
}
