//! The admission rules that several kinds share. The rules of one kind are in `kinds`.

pub(crate) mod applied_annotations;
pub(crate) mod blank;
pub(crate) mod common;
pub(crate) mod copies;
pub(crate) mod cron;
pub(crate) mod endpoint;
pub(crate) mod installer_image;
pub(crate) mod machine_state;
pub(crate) mod owners;
pub(crate) mod patch_secret;
pub(crate) mod rendered;
pub(crate) mod schematic;
pub(crate) mod target;
pub(crate) mod versions;
