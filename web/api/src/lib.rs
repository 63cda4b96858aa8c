//! The API of `ichor ui`, generated from `proto/`. It is the inside of the program: other programs use the `.proto` files.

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
