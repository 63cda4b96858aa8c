//! Has the facts about Talos, and what Ichor makes of them.
//!
//! `make generate` takes the facts from Talos's Go library, and `schema` loads them from `data`. The
//! other modules have the judgements, which a person writes. [`unjudged()`](crate::unjudged()) lists what is missing.

pub mod features;
pub mod kinds;
pub(crate) mod protected;
pub mod redacted;
pub mod releases;
pub(crate) mod replaced;
pub(crate) mod schema;
pub(crate) mod table;

/// The name for the main document, which has no kind.
pub(crate) const MAIN: &str = "v1alpha1";
