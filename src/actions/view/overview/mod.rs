//! Reads the state of clusters, machines and Ichor itself, with the user's permissions [one-state].

mod digest;
mod read;

#[cfg(test)]
pub use digest::alone;
pub use digest::{
    Assessed, assess_access, assess_backup, assess_operation, assess_patch, assess_reclaim,
};
pub use read::{
    awaited_command, of_kind, of_machine, of_namespace, of_one_cluster, read_installation,
};
