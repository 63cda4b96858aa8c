//! The API of `ichor ui`, generated from `proto/`, and the files of its page. It is the inside of the program: other programs use
//! the `.proto` files.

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

/// The files that `make page` builds. A release contains them, and a debug build reads them from `web/dist` while it runs.
#[derive(rust_embed::Embed)]
#[folder = "../dist/page"]
#[allow_missing = true]
pub struct PageFiles;
