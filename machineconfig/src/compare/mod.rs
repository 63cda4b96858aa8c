//! Compares configurations, derives patches from them, and hides their secrets in the result.

pub(crate) mod conceal;
pub(crate) mod derive;
pub(crate) mod diff;
pub(crate) mod inventory;
pub(crate) mod lists;
pub(crate) mod secret;
pub(crate) mod unknown;
