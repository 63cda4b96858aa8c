//! Deprecated public items that Ichor no longer uses, kept for users of earlier releases.

/// The reason that earlier releases reported when they refused a reclaim because another request
/// was acting on the machine.
#[deprecated(since = "0.2.0", note = "new refusals have the reason `CONFLICT`")]
pub const MACHINE_BUSY: &str = "MachineBusy";
