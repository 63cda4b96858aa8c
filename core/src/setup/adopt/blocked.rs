//! Explains why a machine is not adopted, and what the user can do about it. The messages contain
//! the paths of settings, but never their values [never-show-secrets].

use super::{Derived, Member};
use crate::common::text::namespace_flag;
use ichor_crds::TalosConfigPatch;
use std::fmt;
use std::net::IpAddr;

/// The documents that Ichor renders from `spec.hostname` and `spec.network`.
const FROM_SPEC: [&str; 3] = ["HostnameConfig", "LinkAliasConfig", "DHCPv4Config"];
/// Maximum number of paths in a message.
const PATHS_MAX: usize = 40;

/// A machine that is not adopted.
#[derive(Clone, Debug)]
pub struct Blocked {
    /// The host name of the machine, or else its address.
    pub name: String,
    /// The address of the machine.
    pub address: IpAddr,
    /// The reason.
    pub cause: Cause,
}

/// Why a machine is not adopted.
#[derive(Clone, Debug)]
pub enum Cause {
    /// No specs and patches can reproduce the machine's configuration.
    Differs {
        /// The settings that differ.
        paths: Vec<String>,
        /// What the user can do about the difference.
        why: String,
    },
    /// The stored objects do not reproduce the machine's configuration, but would with more
    /// patches.
    Undescribed {
        /// The settings that differ.
        paths: Vec<String>,
        /// The patch with the settings that are not secret.
        patch: Option<Box<TalosConfigPatch>>,
        /// The paths of the settings that may be secret.
        secret: Vec<String>,
    },
    /// Any other reason, with its remedy.
    Other(String),
}

impl Cause {
    /// Returns the cause for a machine that would need these additional patches.
    pub(super) fn undescribed(patches: &[&Derived]) -> Self {
        let paths = |patch: &&Derived| patch.paths.clone();
        let secret = patches.iter().filter(|patch| patch.secret.is_some());
        let plain = patches.iter().find(|patch| patch.secret.is_none());
        Self::Undescribed {
            paths: patches.iter().flat_map(paths).collect(),
            patch: plain.map(|patch| Box::new(patch.object.clone())),
            secret: secret.flat_map(paths).collect(),
        }
    }
}

impl Blocked {
    pub(super) fn of(member: &Member, cause: Cause) -> Self {
        Self {
            name: member.name.clone(),
            address: member.address,
            cause,
        }
    }

    /// Returns what the user can do about a machine that `--add-machine` has blocked. A reclaim is
    /// offered only as the way to wipe the machine and start over (record 0136, "No loop").
    pub fn remedies(&self, cluster: &str, namespace: &str) -> Vec<String> {
        let flag = namespace_flag(Some(namespace));
        let mut lines = Vec::new();
        match &self.cause {
            Cause::Other(_) => return lines,
            Cause::Differs { .. } => {}
            Cause::Undescribed { paths, secret, .. } => {
                let is_from_spec =
                    |path: &String| FROM_SPEC.iter().any(|kind| path.starts_with(kind));
                if paths.iter().all(is_from_spec) {
                    lines.push("the HostnameConfig, LinkAliasConfig and DHCPv4Config documents are what Ichor rendered from the deleted TalosMachine".to_owned());
                }
                lines.push("to keep these settings, create a hand-written TalosConfigPatch with them, and run this command again".to_owned());
                if !secret.is_empty() {
                    lines.push(format!(
                        "these may be secret, so they need a patch from a Secret, which ichor adopt --cluster {cluster}{flag} creates: {}",
                        join_paths(secret)
                    ));
                }
            }
        }
        lines.push(format!(
            "to start over instead, wipe it with ichor machine reclaim {} --cluster {cluster}{flag} (or the UI Reset and add)",
            self.address
        ));
        lines
    }
}

impl fmt::Display for Blocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        let address = self.address.to_string();
        if *name == address {
            write!(f, "{name}: ")?;
        } else {
            write!(f, "{name} ({address}): ")?;
        }
        let differs = "its configuration differs from the rendered one in";
        match &self.cause {
            Cause::Differs { paths, why } => write!(f, "{differs} {}. {why}", join_paths(paths)),
            Cause::Undescribed { paths, .. } => write!(f, "{differs} {}", join_paths(paths)),
            Cause::Other(why) => f.write_str(why),
        }
    }
}

/// Joins at most [`PATHS_MAX`] paths, and says how many more there are.
fn join_paths(paths: &[String]) -> String {
    match paths.split_at_checked(PATHS_MAX) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => paths.join(", "),
    }
}
