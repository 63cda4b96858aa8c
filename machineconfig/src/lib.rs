//! Talos machine configurations as pure functions: parsing, validating, patching, rendering and comparing. No client and
//! no clock.
//!
//! Patches work like Talos's own patcher [patch-like-talos]. The required data about Talos's documents is in
//! `data/talos.json`, which `tests/go/oracle` generates from Talos's published types. `data/since.json` has the release that has
//! introduced each kind and field.

mod allowed;
mod arguments;
mod component;
mod conceal;
mod config;
mod decode;
mod delete;
mod derive;
mod diff;
mod effects;
mod encryption;
mod entries;
mod error;
pub mod firewall;
mod inventory;
mod keys;
mod leaf;
mod limits;
mod lists;
mod merge;
mod merged;
pub mod network;
mod node;
mod normalize;
mod patch;
mod places;
mod protect;
mod reject;
mod render;
mod sample;
mod schema;
mod secrets;
mod spelling;
mod trust;
mod typos;
mod unknown;
mod yaml;

pub use allowed::Allowed;
pub use arguments::argument_number;
pub use component::{Component, at_version, image_version, without_variant};
pub use conceal::Concealed;
pub use config::{Config, Document};
pub use derive::{Secrecy, Setting, derive, patch_text};
pub use diff::{DIFFERENCES_MAX, Difference, diff, effect, hidden_texts};
pub use effects::{CRI_FILE, Effect};
pub use encryption::Encryption;
pub use entries::Issuers;
pub use error::Error;
pub use inventory::{Inventory, Part};
pub use keys::Keys;
pub use leaf::size_comparison;
pub use merged::MergedField;
pub use patch::{MergeConflict, Patch, RankedPatch, Written, merge_conflicts};
pub use protect::{Circumstances, Forbidden, Protected, Trial, protected_changes};
pub use reject::{
    DENIED_API_SERVER_ARGUMENTS, Finding, Rejection, Weight, findings, findings_allowing,
    is_label_key, is_label_value, repeated_customization, repeated_items, size_in_bytes,
    size_problem, static_pod_files, subnet_problems,
};
pub use render::{
    Input, RenderError, Running, Skipped, disk_expression, kubernetes_version, render,
    render_noting,
};
pub use sample::{CONTRACTS, contract_of, sample};
pub use secrets::{Secrets, SecretsError};
pub use trust::{Trust, is_same_pem};
pub use typos::Typos;
pub use unknown::is_in_setting;
