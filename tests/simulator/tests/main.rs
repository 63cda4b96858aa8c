//! The integration tests of this crate. They are one program, which is linked once.

mod configuration;
mod controllers;
mod engine;
mod network;
mod power;
mod provision;
mod recovery;
mod replay;
mod support;
mod try_mode;
