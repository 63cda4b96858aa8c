//! The API of `ichor ui`, generated from `proto/`, and the static files of the web UI.
//!
//! This crate is internal to Ichor. Other programs should use the `.proto` files.

#[allow(
    missing_docs,
    rustdoc::all,
    clippy::all,
    clippy::pedantic,
    clippy::restriction,
    reason = "generated"
)]
mod generated {
    connectrpc::include_generated!();
}

pub use generated::ichor::v1alpha1::*;

/// The static files of the web UI, which `make page` builds. A release build embeds them, and a
/// debug build reads them from `web/dist` at run time.
#[derive(rust_embed::Embed)]
#[folder = "../dist/page"]
#[allow_missing = true]
pub struct PageFiles;
