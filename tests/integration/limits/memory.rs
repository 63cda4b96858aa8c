//! Limits the memory of the process under test: with a memory cgroup of version 1 or 2, or with a limit of the address space if no cgroup
//! can be created.

use anyhow::{Context, Result};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// The memory limit of the chart.
pub const LIMIT: u64 = 256 << 20;
/// Limit of the address space. Stacks and arenas reserve much more than they use.
const ADDRESS_SPACE: u64 = 2 << 30;

/// A memory limit, and the program that runs `ichor` with it.
#[derive(Debug)]
pub struct MemoryLimit {
    kind: Kind,
    /// The program to start instead of the binary.
    pub program: PathBuf,
}

#[derive(Debug)]
enum Kind {
    /// With the file that contains the peak.
    Cgroup {
        folder: PathBuf,
        peak: &'static str,
    },
    AddressSpace,
}

impl MemoryLimit {
    /// Creates a limit for `binary` with at most `descriptors` open files. The program is written into `folder`.
    pub fn around(binary: &Path, descriptors: u32, folder: &Path, name: &str) -> Result<Self> {
        let kind = cgroup(name).unwrap_or(Kind::AddressSpace);
        let enter = match &kind {
            // The shell enters the cgroup and then replaces itself with the program.
            Kind::Cgroup { folder, .. } => format!("echo $$ >'{}/cgroup.procs'", folder.display()),
            Kind::AddressSpace => format!("ulimit -v {}", ADDRESS_SPACE >> 10),
        };
        let program = folder.join(format!("limited-{name}"));
        let binary = binary.display();
        let script = format!(
            "#!/bin/sh\nset -e\n{enter}\nulimit -n {descriptors}\nexec '{binary}' \"$@\"\n"
        );
        fs::write(&program, script)?;
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
        Ok(Self { kind, program })
    }

    /// Returns a description of the limit.
    pub fn name(&self) -> &'static str {
        match self.kind {
            Kind::Cgroup { peak: V1_PEAK, .. } => "memory cgroup (v1) of 256 MiB",
            Kind::Cgroup { .. } => "memory cgroup (v2) of 256 MiB",
            Kind::AddressSpace => {
                "address-space limit of 2 GiB (no memory cgroup could be created)"
            }
        }
    }

    /// Returns the peak memory of the process in bytes. In a cgroup, this includes the page cache.
    pub fn peak(&self, pid: i32) -> Result<u64> {
        match &self.kind {
            Kind::Cgroup { folder, peak } => {
                let text = fs::read_to_string(folder.join(peak))?;
                text.trim().parse().context("the peak of the cgroup")
            }
            Kind::AddressSpace => resident_peak(pid),
        }
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        if let Kind::Cgroup { folder, .. } = &self.kind {
            // A killed process needs a moment to end.
            for _ in 0..100 {
                if fs::remove_dir(folder).is_ok() {
                    return;
                }
                std::thread::sleep(std::time::Duration::from_millis(20));
            }
        }
    }
}

const V1_PEAK: &str = "memory.max_usage_in_bytes";

/// Creates a memory cgroup. Returns `None` if this process lacks the permission.
fn cgroup(name: &str) -> Option<Kind> {
    let name = format!("ichor-limits-{}-{name}", std::process::id());
    [
        ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", V1_PEAK),
        ("/sys/fs/cgroup", "memory.max", "memory.peak"),
    ]
    .into_iter()
    .find_map(|(parent, limit, peak)| {
        let folder = Path::new(parent).join(&name);
        // In version 2, a child has only the controllers that its parent delegates.
        fs::write(Path::new(parent).join("cgroup.subtree_control"), "+memory").ok();
        if !Path::new(parent).join("cgroup.procs").exists() || fs::create_dir(&folder).is_err() {
            return None;
        }
        let made = fs::write(folder.join(limit), LIMIT.to_string()).is_ok()
            && fs::read_to_string(folder.join(peak)).is_ok();
        if !made {
            fs::remove_dir(&folder).ok();
        }
        made.then_some(Kind::Cgroup { folder, peak })
    })
}

/// Returns the peak resident memory in bytes.
fn resident_peak(pid: i32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.split_whitespace().next());
    Ok(kib.context("VmHWM")?.parse::<u64>()? << 10)
}
