//! The integration tests of this crate. They are one program, which is linked once.

mod bounds;
mod common;
mod dependencies;
mod diff;
mod effects;
mod generator;
mod golden;
mod oracle;
mod properties;
mod protected;
mod rejected;
mod render;
mod secrets;
