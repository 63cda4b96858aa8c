//! Access to machines and their clusters. Connections never leave this module. Reconcilers read machines through [`Machines`], and a
//! machine is only reset or rebooted by an order that a decision created.

mod apply;
mod clusters;
mod control_planes;
mod description;
mod drain;
mod endpoint;
mod etcd;
mod failure;
mod health;
mod kubernetes;
mod machines;
mod maintenance;
mod member;
mod moved;
mod nodes;
mod owner;
mod power;
mod presence;
mod reboot;
mod removal;
mod reset;
mod secrets;
mod settings;
mod shared;
mod user_volumes;
mod volumes;

pub use apply::Applied;
pub use clusters::{CheckedSecrets, Clusters, CredentialUnavailable, Managed};
pub use drain::drain_settings;
pub use failure::ReadError;
pub use ichor_core::machines::node_of;
pub use kubernetes::{AccessRefused, KubernetesAccess, Nodes, OwnNode};
pub use machines::{Login, Machine, Machines};
pub use maintenance::{ClusterCheck, Maintenance, Probe};
pub use moved::endpoint_addresses;
pub use presence::Presence;
pub use reset::Fresh;

// For `ichor init`, which has its own dialer.
pub use {
    description::machine_identity,
    failure::answer,
    maintenance::{pinned, probe},
    member::member as etcd_member,
};
