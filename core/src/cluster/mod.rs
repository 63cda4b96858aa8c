//! Decisions that concern a whole cluster, and not a single machine.
//!
//! - The status of a TalosCluster: `status`, `health`, `versions`, `pressure` and `unmanaged`.
//! - etcd: `etcd` (membership), `dead_members`, `quorum`, `database` and `defragment`.
//! - The role of the next machine: `roles`.
//! - When a machine may be disrupted: `lease`, `disruption` and `vip`.
//! - Drains and the data on Nodes: `drain`, `budgets`, `handover`, `nodes` and `volumes`.
//! - Allowed versions: `skew` and `downgrade`.
//! - The bootstrap manifests of Talos: `manifests` and `workloads`.
//! - Access to the Talos API: `access`.
//! - Ichor's admission webhook: `webhook_check` and `warnings`.
//! - The UPS of the cluster: `ups`.

pub mod access;
pub mod authorities;
pub mod budgets;
pub mod database;
pub mod dead_members;
pub mod defragment;
pub mod disruption;
pub mod downgrade;
pub mod drain;
pub mod etcd;
pub mod handover;
mod health;
pub mod lease;
pub mod manifests;
pub mod nodes;
pub mod pressure;
pub(crate) mod quorum;
pub mod roles;
pub mod skew;
mod status;
pub mod unmanaged;
pub mod ups;
mod versions;
pub mod vip;
pub mod volumes;
pub mod warnings;
pub mod webhook_check;
pub mod workloads;

pub use health::{add_health, affects_health};
pub use status::{Secrets, deleted_restore, mains_power, notices, report, ups_warning};
pub use versions::versions;
pub(crate) use versions::{add_versions, declares_versions};

pub use crate::config::reach::runs_ichor;
