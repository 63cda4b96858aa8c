//! The place of one machine in a rollout.

/// A machine that changes, or is about to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Turn {
    /// Its name.
    pub machine: String,
    /// Its boot ID before the change.
    pub boot: Option<String>,
    /// Whether Talos reported that it is ready before the change. Without a pod network, no machine is.
    pub was_ready: bool,
    /// Identifies the change.
    pub change: String,
    /// Whether it must be the only one, because it is a control plane or reboots.
    pub alone: bool,
    /// Whether it may need the change to run again, and other machines wait for it. Then it waits for none of them.
    pub repairs: bool,
}
