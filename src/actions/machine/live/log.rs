//! Reads a log as lines that may be shown.

use crate::actions::config::ConfigError;
use crate::actions::text::rows::visible;
use anyhow::{Context as _, ensure};
use ichor_core::common::text::LogLines;
use ichor_talos::{Connection, Log};
use std::collections::VecDeque;
use std::time::Duration;

/// The name of the kernel's log.
pub const KERNEL: &str = "kernel";
/// Maximum size of the end of that log, and the time to read it. A machine may send anything.
const PAST_MAX: usize = 1 << 20;
const PAST_LIMIT: Duration = Duration::from_mins(1);

/// Lists the logs of a machine, that of the kernel first.
pub async fn log_names(connection: &Connection) -> Result<Vec<String>, ConfigError> {
    let mut names = connection.log_names().await?;
    names.retain(|name| name != KERNEL && *name == visible(name));
    names.sort();
    names.insert(0, KERNEL.to_owned());
    Ok(names)
}

/// One log of a machine. Dropping it ends the call.
pub struct LogReader {
    past: Vec<String>,
    log: Option<Log>,
    lines: LogLines,
}

impl LogReader {
    /// Starts with the last `tail` lines, or with all. The connection must have no other call while the log is read.
    pub async fn open(
        connection: &Connection,
        name: &str,
        tail: Option<u32>,
        follow: bool,
    ) -> anyhow::Result<Self> {
        // talosctl calls it dmesg.
        if name != KERNEL && name != "dmesg" {
            let names = log_names(connection).await?;
            ensure!(
                names.iter().any(|it| it == name),
                "the machine has no log {}; a service has one once it has started. It has these: {}",
                visible(name),
                names.join(", ")
            );
            return Ok(Self::of(Some(connection.service_log(name, tail, follow))));
        }
        let Some(tail) = tail else {
            return Ok(Self::of(Some(connection.kernel_log(true, follow))));
        };
        // Talos cannot send only the end of the kernel's log.
        let past = Self::of(Some(connection.kernel_log(true, false)));
        let past = tokio::time::timeout(PAST_LIMIT, past.last(usize::try_from(tail)?)).await;
        Ok(Self {
            past: past.context("the log of the kernel does not end")??,
            ..Self::of(follow.then(|| connection.kernel_log(false, true)))
        })
    }

    fn of(log: Option<Log>) -> Self {
        Self {
            past: Vec::new(),
            log,
            lines: LogLines::default(),
        }
    }

    async fn last(mut self, count: usize) -> Result<Vec<String>, ConfigError> {
        let (mut kept, mut bytes) = (VecDeque::new(), 0);
        while let Some(lines) = self.lines().await? {
            bytes += lines.iter().map(String::len).sum::<usize>();
            kept.extend(lines);
            while kept.len() > count || bytes > PAST_MAX {
                bytes -= kept.pop_front().map_or(0, |it| it.len());
            }
        }
        Ok(kept.into())
    }

    /// Returns the next lines, which may be none; `None` at the end. If the future is dropped, nothing is lost.
    pub async fn lines(&mut self) -> Result<Option<Vec<String>>, ConfigError> {
        if !self.past.is_empty() {
            return Ok(Some(std::mem::take(&mut self.past)));
        }
        let Some(log) = &mut self.log else {
            return Ok(None);
        };
        if let Some(chunk) = log.chunk().await? {
            return Ok(Some(self.lines.push(&chunk)));
        }
        self.log = None;
        Ok(self.lines.finish().map(|line| vec![line]))
    }
}
