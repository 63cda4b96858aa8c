//! The integration tests of this crate. They are one program, which is linked once.

mod calls;
mod common;
mod configuration;
mod dial;
mod power;
mod provision;
mod race;
mod talosconfig;
mod upgrade;
