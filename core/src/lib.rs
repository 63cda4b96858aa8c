//! The decisions of Ichor as pure functions: they take what was observed, and return what to do. Nothing here can use the network or read a
//! clock.
//!
//! The modules at this level are shared. A kind with its own decisions has a folder, such as `reclaim`.

pub mod access;
mod address;
pub mod adopt;
pub mod backup;
pub mod cilium;
pub mod claims;
pub mod cluster;
pub mod configuration;
pub mod discovery;
pub mod disks;
pub mod disruption;
pub mod drain;
pub mod etcd;
mod expression;
pub mod fleet;
pub mod health;
pub mod identity;
pub mod image;
pub mod init;
pub mod installation;
pub mod lease;
pub mod machine;
pub mod machines;
pub mod manifests;
mod membership;
mod next;
pub mod node_settings;
mod notice;
pub mod operations;
pub mod overview;
mod parsed;
pub mod patch_text;
pub mod patches;
pub mod procedure;
pub mod quorum;
pub mod readyz;
pub mod reclaim;
mod recorded;
pub mod restored;
pub mod risks;
pub mod schema;
pub mod skew;
pub mod status;
pub mod storages;
pub mod target;
pub mod text;
pub mod time;
pub mod version;
pub mod vip;

pub use next::Next;
pub use notice::Notice;
pub use parsed::{InPart, Parsed};
pub use recorded::Recorded;
