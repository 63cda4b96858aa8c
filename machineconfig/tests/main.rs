//! The integration tests of this crate. They are one program, which is linked once.

mod bounds;
mod common;
mod common_patches;
mod dependencies;
mod derive;
mod diff;
mod effects;
mod examples;
mod findings;
mod generator;
mod golden;
mod keys;
mod oracle;
mod properties;
mod protected;
mod recorded;
mod rejected;
mod render;
mod secrets;
mod unknown;
mod warnings;
