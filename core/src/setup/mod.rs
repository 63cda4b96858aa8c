//! How machines and clusters come to Ichor: discovery, `ichor adopt` and `ichor init`.

pub mod adopt;
pub mod discovery;
pub mod init;
