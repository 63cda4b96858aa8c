//! Talos machine configurations as pure functions: parsing, validating, patching, rendering and comparing. No client and
//! no clock.
//!
//! Patches work like Talos's own patcher [patch-like-talos]. The required data about Talos's documents is in
//! `data/talos.json`, which `tests/oracle` generates from Talos's published types.

mod config;
mod decode;
mod delete;
mod diff;
mod effects;
mod error;
mod leaf;
mod limits;
mod merge;
mod node;
mod normalize;
mod patch;
mod protect;
mod reject;
mod render;
mod sample;
mod schema;
mod secrets;
mod yaml;

pub use config::{Config, Document};
pub use diff::{DIFFERENCES_MAX, Difference, diff, effect};
pub use effects::Effect;
pub use error::Error;
pub use node::NodeChanges;
pub use patch::Patch;
pub use protect::{Protected, Trial, protected_changes};
pub use reject::Rejection;
pub use render::{Input, RankedPatch, RenderError, Running, kubernetes_version, render};
pub use sample::{CONTRACTS, sample};
pub use secrets::{Secrets, SecretsError};
