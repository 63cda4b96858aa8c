//! Why a machine is not adopted. The texts contain paths, but no values [never-show-secrets].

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
    /// Its host name, or else its address.
    pub name: String,
    /// Its address.
    pub address: IpAddr,
    /// The reason.
    pub cause: Cause,
}

/// Why a machine is not adopted.
#[derive(Clone, Debug)]
pub enum Cause {
    /// No objects give its configuration.
    Differs {
        /// The settings that differ.
        paths: Vec<String>,
        /// The remedies.
        why: String,
    },
    /// The stored objects do not give its configuration, but they would with more patches.
    Undescribed {
        /// The settings that differ.
        paths: Vec<String>,
        /// The patch with those that are not secret.
        patch: Option<Box<TalosConfigPatch>>,
        /// Those that may be secret.
        secret: Vec<String>,
    },
    /// Any other reason, with its remedy.
    Other(String),
}

impl Cause {
    pub(super) fn undescribed(patches: &[&Derived]) -> Self {
        let paths = |it: &&Derived| it.paths.clone();
        let secret = patches.iter().filter(|it| it.secret.is_some());
        let patch = patches.iter().find(|it| it.secret.is_none());
        Self::Undescribed {
            paths: patches.iter().flat_map(paths).collect(),
            patch: patch.map(|it| Box::new(it.object.clone())),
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

    /// Returns what a person can do about a machine that `--add-machine` has blocked. Reclaim is named only as the wipe (record 0136, "No
    /// loop").
    pub fn remedies(&self, cluster: &str, namespace: &str) -> Vec<String> {
        let flag = namespace_flag(Some(namespace));
        let mut lines = Vec::new();
        match &self.cause {
            Cause::Other(_) => return lines,
            Cause::Differs { .. } => {}
            Cause::Undescribed { paths, secret, .. } => {
                let is_from_spec = |path: &String| FROM_SPEC.iter().any(|it| path.starts_with(it));
                if paths.iter().all(is_from_spec) {
                    lines.push("the HostnameConfig, LinkAliasConfig and DHCPv4Config documents are what Ichor rendered from the deleted TalosMachine".to_owned());
                }
                lines.push("to keep these settings, create a hand-written TalosConfigPatch with them, and run this command again".to_owned());
                if !secret.is_empty() {
                    lines.push(format!(
                        "these may be secret, so they need a patch from a Secret, which ichor adopt --cluster {cluster}{flag} creates: {}",
                        all(secret)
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
        let (name, address) = (&self.name, self.address.to_string());
        if *name == address {
            write!(f, "{name}: ")?;
        } else {
            write!(f, "{name} ({address}): ")?;
        }
        let differs = "its configuration differs from the rendered one in";
        match &self.cause {
            Cause::Differs { paths, why } => write!(f, "{differs} {}. {why}", all(paths)),
            Cause::Undescribed { paths, .. } => write!(f, "{differs} {}", all(paths)),
            Cause::Other(why) => f.write_str(why),
        }
    }
}

fn all(paths: &[String]) -> String {
    match paths.split_at_checked(PATHS_MAX) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => paths.join(", "),
    }
}
