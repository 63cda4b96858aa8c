//! Talos machine configurations as pure functions: parsing, validating, patching, rendering and comparing. No client and
//! no clock.
//!
//! Patches work like Talos's own patcher [patch-like-talos]. The module [`talos`] has the facts about
//! Talos's documents and releases. Each of these modules imports only from earlier ones: `talos`,
//! `parse`, `config`, `merge`, `settings`, `check`, and then `compare` and `render`.

mod check;
mod compare;
mod config;
mod merge;
mod parse;
mod render;
mod settings;
pub mod talos;
mod unjudged;

pub use check::breaking;
pub use check::protect::{Circumstances, Forbidden, Protected, Trial, protected_changes};
pub use check::reject::{
    DENIED_API_SERVER_ARGUMENTS, Finding, Rejection, Weight, findings, findings_allowing,
    is_label_key, is_label_value, repeated_customization, repeated_items, size_in_bytes,
    size_problem, static_pod_files, subnet_problems,
};
pub use compare::conceal::Concealed;
pub use compare::derive::{Setting, derive, patch_text, public_patch};
pub use compare::diff::{DIFFERENCES_MAX, Difference, diff, effect, hidden_texts};
pub use compare::inventory::{Inventory, Part};
pub use compare::secret::Secrecy;
pub use config::{Config, Document};
pub use merge::patch::{MergeConflict, MergedValue, Patch, RankedPatch, Written, merge_conflicts};
pub use parse::allowed::Allowed;
pub use parse::error::Error;
pub use parse::leaf::size_comparison;
pub use parse::typos::Typos;
pub use render::{
    Input, RenderError, Running, Skipped, disk_expression, kubernetes_version, render,
    render_like_talosctl, render_noting,
};
pub use settings::arguments::argument_number;
pub use settings::component::{Component, at_version, image_version, without_variant};
pub use settings::encryption::Encryption;
pub use settings::entries::Issuers;
pub use settings::keys::Keys;
pub use settings::sample::sample;
pub use settings::secrets::{Secrets, SecretsError};
pub use settings::trust::{Trust, is_same_pem};
pub use settings::{firewall, network};
pub use talos::kinds::effects::{CRI_FILE, Effect};
pub use talos::releases::version::{CONTRACTS, contract_of};
pub use talos::schema::{Merging, is_for_control_planes};
pub use unjudged::unjudged;
