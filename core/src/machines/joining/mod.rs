//! Takes an approved machine into its cluster. This covers its first configuration, the order in
//! which machines join, and the bootstrap of etcd.

pub(super) mod bootstrap;
pub(super) mod hardware;
pub(super) mod installation;
pub(super) mod lost;
pub(super) mod order;
pub(super) mod record;
pub(super) mod rivals;
pub(super) mod versions;
