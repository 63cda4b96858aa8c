//! `ichor machine reclaim` creates a request with the rights of the user, shows the inspection, asks for the UUID, shows the progress, and
//! registers the address (record 0136). `start` creates or reads the request, `session` follows it and asks for the consent, and `finish`
//! registers the address. `progress` turns the versions of the request into lines of output.

mod args;
mod finish;
mod progress;
mod session;
mod start;

pub use args::{LONG_ABOUT, ReclaimArgs};

use super::interrupt::Interrupts;
use super::outcome::Outcome;
use super::screen::Screen;
use anyhow::Context as _;
use session::Session;
use std::ops::ControlFlow;

/// Runs the command.
pub async fn reclaim(args: ReclaimArgs) -> anyhow::Result<Outcome> {
    // Credentials plugins and pipes may block here, so signals still end the process directly.
    let client = start::connect(&args).await?;
    let talosconfig = start::read_talosconfig(&args).await?;
    // From here on, objects may be created.
    let mut interrupts = Interrupts::new().context("listening for signals")?;
    let mut screen = Screen::on_stderr_if(args.output.is_some());
    let started = start::start(&client, &args, talosconfig, &mut screen, &mut interrupts);
    let started = match Box::pin(started).await? {
        ControlFlow::Continue(started) => started,
        ControlFlow::Break(outcome) => return Ok(outcome),
    };
    let session = Session::new(client, started, screen, interrupts, &args);
    Ok(Box::pin(session.run(args.output)).await)
}
