//! Checks that the endpoint of a cluster keeps working when an operation takes a machine away
//! [endpoint-survives].
//!
//! The endpoint may be a VIP, or the machine's own address. [`loss`] checks both cases, using only
//! the stored objects. An edit of the spec takes minutes to reach the machines, so the preflight
//! checks also read which endpoint the machines really use.

use crate::MachineExt as _;
use crate::cluster::vip;
use crate::last_change::{ChangeState, Failure, trial_record, unproven_content};
use crate::talos::address::is_host_of;
use crate::talos::membership::{is_running, ready};
use ichor_crds::conditions::machine::REBOOTING;
use ichor_crds::{TalosCluster, TalosMachine};
use kube::ResourceExt as _;

/// The paths of the endpoint in the two formats of a machine configuration.
const ENDPOINT_PATHS: [&str; 2] = [
    "cluster.controlPlane.endpoint",
    "KubeClusterConfig: endpoint",
];
const GUIDE: &str = "docs/guides/accept-changes.md#change-the-endpoint";

/// A machine that an operation wipes, removes or switches off.
#[derive(Clone, Copy, Debug)]
pub(super) struct Departure<'a> {
    pub machine: &'a TalosMachine,
    /// The control plane that replaces the machine, if any.
    pub successor: Option<&'a TalosMachine>,
    pub manner: Manner,
}

/// How a machine departs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manner {
    /// The machine is reset, removed or replaced in the usual way.
    Wiped,
    /// The machine is wiped with `force`, whatever that does to the cluster.
    Forced,
    /// A person has declared the machine unreachable, so it is removed without a wipe.
    Gone,
    /// The machine is switched off, and stays in the cluster.
    PoweredOff,
}

impl Departure<'_> {
    /// Whether the operation is refused if the cluster would lose its endpoint.
    ///
    /// It is not refused for a machine that is down. While a control plane is down, the other
    /// control planes get no configuration change, so a new endpoint could never reach them.
    pub(super) fn must_keep_endpoint(self) -> bool {
        match self.manner {
            Manner::Wiped => !is_down(self.machine),
            Manner::Forced | Manner::Gone | Manner::PoweredOff => false,
        }
    }
}

/// If the departure breaks the endpoint in the spec, returns a message with the cause and the
/// remedy.
pub(super) fn loss(cluster: &TalosCluster, departure: Departure<'_>) -> Option<String> {
    let machine = departure.machine;
    let name = machine.label();
    let endpoint = &cluster.spec.endpoint;
    let (cause, remedy) = if let Some(address) = lost_vip(cluster, departure) {
        (
            format!("only {name} can hold the VIP of the endpoint"),
            vip::remedy(address),
        )
    } else if is_host_of(machine, endpoint) && !is_last_control_plane(cluster, departure) {
        (
            format!("the endpoint {endpoint} is the address of {name}"),
            format!(
                "First change spec.endpoint of the TalosCluster to a VIP or another control plane, and get a new kubeconfig ({GUIDE})"
            ),
        )
    } else {
        return None;
    };
    Some(match departure.manner {
        Manner::PoweredOff => format!("{cause}, so kubectl does not work until you start it again"),
        Manner::Wiped | Manner::Forced if !is_down(machine) => {
            format!("{cause}, so kubectl would stop working. {remedy}")
        }
        Manner::Wiped | Manner::Forced | Manner::Gone => format!(
            "{cause}. {remedy}. Do not wait for that change: while {name} is down, the other control planes get it only after this operation"
        ),
    })
}

/// Returns the VIP of the endpoint if no control plane can hold it after the departure.
///
/// A successor that is not running yet is assumed to take over the VIP, because the rules for new
/// machines check that.
fn lost_vip<'a>(cluster: &'a TalosCluster, departure: Departure<'_>) -> Option<&'a str> {
    let address = vip::lost_without(cluster, &departure.machine.name_any())?;
    let is_inherited = departure
        .successor
        .is_some_and(|new| !is_running(new) || vip::can_hold(new, address));
    (!is_inherited).then_some(address)
}

/// Whether the last control plane departs without a successor. That ends the cluster, which the
/// quorum check already reports.
fn is_last_control_plane(cluster: &TalosCluster, departure: Departure<'_>) -> bool {
    let control_planes = cluster
        .status
        .as_ref()
        .and_then(|status| status.control_planes);
    departure.successor.is_none()
        && departure.machine.is_control_plane()
        && control_planes == Some(1)
}

/// Whether a machine is known not to be running.
///
/// A machine does not count as down while its last change awaits a verdict, or after a new endpoint
/// has failed on it. Changing the endpoint restarts each API server, and fails if the new endpoint
/// does not work. If either counted as down, the machine with the only working endpoint could be
/// wiped.
pub(super) fn is_down(machine: &TalosMachine) -> bool {
    let has_fault = ready(machine).is_some_and(|ready| ready.reason != REBOOTING);
    has_fault
        && !is_running(machine)
        && !was_ready_before_trial(machine)
        && !has_failed_endpoint(machine)
}

/// Whether a machine has a new endpoint that may still be undone or reverted.
pub(super) fn may_revert_endpoint(machine: &TalosMachine) -> bool {
    (has_new_endpoint(machine) && was_ready_before_trial(machine)) || has_failed_endpoint(machine)
}

/// Whether a machine responds, but has not stayed healthy with a new endpoint.
pub(super) fn has_failed_endpoint(machine: &TalosMachine) -> bool {
    has_new_endpoint(machine) && ChangeState::of(machine) == ChangeState::Failed(Failure::Unhealthy)
}

fn has_new_endpoint(machine: &TalosMachine) -> bool {
    unproven_content(machine).is_some_and(|change| {
        change
            .parts()
            .iter()
            .any(|part| ENDPOINT_PATHS.contains(&part.path.as_str()))
    })
}

/// Whether a machine that was healthy has got a change, which may still fail or be undone. This has
/// no time limit, because it guards a wipe.
fn was_ready_before_trial(machine: &TalosMachine) -> bool {
    let trial = trial_record(machine);
    match ChangeState::of(machine) {
        ChangeState::Trying => true,
        ChangeState::Unanswered | ChangeState::Settling => {
            trial.is_some_and(|trial| trial.was_ready == Some(true))
        }
        ChangeState::Settled
        | ChangeState::Staged
        | ChangeState::Failed(_)
        | ChangeState::Released(_) => false,
    }
}
