//! Items of earlier releases that Ichor itself no longer uses.

/// The reason with which earlier releases refused a reclaim because another request acted on the machine.
#[deprecated(since = "0.2.0", note = "new refusals have the reason `CONFLICT`")]
pub const MACHINE_BUSY: &str = "MachineBusy";
