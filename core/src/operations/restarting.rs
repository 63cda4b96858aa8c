//! Holds an automatic upgrade while a machine that has got it keeps restarting [remember-restarts].

use super::kinds::{Request, is_member, skip_reason};
use super::policy::has_talos;
use super::withdrawal::is_automatic;
use super::{OperationFacts, Wait};
use crate::cluster::skew::Running;
use crate::talos::restarts::{Restart, worst_fault};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::machine::HEALTH_CHECK_FAILED;
use ichor_crds::conditions::operation::MACHINE_RESTARTS;

/// Returns the wait of an automatic upgrade before its next machines. `machines` are all machines of
/// its cluster. A machine that upgrades skip, such as one with `upgradeHold`, holds nothing.
pub fn wait_for_restarts<'a>(
    facts: &OperationFacts,
    machines: impl Iterator<Item = &'a TalosMachine>,
) -> Option<Wait> {
    let operation = &facts.operation;
    let cluster = facts.cluster.as_ref()?;
    if !is_automatic(operation) {
        return None;
    }
    let members = machines.filter(|machine| {
        is_member(&operation.spec, machine)
            && Running::joined(machine).is_some()
            && skip_reason(machine).is_none()
    });
    // An upgrade of Talos ends the series of its machine. One of Kubernetes does not, so a series
    // from before the operation has another cause.
    let (software, suspect_from, (upgraded, others)): (_, _, (Vec<_>, Vec<_>)) =
        match Request::of(&operation.spec) {
            Request::TalosUpgrade(block) => (
                format!("Talos {}", block.version),
                None,
                members.partition(|machine| has_talos(cluster, machine, &block.version)),
            ),
            Request::KubernetesUpgrade(block) => (
                format!("Kubernetes {}", block.version),
                operation.status.as_ref()?.started_at.as_ref(),
                members.partition(|machine| {
                    Running::of(machine).kubernetes == Some(block.version.as_str())
                }),
            ),
            _ => return None,
        };
    // If every machine without the upgrade keeps booting, too, they share a cause such as the mains.
    let all_boot = !others.is_empty()
        && others
            .iter()
            .all(|machine| Restart::Boot.fault_of(machine).is_some());
    let (label, kind, series) = upgraded
        .into_iter()
        .filter_map(|machine| {
            let (kind, series) = worst_fault(machine)?;
            let is_suspect =
                Some(&series.since) >= suspect_from && !(kind == Restart::Boot && all_boot);
            is_suspect.then(|| (machine.label(), kind, series))
        })
        .min_by(|one, other| one.0.cmp(&other.0))?;
    let text = format!(
        "{label} has got {software}, and {}. The upgrade goes on after {} without a restart",
        kind.describe(series),
        kind.quiet_time_in_words()
    );
    Some(Wait::new(HEALTH_CHECK_FAILED, text).because(MACHINE_RESTARTS))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::{at, machine, snapshot};
    use ichor_crds::{AUTOMATIC, OperationKind};
    use serde_json::{Value, json};

    /// Returns a worker that these words describe. A number counts its boots, or with `kubelet`, the
    /// exits of its kubelet.
    fn worker(name: &str, words: &str) -> TalosMachine {
        let has = |word: &str| words.split(' ').any(|found| found == word);
        let (talos, kubernetes) = if has("new") {
            ("v1.14.3", "v1.37.0")
        } else {
            ("v1.13.9", "v1.36.1")
        };
        let mut status = json!({"format": 1, "nodeName": name, "stage": "running", "talosVersion": talos, "kubernetesVersion": kubernetes});
        if let Some(count) = words.split(' ').find_map(|word| word.parse::<i32>().ok()) {
            let kind = if has("kubelet") { "kubelet" } else { "boots" };
            let since = at(if has("earlier") { 0 } else { 200 });
            status["restarts"] = json!({kind: {"count": count, "since": since, "lastAt": at(300)}});
        }
        let mut worker = machine(name, name, "worker");
        worker.status = serde_json::from_value(status).expect("a status");
        worker.spec.upgrade_hold = has("hold").then(|| "bad memory".to_owned());
        worker
    }

    fn upgrade(kind: &str, version: &str) -> Value {
        json!({"clusterRef": {"name": "prod"}, "kind": kind, kind: {"version": version}})
    }

    #[test]
    fn only_repeated_restarts_with_the_new_version_hold_an_automatic_upgrade() {
        let talos = upgrade("talosUpgrade", "v1.14.3");
        let corrected = upgrade("talosUpgrade", "v1.14.4");
        let kubernetes = upgrade("kubernetesUpgrade", "v1.37.0");
        let crashed = "a has got Talos v1.14.3, and the machine has booted 3 times";
        // Columns: the request, whether the policy has made it, two machines, and the start of the wait.
        for (spec, is_by_policy, first, second, want) in [
            (&talos, true, "new 3", "old", Some(crashed)),
            (&talos, true, "new 3 earlier", "old 1", Some(crashed)),
            (&talos, true, "new 3 kubelet", "old 3", Some("a has got")),
            (&talos, true, "new 1", "old", None),
            (&talos, true, "new 1", "old 1", None),
            (&talos, true, "new 3", "old 3", None),
            (&talos, true, "new", "old 3", None),
            (&talos, true, "new 3 hold", "old", None),
            (&talos, false, "new 3", "old", None),
            (&corrected, true, "new 3", "old", None),
            (&kubernetes, true, "new 3 kubelet", "old", Some("a has got")),
            (&kubernetes, true, "new 3 earlier", "old", None),
        ] {
            let mut facts = snapshot(OperationKind::Shutdown);
            let operation = &mut facts.operation;
            operation.spec = serde_json::from_value(spec.clone()).expect("a spec");
            operation.status = serde_json::from_value(json!({"startedAt": at(100)})).ok();
            operation.metadata.labels =
                is_by_policy.then(|| [(AUTOMATIC.to_owned(), "true".to_owned())].into());
            let machines = [worker("a", first), worker("b", second)];
            let message = wait_for_restarts(&facts, machines.iter()).map(|wait| wait.message);
            let is_expected = match (&message, want) {
                (Some(message), Some(start)) => message.starts_with(start),
                (message, want) => message.is_none() && want.is_none(),
            };
            assert!(is_expected, "{spec}, {first}, {second}: {message:?}");
        }
    }
}
