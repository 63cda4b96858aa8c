//! The result of the last change to a machine.

use std::time::Duration;

/// The result of the last change to a machine. The change may be a new configuration or a reboot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trial {
    /// The machine remained ready for long enough, or it did not change.
    #[default]
    Passed,
    /// The machine must remain ready. It is read again after this time.
    Watched(Duration),
    /// The machine was ready before, and is not ready now.
    Failed,
}
