//! The place of one machine in a rollout.

/// A machine that is being changed, or is about to be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Turn {
    /// Its name.
    pub machine: String,
    /// Its boot ID before the change.
    pub boot: Option<String>,
    /// Whether it was healthy before the change. Without a pod network, no machine is.
    pub was_ready: bool,
    /// Whether the endpoint of the cluster worked before this change.
    pub endpoint_worked: bool,
    /// Identifies the change.
    pub change: String,
    /// Whether it must be changed on its own, because it is a control plane or the first with its change.
    pub alone: bool,
    /// Whether it may need the change to recover while other machines are waiting for it. If so, it does not wait for them.
    pub repairs: bool,
}
