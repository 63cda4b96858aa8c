//! Tests what releases have promised: their names still exist, their objects open whole, and their work continues.
//!
//! To add a release, build its commit in a separate checkout, and record it:
//!
//! ```text
//! ICHOR_RELEASE=COMMIT ICHOR_RELEASE_TREE=CHECKOUT ICHOR_RELEASE_PROGRAM=CHECKOUT/target/debug/ichor \
//!     ICHOR_RELEASE_CASES=converged,undone cargo test --workspace --test integration released::record -- --ignored
//! ```
//!
//! This adds its commands, flags, chart values, metrics and Connect API to `names/`, and writes the objects and snapshots of these cases of
//! `scenario.yaml` to a new folder in `stored/`. Select `converged`, a rollout, a trial, a failed change and a pending change, because `make
//! test-more` continues only the newest release. Add the cases that the release stores in a new form or that give a new
//! metric. Put its packaged chart into `charts/`. Add its new routes to `names/routes.txt` by
//! hand, and its row to `versions.rs`. Then raise the version. Never remove a name or edit a recording.

mod admitted;
mod api;
mod ceph;
mod finish;
mod forms;
mod longhorn;
mod names;
mod offline;
mod outdated_crds;
mod record;
mod site;
mod snapshots;
mod staged;
pub mod stored;
mod troubles;
pub mod versions;

pub use site::talos_client;

use std::path::PathBuf;

/// Returns the path of a file in this folder.
pub fn data(path: &str) -> PathBuf {
    let folder = ichor_ground::paths::workspace().join("tests/integration/released");
    folder.join(path)
}
