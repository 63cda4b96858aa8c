//! Starts, pauses and resumes TalosOperations, and describes their state and their progress (records 0067 and 0095).

pub mod acceptance;
pub mod images;
pub mod rotation;
pub mod versions;

mod access;
mod change;
mod left_out;
mod left_patches;
mod planned;
mod preview;
mod progress;
mod readings;
mod request;

pub use access::{as_administrator, ask_endpoint};
pub use change::{
    CANCELLING, confirm, delete, deletion_warnings, pause, resume, resume_now, resume_warning,
};
pub use ichor_core::overview::operation::{
    State, failure, kind_title, message, title, unconfirmed_findings, word,
};
pub use planned::planned_machines;
pub use preview::{MachineUpgrade, Preview, preview};
pub use progress::{about, headline, is_passed_over, machine_state, progress, stages, steps};
pub use readings::{VOLUMES_TIMEOUT, read_with_timeout};
pub use request::{ClusterRequest, NodeRequest, blocker, new_operation, new_restore, refusal};
