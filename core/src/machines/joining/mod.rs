//! Takes an approved machine into its cluster: its first configuration, its turn, and the Bootstrap of etcd.

pub(super) mod bootstrap;
pub(super) mod hardware;
pub(super) mod installation;
pub(super) mod order;
pub(super) mod record;
pub(super) mod rivals;
pub(super) mod versions;
