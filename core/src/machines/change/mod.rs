//! Decides what has become of a machine's last change, and which machines that change may reach
//! [one-gate]. Read `docs/development/changes.md` first. `crate::last_change` reads the status.
//!
//! Two pure functions alter the record of a change: `judge` after each reading, and `send::on_send`
//! around each call. They decide from an `observation` and its `contact`, and share the questions
//! in `blame`. `record` and `verdict` call them with the facts of a reconcile.
//!
//! - `gate` keeps a part from all other machines while one machine has a claim on it (`claims`), unless
//!   it is proven (`proofs`), and after it has failed. `places` extends that to other values at the
//!   same place.
//! - `defects` finds what a change has broken on a machine that Talos still reports as ready.
//! - `commit` waits for the rest of the objects, and `acceptance` for a person's consent.
//! - `tries`, `reboot` and `stage` follow a configuration in try mode, one that waits for a reboot, and
//!   one that is saved for the next boot.

pub(super) mod acceptance;
mod blame;
pub mod by_hand;
pub mod claims;
pub(super) mod commit;
pub(super) mod contact;
pub(super) mod defects;
pub mod gate;
pub(super) mod judge;
mod observation;
pub mod places;
pub mod proofs;
pub(super) mod reboot;
pub(super) mod record;
pub(super) mod send;
pub(super) mod servers;
pub(super) mod settings;
pub(super) mod stage;
pub(super) mod suspicion;
pub(super) mod text;
pub(super) mod tries;
pub(crate) mod verdict;
