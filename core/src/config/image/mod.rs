//! Decides which Talos image a machine installs. An image is a version of Talos with a schematic, a
//! platform and a Secure Boot variant.
//!
//! A machine reports the image that it runs, and the specs name the image that it should get
//! ([`Source`]). [`Upgrade`] compares the two for an upgrade [keep-what-runs], and
//! [`first_installer`] for a first installation [install-what-was-booted].

mod first;
mod installed;
mod installer;
mod lost;
mod patched;
mod record;
mod schematic;
mod shared;
mod source;
#[cfg(test)]
mod tests;
mod upgrade;

pub(crate) use first::first_installer;
pub use first::{check_first, installed_version, schematic_to_register};
pub(crate) use installer::installer_like_running;
pub use installer::{Installer, Origin, PUBLIC_FACTORY, running_schematic};
pub use lost::{KeepExtensions, LostExtensions};
pub use patched::has_other_schematic;
pub use record::is_complete;
pub(crate) use record::update_record;
pub use schematic::{EMPTY_SCHEMATIC, Schematic};
pub use shared::shared_schematic;
pub use source::{Registration, Source, factory_url};
pub use upgrade::Upgrade;
pub(crate) use upgrade::{ImageChange, running_arguments};
