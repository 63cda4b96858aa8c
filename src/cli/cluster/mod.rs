//! `ichor cluster create|accept|export|leave|media|reboot|rotate-ca|shutdown`.

mod accept;
mod args;
mod create;
mod export;
mod leave;
mod media;
mod reboot;
mod rotate;
mod shutdown;

pub use accept::{AcceptArgs, accept};
pub use args::{Access, CreateArgs, LONG_ABOUT, SettingsArgs};
pub use create::create;
pub use export::{ExportArgs, export};
pub use leave::{LeaveArgs, leave};
pub use media::{MediaArgs, media};
pub use reboot::{RebootArgs, reboot};
pub use rotate::{RotateArgs, rotate};
pub use shutdown::{ShutdownArgs, shutdown};
