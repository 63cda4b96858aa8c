//! Reads the state of clusters, machines and Ichor itself, with the user's permissions [one-state].

mod digest;
mod read;

#[cfg(test)]
pub(crate) use digest::inventory_with_only;
pub(crate) use digest::{Assessed, assess_access, assess_backup, assess_patch, assess_reclaim};
pub(crate) use ichor_core::overview::operation::assess_operation;
pub use read::inventory_for_machine;
pub(crate) use read::{
    awaited_command_hint, inventory_for_cluster, inventory_for_kind, inventory_for_namespace,
    inventory_with_pending, read_installation,
};
