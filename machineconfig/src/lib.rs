//! Talos machine configurations as pure functions: parsing, validating, patching, rendering and comparing. No client and
//! no clock.
//!
//! Patches work like Talos's own patcher [patch-like-talos]. The required data about Talos's documents is in
//! `data/talos.json`, which `tests/go/oracle` generates from Talos's published types. `data/since.json` has the release that has
//! introduced each kind and field.

mod check;
mod compare;
mod config;
mod merge;
mod parse;
mod render;
mod settings;
mod talos;

pub use check::protect::{Circumstances, Forbidden, Protected, Trial, protected_changes};
pub use check::reject::{
    DENIED_API_SERVER_ARGUMENTS, Finding, Rejection, Weight, findings, findings_allowing,
    is_label_key, is_label_value, repeated_customization, repeated_items, size_in_bytes,
    size_problem, static_pod_files, subnet_problems,
};
pub use compare::conceal::Concealed;
pub use compare::derive::{Secrecy, Setting, derive, patch_text};
pub use compare::diff::{DIFFERENCES_MAX, Difference, diff, effect, hidden_texts};
pub use compare::inventory::{Inventory, Part};
pub use compare::unknown::is_in_setting;
pub use config::{Config, Document};
pub use merge::merged::MergedField;
pub use merge::patch::{MergeConflict, Patch, RankedPatch, Written, merge_conflicts};
pub use parse::allowed::Allowed;
pub use parse::error::Error;
pub use parse::leaf::size_comparison;
pub use parse::typos::Typos;
pub use render::{
    Input, RenderError, Running, Skipped, disk_expression, kubernetes_version, render,
    render_noting,
};
pub use settings::arguments::argument_number;
pub use settings::component::{Component, at_version, image_version, without_variant};
pub use settings::encryption::Encryption;
pub use settings::entries::Issuers;
pub use settings::keys::Keys;
pub use settings::sample::{CONTRACTS, contract_of, sample};
pub use settings::secrets::{Secrets, SecretsError};
pub use settings::trust::{Trust, is_same_pem};
pub use settings::{firewall, network};
pub use talos::effects::{CRI_FILE, Effect};
