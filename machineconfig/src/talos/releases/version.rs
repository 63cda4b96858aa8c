//! Minor releases of Talos and Kubernetes, and their compatibility.

use super::RELEASES;
use ichor_crds::{Acceptance, TalosClusterSpec};
use std::fmt;

/// A minor release such as v1.14. Patch releases do not matter here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Minor {
    major: u32,
    minor: u32,
}

/// The oldest version of Kubernetes on which Ichor itself runs.
pub const OLDEST_KUBERNETES: Minor = Minor::new(1, 31);
/// The oldest Talos that Ichor supports.
pub const OLDEST_TALOS: Minor = RELEASES[0].minor;
/// The newest Talos that Ichor knows. The release after it is allowed with an acceptance [one-release-ahead].
pub const NEWEST_TALOS: Minor = RELEASES[RELEASES.len() - 1].minor;

/// The newest Kubernetes for Talos 1.9 is 1.32, and both numbers increase together.
const KUBERNETES_AHEAD: u32 = 23;
/// A Talos release supports its newest Kubernetes minor release and the five before it (support matrix of Talos).
const KUBERNETES_BEHIND: u32 = 5;

impl Minor {
    /// Creates a release from its numbers.
    pub const fn new(major: u32, minor: u32) -> Self {
        Self { major, minor }
    }

    /// The minor release of a version such as v1.14.3 or v1.14.0-alpha.1.
    pub fn of(version: &str) -> Option<Self> {
        let numbers = version.strip_prefix('v')?;
        let mut parts = numbers.splitn(3, '.');
        let (major, minor, patch) = (parts.next()?, parts.next()?, parts.next()?);
        let patch = patch.split(['-', '+']).next()?;
        patch.parse::<u32>().ok()?;
        Some(Self {
            major: major.parse().ok()?,
            minor: minor.parse().ok()?,
        })
    }

    /// Reads a release or a contract such as v1.14.
    pub fn of_release(release: &str) -> Option<Self> {
        Self::of(&format!("{release}.0"))
    }

    /// Reads a contract such as v1.14, 1.14 or v1.14.3.
    pub(crate) fn of_contract(contract: &str) -> Option<Self> {
        let mut parts = contract.trim_start_matches('v').splitn(3, '.');
        Some(Self::new(
            parts.next()?.parse().ok()?,
            parts.next()?.parse().ok()?,
        ))
    }

    /// Whether an upgrade to `target` skips a minor release.
    pub fn skips_minor(self, target: Self) -> bool {
        target.major != self.major || target.minor > self.minor + 1
    }

    /// The next minor release.
    #[must_use]
    pub fn next(self) -> Self {
        Self::new(self.major, self.minor + 1)
    }

    /// The number of minor releases by which this one is older.
    pub fn behind(self, other: Self) -> u32 {
        other.minor.saturating_sub(self.minor)
    }

    /// The oldest and the newest Kubernetes that this Talos supports.
    pub fn kubernetes(self) -> (Self, Self) {
        let newest = self.minor + KUBERNETES_AHEAD;
        (
            Self::new(1, newest - KUBERNETES_BEHIND),
            Self::new(1, newest),
        )
    }

    /// Whether this Talos supports the Kubernetes version.
    pub fn runs(self, kubernetes: Self) -> bool {
        let (oldest, newest) = self.kubernetes();
        (oldest..=newest).contains(&kubernetes)
    }

    /// Whether Ichor knows this Talos version, and renders its contract.
    pub fn is_known_talos(self) -> bool {
        (OLDEST_TALOS..=NEWEST_TALOS).contains(&self)
    }

    /// Returns the entry of `spec.accept` that allows this Talos, if it is the release after the newest known one.
    pub fn acceptance(self) -> Option<Acceptance> {
        let entry = || Acceptance::new(Acceptance::UNTESTED_TALOS, self.to_string());
        (self == NEWEST_TALOS.next()).then(entry)
    }

    /// Says why a cluster with these entries in `spec.accept` may not have this Talos.
    pub fn unsupported(self, accepted: &[Acceptance]) -> Option<String> {
        let range = format!("Ichor supports Talos {OLDEST_TALOS} to {NEWEST_TALOS}");
        match self.acceptance() {
            Some(entry) if accepted.contains(&entry) => None,
            Some(entry) => Some(format!(
                "{range}. To use {self} anyway, add {entry} to spec.accept of the TalosCluster: --untested-talos {self} of ichor cluster accept or ichor adopt does that"
            )),
            None => (!self.is_known_talos()).then_some(range),
        }
    }
}

/// Returns the release and the last number of a version, for a comparison.
pub fn numbers(version: &str) -> Option<(Minor, u32)> {
    let patch = version.split(['.', '-', '+']).nth(2)?.parse().ok()?;
    Some((Minor::of(version)?, patch))
}

/// Whether a version such as v1.14.3 has lower numbers than another.
pub fn is_older(version: &str, than: &str) -> bool {
    numbers(version)
        .zip(numbers(than))
        .is_some_and(|(one, other)| one < other)
}

/// Returns the Talos release with which a machine was booted and the contract of its cluster if the release is too old for the contract. Such
/// a machine rejects its first configuration.
pub fn too_old(booted: &str, cluster: &TalosClusterSpec) -> Option<(Minor, Minor)> {
    let releases = Minor::of(booted).zip(Minor::of_release(contract_of(cluster)));
    releases.filter(|(booted, contract)| booted < contract)
}

/// Returns the contract of a cluster, such as `v1.14`. By default, it is the newest one that its Talos supports.
pub fn contract_of(cluster: &TalosClusterSpec) -> &str {
    let version = &cluster.talos_version;
    let end = version.match_indices('.').nth(1);
    let own = end.map_or(version.as_str(), |(end, _)| &version[..end]);
    let newest = CONTRACTS.last().copied();
    let newest = newest.filter(|newest| Minor::of_contract(newest) < Minor::of_contract(own));
    let named = cluster.version_contract.as_deref();
    named.or(newest).unwrap_or(own)
}

/// The version contracts with a [`sample()`](crate::sample()), in ascending order.
pub const CONTRACTS: &[&str] = &{
    let mut contracts = [""; RELEASES.len()];
    let mut index = 0;
    while index < contracts.len() {
        contracts[index] = RELEASES[index].defaults.contract;
        index += 1;
    }
    contracts
};

impl fmt::Display for Minor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}.{}", self.major, self.minor)
    }
}

/// The first release with a feature or a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Since {
    /// The minor release.
    pub minor: Minor,
    /// The patch release of that minor release.
    pub patch: u32,
}

impl Since {
    pub(crate) const fn new(minor: u32, patch: u32) -> Self {
        let minor = Minor::new(1, minor);
        Self { minor, patch }
    }

    /// Whether a version is this release or a later one; `None` if the text is no version.
    pub fn is_reached_by(self, version: &str) -> Option<bool> {
        Some(numbers(version)? >= (self.minor, self.patch))
    }
}

impl fmt::Display for Since {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.patch {
            0 => self.minor.fmt(f),
            patch => write!(f, "{}.{patch}", self.minor),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_as_minor_releases() {
        for (text, want) in [
            ("v1.14.3", Some("v1.14")),
            ("v1.14.0-alpha.1", Some("v1.14")),
            // The CRDs admit these, although they are not semantic versions.
            ("v1.14.03", Some("v1.14")),
            ("v1.14.0-rc.01", Some("v1.14")),
            ("1.14.3", None),
            ("v1.14", None),
            ("v1.x.3", None),
            ("v1.14.x", None),
            ("", None),
        ] {
            let minor = Minor::of(text).map(|minor| minor.to_string());
            assert_eq!(minor.as_deref(), want, "{text}");
        }
    }

    /// The support matrix of Talos, and the default Kubernetes version of each release.
    #[test]
    fn each_talos_runs_six_minor_releases_of_kubernetes() {
        for (talos, oldest, newest) in [
            (9, 27, 32),
            (10, 28, 33),
            (11, 29, 34),
            (12, 30, 35),
            (13, 31, 36),
            (14, 32, 37),
            (15, 33, 38),
        ] {
            let talos = Minor::new(1, talos);
            assert_eq!(
                talos.kubernetes(),
                (Minor::new(1, oldest), Minor::new(1, newest))
            );
            assert!(talos.runs(Minor::new(1, oldest)) && talos.runs(Minor::new(1, newest)));
            assert!(
                !talos.runs(Minor::new(1, oldest - 1)) && !talos.runs(Minor::new(1, newest + 1))
            );
            assert!(talos.is_known_talos());
        }
        assert!(!Minor::new(1, 8).is_known_talos() && !Minor::new(1, 16).is_known_talos());
    }
}
