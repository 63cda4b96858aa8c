//! Runs a server under load or a program that measures itself, and reads CPU time and memory from the kernel.

use crate::figures::per_second;
use anyhow::{Context, Result, ensure};
use ichor_ground::Controller;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::any::Any;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

/// Duration of one measurement of a task.
const TIME: Duration = Duration::from_millis(500);

/// A running server. It is killed when it is dropped.
pub struct Server {
    /// Name in the report.
    pub name: &'static str,
    /// Its address.
    pub addr: SocketAddr,
    /// The audit log of its API server, if it has one.
    pub audit_log: Option<PathBuf>,
    pid: u32,
    // The server ends when this is dropped.
    _process: Box<dyn Any>,
}

#[derive(Deserialize)]
struct Ready {
    addr: SocketAddr,
}

impl Server {
    /// Starts `command` and waits for its line `{"addr":…}`.
    pub async fn start(name: &'static str, mut command: Command) -> Result<Self> {
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("start {name}"))?;
        let pid = process.id().with_context(|| format!("{name} has ended"))?;
        let stdout = process.stdout.take().context("no standard output")?;
        let line = BufReader::new(stdout).lines().next_line().await?;
        let line = line.with_context(|| format!("{name} ended before it was ready"))?;
        let Ready { addr } =
            serde_json::from_str(&line).with_context(|| format!("{name} printed {line:?}"))?;
        Ok(Self {
            name,
            addr,
            audit_log: None,
            pid,
            _process: Box::new(process),
        })
    }

    /// Returns the webhook of `controller`, which is already running.
    pub fn running(name: &'static str, addr: SocketAddr, controller: Controller) -> Result<Self> {
        Ok(Self {
            name,
            addr,
            audit_log: None,
            pid: u32::try_from(controller.pid()?)?,
            _process: Box::new(controller),
        })
    }

    /// Returns its CPU time so far.
    pub fn cpu(&self) -> Result<Duration> {
        cpu(self.pid)
    }

    /// Returns its current memory.
    pub fn memory(&self) -> Result<Memory> {
        memory(self.pid)
    }
}

/// Runs a program until it ends, and returns the JSON that it prints.
pub async fn output<T: DeserializeOwned>(command: &mut Command) -> Result<T> {
    let output = command.output().await?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.success(),
        "{:?} failed: {text}{}",
        command.as_std(),
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_str(&text).with_context(|| format!("{:?} printed {text:?}", command.as_std()))
}

/// Repeats a task for half a second. Returns how often this process completed it per second of CPU time.
pub fn repeat(mut task: impl FnMut() -> Result<()>) -> Result<f64> {
    let (begin, used, mut count) = (Instant::now(), cpu(std::process::id())?, 0);
    while begin.elapsed() < TIME {
        task()?;
        count += 1;
    }
    let used = cpu(std::process::id())?.saturating_sub(used);
    Ok(per_second(count, used))
}

/// Memory of a process, in MiB.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Memory {
    /// Resident now.
    pub now: f64,
    /// The peak.
    pub peak: f64,
}

/// Returns the CPU time of a process and its threads, in user and kernel mode.
pub fn cpu(pid: u32) -> Result<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))
        .with_context(|| format!("process {pid} has ended"))?;
    ticks(&stat)
        // Linux uses hundredths of a second on every machine (USER_HZ).
        .map(|ticks| Duration::from_millis(ticks * 10))
        .context("the kernel's line about a process cannot be read")
}

/// Returns the resident memory of a process.
pub fn memory(pid: u32) -> Result<Memory> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))
        .with_context(|| format!("process {pid} has ended"))?;
    let field = |name: &str| {
        mebibytes(&status, name).with_context(|| format!("the kernel does not report {name}"))
    };
    Ok(Memory {
        now: field("VmRSS:")?,
        peak: field("VmHWM:")?,
    })
}

fn ticks(stat: &str) -> Option<u64> {
    // The second field is a name in parentheses, which may contain any character.
    let (_, rest) = stat.rsplit_once(") ")?;
    let mut fields = rest.split(' ').skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let kernel: u64 = fields.next()?.parse().ok()?;
    Some(user + kernel)
}

fn mebibytes(status: &str, name: &str) -> Option<f64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    let kibibytes: u32 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(f64::from(kibibytes) / 1024.0)
}

/// Runs a command, which must succeed. Returns its seconds and its peak memory.
pub async fn time_and_peak(command: &mut Command) -> Result<(f64, f64)> {
    const POLL: Duration = Duration::from_millis(10);
    let begin = Instant::now();
    let mut child = command.kill_on_drop(true).spawn()?;
    let (pid, mut peak) = (child.id().context("a process")?, 0.0);
    loop {
        peak = memory(pid).map_or(peak, |it| it.peak);
        if let Ok(status) = tokio::time::timeout(POLL, child.wait()).await {
            ensure!(status?.success(), "{command:?} has failed");
            return Ok((begin.elapsed().as_secs_f64(), peak));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_statistics_are_parsed() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 100 0 0 0 31 11 0 0 20 0 4 0 9 1 2 3\n";
        assert_eq!(ticks(stat), Some(42));
        let status = "Name:\tx\nVmHWM:\t    4096 kB\nVmRSS:\t    2048 kB\n";
        assert_eq!(mebibytes(status, "VmRSS:"), Some(2.0));
        assert_eq!(mebibytes(status, "VmSwap:"), None);
    }

    #[test]
    fn this_process_uses_memory() {
        let memory = memory(std::process::id()).expect("memory");
        assert!(memory.now > 0.0 && memory.peak >= memory.now);
    }
}
