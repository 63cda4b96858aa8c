//! The policies that create operations for a cluster without a request: upgrades, reboots,
//! defragmentations of etcd, and the installation of Cilium. Each is a pure function in
//! [`POLICIES`].

use crate::cilium::{self, NetworkReading};
use crate::cluster::add_versions;
use crate::operations::{
    backoff, defragment_policy, policy, reboot_policy, unfinished_cilium_upgrade,
};
use ichor_crds::{
    OperationKind, TalosCluster, TalosClusterStatus, TalosMachine, TalosOperation,
    UpcomingOperation,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// What the policies know about a cluster.
pub struct Facts<'a> {
    /// The cluster, with its stored status.
    pub cluster: &'a TalosCluster,
    /// Whether the cluster's secrets bundle can be used.
    pub is_usable: bool,
    /// The cluster's machines.
    pub machines: &'a [&'a TalosMachine],
    /// The machines that can be decoded completely. An operation skips all other machines.
    pub complete_machines: &'a [&'a TalosMachine],
    /// The cluster's approved control planes.
    pub control_planes: &'a [&'a TalosMachine],
    /// The cluster's operations.
    pub operations: &'a [&'a TalosOperation],
    /// The result of reading the cluster's pod network; `None` while the read is in progress.
    pub cilium: Option<NetworkReading<'a>>,
    /// Whether this process has seen the cluster's creation, or has seen the cluster without an
    /// automatic handover to Cilium. See [`cilium::Facts::is_handover_setting_recent`].
    pub is_handover_setting_recent: bool,
    /// How long a policy waits after the first operation that has done nothing.
    pub first_backoff: Duration,
    /// The current time.
    pub now: Timestamp,
}

impl Facts<'_> {
    /// Returns for how long an upgrade or a reboot must wait. The other policies cannot loop: there is one
    /// defragmentation a day, and one installation of Cilium for each edit of the cluster.
    fn backoff(&self, next: Option<&TalosOperation>) -> Option<Duration> {
        backoff::remaining_wait(next?, self.operations, self.first_backoff, self.now)
    }
}

/// What a policy does now, and what it will do.
#[derive(Debug)]
pub struct Outcome {
    /// The operation to create. It may exist already, if an earlier process created it and was
    /// killed before it wrote the status.
    pub start: Option<TalosOperation>,
    /// The status to store for the cluster once `start` has been created. The policy appends the
    /// operations that it will start later to `upcoming`.
    pub status: TalosClusterStatus,
    /// The delay after which the policy must decide again.
    pub again: Option<Duration>,
}

impl Outcome {
    fn unchanged(status: &TalosClusterStatus) -> Self {
        Self {
            start: None,
            status: status.clone(),
            again: None,
        }
    }
}

/// A policy gets the facts, and the status as the policies before it have left it. If admission
/// refuses the policy's operation, the policy is called again with that `refusal`, and then starts
/// nothing.
pub type Policy = fn(&Facts<'_>, &TalosClusterStatus, refusal: Option<&str>) -> Outcome;

/// All policies, in the order in which they decide.
pub const POLICIES: [Policy; 4] = [upgrade, reboot, defragment, install_cilium];

fn upgrade(facts: &Facts<'_>, status: &TalosClusterStatus, refusal: Option<&str>) -> Outcome {
    let mut outcome = Outcome::unchanged(status);
    let mut note =
        refusal.map(|why| format!("the upgrade policy could not start its operation ({why})"));
    if facts.is_usable && refusal.is_none() {
        let decision = policy::decide(facts.cluster, facts.machines, facts.operations);
        outcome.again = facts.backoff(decision.start.as_ref());
        if outcome.again.is_some() {
            let text = "the upgrade policy waits before it repeats its last operation";
            note = Some(text.to_owned());
        } else {
            note = decision.note;
            outcome.start = decision.start;
            outcome.status.automatic_upgrades = decision.handled;
        }
        outcome.status.upcoming.extend(decision.upcoming);
    }
    add_versions(
        &mut outcome.status,
        facts.cluster,
        facts.machines.iter().copied(),
        note.as_deref(),
        facts.now,
    );
    outcome
}

fn reboot(facts: &Facts<'_>, status: &TalosClusterStatus, refusal: Option<&str>) -> Outcome {
    let mut outcome = Outcome::unchanged(status);
    let automatic_reboot = &mut outcome.status.automatic_reboot;
    if let Some(why) = refusal {
        automatic_reboot.get_or_insert_default().refusal = Some(why.to_owned());
        return outcome;
    }
    let decision = reboot_policy::decide(facts.cluster, facts.complete_machines, facts.operations);
    outcome.again = facts.backoff(decision.start.as_ref());
    if outcome.again.is_none() {
        *automatic_reboot = decision.record;
        outcome.start = decision.start;
    }
    outcome
}

fn defragment(facts: &Facts<'_>, status: &TalosClusterStatus, refusal: Option<&str>) -> Outcome {
    use defragment_policy::Decision;
    let mut outcome = Outcome::unchanged(status);
    if !facts.is_usable || refusal.is_some() {
        return outcome;
    }
    let decision = defragment_policy::decide(
        facts.cluster,
        status,
        facts.control_planes,
        facts.operations,
        facts.now,
    );
    let upcoming = UpcomingOperation {
        kind: OperationKind::EtcdDefragment,
        version: None,
    };
    match decision {
        Decision::Nothing => {}
        Decision::Later => outcome.status.upcoming.push(upcoming),
        Decision::After(delay) => {
            outcome.status.upcoming.push(upcoming);
            outcome.again = Some(delay);
        }
        Decision::Start(operation) => {
            outcome.status.last_automatic_defragment = Some(Time(facts.now));
            outcome.start = Some(*operation);
        }
    }
    outcome
}

fn install_cilium(
    facts: &Facts<'_>,
    status: &TalosClusterStatus,
    refusal: Option<&str>,
) -> Outcome {
    let mut outcome = Outcome::unchanged(status);
    let cilium_facts = cilium::Facts {
        cluster: facts.cluster,
        unfinished_operation: unfinished_cilium_upgrade(facts.operations),
        network_reading: facts.cilium,
        is_handover_setting_recent: facts.is_handover_setting_recent,
    };
    outcome.start = cilium::report(&mut outcome.status, cilium_facts, facts.now);
    if let Some(why) = refusal {
        let why = format!("its operation is refused ({why})");
        let network_reading = Some(Err(why.as_str()));
        let refused = cilium::Facts {
            network_reading,
            ..cilium_facts
        };
        outcome.start = cilium::report(&mut outcome.status, refused, facts.now);
    }
    outcome
}
