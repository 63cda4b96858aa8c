//! When an object is reconciled again.

use std::time::Duration;

/// When an object is reconciled again after a reconcile without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// When a person or another object changes something.
    OnEvent,
    /// After this time, because time can fix what the object waits for (record 0060), or because something that is not watched may have
    /// changed.
    After(Duration),
}
