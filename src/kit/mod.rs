//! The framework for reconcilers: one store for each kind, queues with workers, and statuses that are written only if they changed. The
//! webhook uses the stores, too.
//!
//! A reconciler is a folder beside this one. It implements [`Reconciler`] and adds itself to the [`Manager`]. One line in
//! `controller/reconcilers.rs` registers it. Reconcilers do not import each other.

pub mod events;
pub mod first_seen;
mod history;
mod index;
pub mod keys;
pub mod live;
mod manager;
mod migrated;
mod overwritten;
mod reflector;
mod signs;
pub mod status;
mod store;
mod stores;
mod undecodable;
mod workers;

pub use history::History;
pub use ichor_core::Next;
pub use ichor_core::common::status::spec_changed;
pub use ichor_core::common::{digest, memory};
pub use index::Stored;
pub use keys::{Key, Kind};
pub use manager::{Manager, Waker};
pub use reflector::WATCH_SECONDS;
pub use store::Store;
pub use stores::{Stores, Watched};

use ichor_core::common::applied::{LAST_APPLIED, is_applied};
use ichor_core::git::tools::Tool;
use ichor_crds::GROUP;
use kube::Resource;
use std::error::Error;
use std::future::Future;

/// Removes metadata that no reconciler reads, and that may be larger than all the rest: managed fields, and annotations of other programs.
/// Empty annotations still show which tool manages the object, and whether it is applied.
fn trim(object: &mut impl Resource) {
    let was_applied = is_applied(&*object);
    let metadata = object.meta_mut();
    let tool = Tool::of(metadata);
    metadata.managed_fields = None;
    // An empty map would keep its memory.
    metadata.annotations.take_if(|annotations| {
        annotations.retain(|name, _| name.starts_with(GROUP) || name == ichor_crds::CHANGE_CAUSE);
        annotations.is_empty()
    });
    // Argo CD sets no label.
    if let Some(tool) = tool.filter(|_| Tool::of(metadata).is_none()) {
        metadata
            .annotations
            .get_or_insert_default()
            .insert(tool.marks[0].to_owned(), String::new());
    }
    if was_applied {
        metadata
            .annotations
            .get_or_insert_default()
            .insert(LAST_APPLIED.to_owned(), String::new());
    }
}

/// Whether the cause of an error is a write over a stale version of an object. A store lags behind each write, so this is expected.
pub fn is_conflict(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&error| error.source()).any(
        |cause| matches!(cause.downcast_ref(), Some(kube::Error::Api(status)) if status.is_conflict()),
    )
}

/// Reconciles the objects of one kind.
pub trait Reconciler: Send + Sync + 'static {
    /// The kind.
    type Kind: Watched;
    /// The name in metrics, logs and tasks. Two reconcilers of the same kind must have different names.
    const NAME: &'static str = <Self::Kind as Kind>::NAME;

    /// Whether a change of an object wakes the reconciler. It may compare anything, such as labels and annotations, but not what the
    /// reconciler writes itself.
    fn wakes_on(before: &Self::Kind, now: &Self::Kind) -> bool {
        spec_changed(before, now)
    }

    /// Whether the object needs no more work, whatever else changes. Such an object is not added to the queue.
    fn has_ended(_object: &Self::Kind) -> bool {
        false
    }

    /// Reconciles the object with this name. It visits a machine at most once, for a limited time, and never waits for a machine to change.
    /// After an error, the object is retried with a backoff that grows with each consecutive failure.
    fn reconcile(&self, name: &str) -> impl Future<Output = anyhow::Result<Next>> + Send;

    /// Called after an object was deleted, and never while an object with the same name is reconciled. If the object could not be decoded, it
    /// has only the fields that could be read.
    fn deleted(&self, _object: &Self::Kind) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}
