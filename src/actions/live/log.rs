//! Reads a log as lines that may be shown.

use crate::actions::config::ConfigError;
use crate::actions::rows::visible;
use anyhow::ensure;
use ichor_core::support::text::LogLines;
use ichor_talos::{Connection, Log};
use std::collections::VecDeque;

/// The name of the kernel's log.
pub const KERNEL: &str = "kernel";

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
        if name != KERNEL {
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
        Ok(Self {
            past: past.last(usize::try_from(tail)?).await?,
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
        let mut kept = VecDeque::new();
        while let Some(lines) = self.lines().await? {
            kept.extend(lines);
            kept.drain(..kept.len().saturating_sub(count));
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
