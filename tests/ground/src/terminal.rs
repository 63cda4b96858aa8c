//! Runs a command on a pseudo-terminal, where Ichor prints its lists for people.

use crate::kubectl::{CommandOutput, Kubectl};
use anyhow::{Context as _, Result};
use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, FdFlags, fcntl_setfd};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::Stdio;
use tokio::process::Command;

/// Ctrl-D.
const END_OF_INPUT: &str = "\u{4}";

/// Runs a command as a user, who types `reply` at its first question. The output has no colours. Standard error is a pipe, so it has no spinner.
pub async fn run(
    user: &Kubectl,
    mut command: Command,
    reply: Option<&str>,
) -> Result<CommandOutput> {
    let screen = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).context("open a terminal")?;
    fcntl_setfd(&screen, FdFlags::CLOEXEC)?;
    grantpt(&screen)?;
    unlockpt(&screen)?;
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let device = rustix::fs::open(ptsname(&screen, Vec::new())?, flags, Mode::empty())?;
    let child = user
        .prepare(&mut command)
        .env("NO_COLOR", "1")
        .stdin(device.try_clone()?)
        .stdout(device)
        .stderr(Stdio::piped())
        .spawn()?;
    // The output ends only when nobody has the device open.
    drop(command);
    let reply = reply.map(|text| format!("{text}\n"));
    let shown = tokio::task::spawn_blocking(move || converse(screen.into(), reply));
    let ended = child.wait_with_output().await?;
    Ok(CommandOutput {
        ok: ended.status.success(),
        code: ended.status.code(),
        out: shown.await??,
        err: String::from_utf8_lossy(&ended.stderr).into_owned(),
    })
}

/// Returns what follows the question in a line, if it has one.
pub fn reply_in(line: &str) -> Option<&str> {
    Some(line.strip_prefix("Type ")?.split_once(": ")?.1)
}

/// Returns all that the terminal shows, which includes the echo of the reply.
fn converse(mut screen: File, mut reply: Option<String>) -> Result<String> {
    let mut shown = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        let length = match screen.read(&mut buffer) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => 0,
            read => read?,
        };
        shown.extend(&buffer[..length]);
        let text = String::from_utf8_lossy(&shown);
        if length == 0 {
            return Ok(text.replace("\r\n", "\n"));
        }
        if text.rsplit('\n').next().and_then(reply_in) == Some("") {
            screen.write_all(reply.take().as_deref().unwrap_or(END_OF_INPUT).as_bytes())?;
        }
    }
}
