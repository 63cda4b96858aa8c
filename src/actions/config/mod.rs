//! The configuration of a machine: rendered from the objects of Ichor, and compared with the one that the machine runs. Everything is read
//! with the rights of the user. Only [`store_patch`] changes something.

pub mod forecast;
pub mod migrate;
pub mod validate;

mod access;
mod error;
mod node;
mod objects;
mod overrides;
mod patch;
mod placement;
mod preview;
mod render;
mod repair;
mod running;
mod secret;
mod store;
mod store_error;
#[cfg(test)]
mod tests;

pub use access::{Access, read_bundle, read_keychain};
pub use error::ConfigError;
pub use node::{connect, read_current};
pub use objects::{read, read_additions, read_cluster, read_for_preview};
pub use overrides::overrides;
pub use patch::{PatchError, items, parse_patches, replace_patches, test_patch};
pub use placement::{patch_secret, place, remove_copies};
pub use preview::{ClusterObjects, Preview};
pub use render::{compare, redacted, render};
pub use repair::refuse_failed_change;
pub use running::RunningConfigs;
pub use secret::read_secrets;
pub use store::{Wanted, store_patch};
pub use store_error::StoreError;
