//! `ichor cluster create`, `ichor cluster accept` and `ichor cluster shutdown`.

mod accept;
mod args;
mod create;
mod shutdown;

pub use accept::{AcceptArgs, accept};
pub use args::{CreateArgs, LONG_ABOUT};
pub use create::create;
pub use shutdown::{ShutdownArgs, shutdown};
