//! Selects CPU cores: one for the server under load, and another one for the load generator.

use anyhow::{Context, Result, ensure};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tokio::process::Command;

/// Two cores that this process may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cores {
    server: String,
    load: String,
}

impl Cores {
    /// Selects the cores and checks that processes can be pinned.
    pub fn pick() -> Result<Self> {
        let status = std::fs::read_to_string("/proc/self/status")?;
        let allowed = status
            .lines()
            .find_map(|line| line.strip_prefix("Cpus_allowed_list:"))
            .context("the kernel does not list the allowed cores")?;
        let cores = parse(allowed.trim())?;
        let pinned = std::process::Command::new("taskset")
            .arg("-V")
            .output()
            .is_ok();
        ensure!(
            pinned,
            "taskset is missing, which pins processes to cores: install util-linux"
        );
        ensure!(
            cores.len() >= 2,
            "one core is too few: the generator of load needs one of its own"
        );
        Ok(Self {
            server: cores[0].to_string(),
            load: cores[cores.len() - 1].to_string(),
        })
    }

    /// Returns a command that runs `program` on the core of the server.
    pub fn server(&self, program: &Path) -> Command {
        pinned(&self.server, program)
    }

    /// Writes a script that runs `program` on the core of the server.
    pub fn write_script(&self, path: &Path, program: &Path) -> Result<()> {
        let (core, program) = (&self.server, program.display());
        let text = format!("#!/bin/sh\nexec taskset -c {core} '{program}' \"$@\"\n");
        std::fs::write(path, text)?;
        let mode = Permissions::from_mode(0o755);
        Ok(std::fs::set_permissions(path, mode)?)
    }

    /// Returns a command that runs `program` on the core of the load generator.
    pub fn load(&self, program: &Path) -> Command {
        pinned(&self.load, program)
    }
}

fn pinned(core: &str, program: &Path) -> Command {
    let mut command = Command::new("taskset");
    // taskset replaces itself with the program, so both have the same process ID.
    command.args(["-c", core]).arg(program);
    command.env("GOMAXPROCS", "1").kill_on_drop(true);
    command
}

/// Parses a list such as `0-3,8`.
fn parse(list: &str) -> Result<Vec<u32>> {
    let mut cores = Vec::new();
    for part in list.split(',') {
        let (first, end) = part.split_once('-').unwrap_or((part, part));
        let number = |text: &str| {
            text.parse::<u32>()
                .with_context(|| format!("the list of cores {list:?} cannot be read"))
        };
        cores.extend(number(first)?..=number(end)?);
    }
    Ok(cores)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_cores_are_parsed() {
        for (list, want) in [
            ("0-1", vec![0, 1]),
            ("5", vec![5]),
            ("0-2,8,10-11", vec![0, 1, 2, 8, 10, 11]),
        ] {
            assert_eq!(parse(list).expect("cores"), want, "{list}");
        }
        assert!(parse("").is_err() && parse("a-b").is_err());
    }
}
