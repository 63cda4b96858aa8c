//! Declares the shutdown of a cluster. A shutdown has its own state machine instead of a planner
//! (record 0067).

use super::declaration::{Kind, Verb};

/// Declares the shutdown. No other operation may start while it is paused, because no operation can
/// work on machines that are off.
pub(super) fn kind() -> Kind<'static> {
    Kind {
        passed_by: &[],
        ..Kind::direct("shutdown", Verb::Create)
    }
}
