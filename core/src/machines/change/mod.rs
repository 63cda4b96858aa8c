//! The life of a change of a running machine [one-gate]. `docs/architecture.md` has its states in a diagram.
//!
//! `record` writes the content of a change into the status of its machine before it is sent. `verdict` judges it with each reading, and `state`
//! reads the result from a status. `defects` finds what health does not show. `gate` keeps a failed change from all other machines.
//!
//! A change waits in `commit` for the rest of its objects, and in `acceptance` for consent. `tries` and `reboot` keep the records of a tried and of a staged configuration.

pub(super) mod acceptance;
pub(super) mod commit;
pub(super) mod defects;
pub mod gate;
pub(super) mod reboot;
pub(super) mod record;
pub(super) mod settings;
mod state;
pub(super) mod tries;
pub(super) mod verdict;

pub use state::{ChangeState, Failure, Release, failed_patches};
