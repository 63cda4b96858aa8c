//! `ichor operation pause|resume|cancel|confirm|follow`, and the start of an operation for other commands (records 0067 and 0095).

mod args;
mod change;
mod consent;
mod follow;
mod rollout;
mod start;

pub use args::{CancelArgs, ConfirmArgs, EXIT_CODES, FollowArgs, PauseArgs, ResumeArgs, StartArgs};
pub use change::{cancel, confirm_findings, pause, resume};
pub use follow::{follow, go_on};
pub use rollout::RolloutArgs;
pub use start::{about, ask, confirm, create, start};
