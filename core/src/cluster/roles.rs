//! Decides which role is suggested for a new machine.
//!
//! A role cannot change later, and people run the command that is printed. So a cluster that needs
//! a control plane must not be offered a worker.

use crate::cluster::access::is_approved_control_plane;
use crate::talos::membership::{is_locked_out, is_powered_off, ready};
use ichor_crds::conditions::machine::{CURRENT_CONFIG_UNAVAILABLE, IDENTITY_MISMATCH};
use ichor_crds::{TalosCluster, TalosMachine};

/// The default of `spec.controlPlane.max`.
pub(crate) const DEFAULT_MAX: usize = 3;

/// What to say beside a command that approves the third control plane.
const WHY_THIRD: &str = "The cluster has two control planes, so etcd survives no failure. Make one machine the third, or use --role worker instead";
/// What to say beside a command that approves the successor of a control plane.
const WHY_SUCCESSOR: &str = "A control plane does not respond. If this machine is not its replacement, use --role worker instead";

/// The role for the next machine of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suggestion {
    /// The cluster has no control plane.
    FirstControlPlane,
    /// The cluster has two control planes, and may have a third.
    ThirdControlPlane,
    /// Only two control planes of the cluster respond, so the machine may be a rebuilt one.
    Successor,
    /// The cluster lacks no control plane.
    Worker,
}

impl Suggestion {
    /// Returns the suggestion for a cluster with `approved` control planes. `max` is the result of
    /// [`max_control_planes`].
    pub fn new(approved: usize, max: usize) -> Self {
        match approved {
            0 => Self::FirstControlPlane,
            2 if max > 2 => Self::ThirdControlPlane,
            _ => Self::Worker,
        }
    }

    /// Like [`Self::new`], if `lost` of the approved control planes are [`may_be_lost`]. A stored
    /// message does not use this, because it would change with each reboot of a control plane.
    pub fn with_lost(approved: usize, lost: usize, max: usize) -> Self {
        let after_removal = Self::new(approved.saturating_sub(lost), max);
        match Self::new(approved, max) {
            Self::Worker if after_removal == Self::ThirdControlPlane => Self::Successor,
            suggestion => suggestion,
        }
    }

    /// Returns the value for `--role`.
    pub fn role(self) -> &'static str {
        match self {
            Self::FirstControlPlane | Self::ThirdControlPlane | Self::Successor => "controlplane",
            Self::Worker => "worker",
        }
    }

    /// Returns `text`, which introduces the approval, with the reason for a third control plane.
    pub fn explain(self, text: &str) -> String {
        match self {
            Self::ThirdControlPlane => format!("{WHY_THIRD}. {text}"),
            Self::Successor => format!("{WHY_SUCCESSOR}. {text}"),
            Self::FirstControlPlane | Self::Worker => text.to_owned(),
        }
    }
}

/// Whether an approved control plane is silent without a known cause, or another machine has its
/// address.
pub fn may_be_lost(machine: &TalosMachine) -> bool {
    let is_missing = ready(machine).is_some_and(|ready| {
        [CURRENT_CONFIG_UNAVAILABLE, IDENTITY_MISMATCH].contains(&ready.reason.as_str())
    });
    is_approved_control_plane(machine)
        && is_missing
        && !is_powered_off(machine)
        && !is_locked_out(machine)
}

/// Returns how many control planes a cluster may have.
pub fn max_control_planes(cluster: &TalosCluster) -> usize {
    let settings = cluster.spec.control_plane.as_ref();
    match settings.and_then(|settings| settings.max) {
        Some(max) => usize::try_from(max).unwrap_or(0),
        None => DEFAULT_MAX,
    }
}

/// Returns the warning for the end of a removal that leaves two control planes. Both objects must
/// be from before the deletion of the machine, so that the cluster still counts it.
pub(crate) fn missing_after_removal(
    cluster: &TalosCluster,
    removed: &TalosMachine,
) -> Option<&'static str> {
    if !is_approved_control_plane(removed) {
        return None;
    }
    let before = usize::try_from(cluster.status.as_ref()?.control_planes?).ok()?;
    let next = Suggestion::new(before.saturating_sub(1), max_control_planes(cluster));
    (next == Suggestion::ThirdControlPlane).then_some(
        "A control plane is missing now: two are left, so etcd survives no failure. Add a machine with ichor machine add ADDRESS, and approve it with --role controlplane",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    fn cluster(approved: usize, max: Option<i32>) -> TalosCluster {
        from_value(json!({
            "metadata": {"name": "prod"},
            "spec": {
                "endpoint": "https://10.5.0.10:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
                "secretsBundleRef": {"name": "bundle"}, "kubernetesAccess": "bundle", "controlPlane": {"max": max},
            },
            "status": {"controlPlanes": approved},
        }))
        .expect("a cluster")
    }

    #[test]
    fn a_control_plane_is_suggested_as_the_first_and_as_the_third() {
        for (approved, max, role) in [
            (0, None, "controlplane"),
            (1, None, "worker"),
            (2, None, "controlplane"),
            (2, Some(5), "controlplane"),
            (2, Some(2), "worker"),
            (3, None, "worker"),
            (4, Some(5), "worker"),
        ] {
            let max = max_control_planes(&cluster(approved, max));
            let suggestion = Suggestion::new(approved, max);
            assert_eq!(suggestion.role(), role, "{approved} of {max}");
        }
    }

    #[test]
    fn a_removal_that_leaves_two_control_planes_says_that_one_is_missing() {
        for (role, approved, max, warns) in [
            ("controlplane", 3, None, true),
            ("controlplane", 3, Some(2), false),
            ("controlplane", 4, None, false),
            ("controlplane", 1, None, false),
            ("worker", 3, None, false),
            ("worker", 2, None, false),
        ] {
            let spec = json!({"approval": "Approved", "role": role, "identity": {"uuid": "a"}});
            let removed = TalosMachine::new("a", from_value(spec).expect("a spec"));
            let warning = missing_after_removal(&cluster(approved, max), &removed);
            assert_eq!(warning.is_some(), warns, "{role}, {approved} of {max:?}");
        }
    }
}
