//! Reads a machine's logs as lines that are safe to display.

use crate::actions::config::ConfigError;
use crate::actions::text::rows::visible;
use anyhow::{Context as _, bail};
use ichor_core::common::text::LogLines;
use ichor_talos::{Connection, Log};
use std::collections::VecDeque;
use std::time::Duration;

/// The name of the kernel's log.
pub const KERNEL: &str = "kernel";
/// Maximum number of bytes to keep from the end of the kernel's log. A machine may send any amount.
const KERNEL_HISTORY_MAX_BYTES: usize = 1 << 20;
/// Time limit for reading the past lines of the kernel's log.
const KERNEL_HISTORY_TIMEOUT: Duration = Duration::from_mins(1);

/// Lists the logs of a machine, with the kernel's log first. Names with hidden characters are left
/// out.
pub async fn log_names(connection: &Connection) -> Result<Vec<String>, ConfigError> {
    let mut names = connection.log_names().await?;
    names.retain(|name| name != KERNEL && *name == visible(name));
    names.sort();
    names.insert(0, KERNEL.to_owned());
    Ok(names)
}

/// Explains why a machine has no log `name`. If that is a service that has never started, its last
/// event has the cause that people look for in its log.
async fn why_no_log(connection: &Connection, name: &str, logs: &[String]) -> String {
    let services = connection.service_states().await.unwrap_or_default();
    let (service, name) = (
        services.iter().find(|service| service.id == name),
        visible(name),
    );
    match service {
        Some(service) => format!(
            "the service {name} has no log, because it has not started: {}",
            visible(&service.event)
        ),
        None => format!(
            "the machine has no log {name}; a service has one once it has started. It has these: {}",
            logs.join(", ")
        ),
    }
}

/// A reader of one log of a machine. Dropping the reader ends its call to Talos.
pub struct LogReader {
    /// Lines that were read in advance, and are returned first.
    past: Vec<String>,
    /// The stream from Talos, or `None` if there is nothing more to read.
    log: Option<Log>,
    /// Splits the chunks of the stream into lines.
    splitter: LogLines,
}

impl LogReader {
    /// Opens a log at its last `tail` lines, or at its start if `tail` is `None`. The connection
    /// must not be used for another call while the log is read.
    pub async fn open(
        connection: &Connection,
        name: &str,
        tail: Option<u32>,
        follow: bool,
    ) -> anyhow::Result<Self> {
        // `dmesg` is talosctl's name for the kernel's log.
        if name != KERNEL && name != "dmesg" {
            let names = log_names(connection).await?;
            if !names.iter().any(|known| known == name) {
                bail!(why_no_log(connection, name, &names).await);
            }
            return Ok(Self::from_stream(Some(
                connection.service_log(name, tail, follow),
            )));
        }
        let Some(tail) = tail else {
            return Ok(Self::from_stream(Some(connection.kernel_log(true, follow))));
        };
        // Talos sends either all earlier lines of the kernel's log or none. The first call reads
        // all of them without following, and only the last `tail` lines are kept. A second call
        // then follows the new lines.
        let whole = Self::from_stream(Some(connection.kernel_log(true, false)));
        let past = tokio::time::timeout(
            KERNEL_HISTORY_TIMEOUT,
            whole.last_lines(usize::try_from(tail)?),
        )
        .await;
        Ok(Self {
            past: past.context("the log of the kernel does not end")??,
            ..Self::from_stream(follow.then(|| connection.kernel_log(false, true)))
        })
    }

    fn from_stream(log: Option<Log>) -> Self {
        Self {
            past: Vec::new(),
            log,
            splitter: LogLines::default(),
        }
    }

    /// Reads the log to its end, and returns at most the last `count` lines.
    async fn last_lines(mut self, count: usize) -> Result<Vec<String>, ConfigError> {
        let mut kept = VecDeque::new();
        let mut bytes = 0;
        while let Some(lines) = self.lines().await? {
            bytes += lines.iter().map(String::len).sum::<usize>();
            kept.extend(lines);
            while kept.len() > count || bytes > KERNEL_HISTORY_MAX_BYTES {
                bytes -= kept.pop_front().map_or(0, |line| line.len());
            }
        }
        Ok(kept.into())
    }

    /// Returns the next lines, or `None` at the end of the log. The list is empty if no whole line
    /// has arrived yet. Dropping the future loses no line.
    pub async fn lines(&mut self) -> Result<Option<Vec<String>>, ConfigError> {
        if !self.past.is_empty() {
            return Ok(Some(std::mem::take(&mut self.past)));
        }
        let Some(log) = &mut self.log else {
            return Ok(None);
        };
        if let Some(chunk) = log.chunk().await? {
            return Ok(Some(self.splitter.push(&chunk)));
        }
        self.log = None;
        Ok(self.splitter.finish().map(|line| vec![line]))
    }
}
