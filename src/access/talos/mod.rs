//! Access to machines through the Talos API.
//!
//! Connections never leave this module. Reconcilers read machines through [`Machines`]. A call that
//! must not be repeated, such as a reset or a reboot, is called an order. An order can only be sent
//! after it has been recorded in the status of its object.

mod apply;
mod components;
mod control_planes;
mod controllers;
mod database;
mod defragmenter;
mod description;
mod endpoints;
mod etcd;
mod failure;
mod health;
mod installation;
mod machines;
mod maintenance;
mod member;
mod memberships;
mod moved;
mod nodes;
mod orders;
mod owner;
mod presence;
mod readiness;
mod removal;
mod restore;
mod rotation;
mod snapshot;
mod time_servers;
mod user_volumes;
mod volumes;

pub use apply::Applied;
pub use components::control_plane;
pub use controllers::next_boot;
pub use defragmenter::Defragmenter;
pub use endpoints::running_endpoints;
pub use failure::{ReadError, contact};
pub use ichor_core::machines::node_of;
pub use machines::{Login, Machine, Machines};
pub use maintenance::{ClusterCheck, Maintenance, Probe, boot_image};
pub use moved::endpoint_addresses;
pub use orders::{Fresh, send_restore_order};
pub use restore::{Restorer, credential, etcd_host, owner};
pub use snapshot::Source;
pub use volumes::add_to_restore;

// For `ichor init`, which has its own dialer.
pub use {
    description::machine_identity,
    failure::answer,
    installation::installation_error,
    maintenance::{pinned, probe},
    member::member as etcd_member,
};
