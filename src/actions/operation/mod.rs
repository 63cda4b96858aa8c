//! Starts, pauses and resumes TalosOperations, and describes their state and their progress (records 0067 and 0095).

mod change;
mod left_patches;
mod preview;
mod progress;
mod request;
mod state;

pub use change::{pause, resume};
pub use preview::{MachineUpgrade, Preview, preview};
pub use progress::{about, headline, progress, stages, steps, title};
pub use request::{ClusterRequest, NodeRequest, new_operation, new_restore, refusal};
pub use state::{State, failure, message};
