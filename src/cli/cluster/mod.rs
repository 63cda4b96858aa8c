//! `ichor cluster create`, `ichor cluster accept` and `ichor cluster shutdown`.

mod accept;
mod args;
mod create;
mod shutdown;

pub use accept::{AcceptArgs, accept};
pub use args::{Access, CreateArgs, LONG_ABOUT, SettingsArgs};
pub use create::create;
pub use shutdown::{ShutdownArgs, shutdown};
