//! The integration tests of this crate. They are one program, which is linked once.

mod access;
mod bundle;
mod common;
mod create;
mod file;
mod garbage;
mod mint;
mod serving;
mod values;
