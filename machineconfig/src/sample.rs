//! Talos's default configurations, with placeholders for secrets. They are used for testing patches, and rendering starts
//! from them.

use crate::Config;
use std::sync::LazyLock;

/// The minor version of the first of the [`CONTRACTS`].
pub(crate) const OLDEST_MINOR: usize = 9;

/// Talos's default configuration for a version contract (`v1.9` to `v1.14`, with or without a patch version), with
/// placeholders for secrets. `None` for other contracts.
pub fn sample(contract: &str, control_plane: bool) -> Option<Config> {
    default_config(minor(contract)?, control_plane).cloned()
}

/// The minor version of a contract of Talos 1.
pub(crate) fn minor(contract: &str) -> Option<usize> {
    let mut parts = contract.trim_start_matches('v').splitn(3, '.');
    if parts.next() != Some("1") {
        return None;
    }
    parts.next()?.parse().ok()
}

pub(crate) fn default_config(minor: usize, control_plane: bool) -> Option<&'static Config> {
    let [machine, worker] = SAMPLES.get(minor.checked_sub(OLDEST_MINOR)?)?;
    let parsed = if control_plane { machine } else { worker };
    parsed.as_ref()
}

type Sample = LazyLock<Option<Config>>;

macro_rules! sample {
    ($version:literal, $role:literal) => {
        LazyLock::new(|| {
            let text = include_str!(concat!("../data/samples/", $version, "-", $role, ".yaml"));
            Config::parse(text).ok()
        })
    };
}

macro_rules! samples {
    ($($version:literal),*) => {
        /// The version contracts with a [`sample`], in ascending order.
        pub const CONTRACTS: &[&str] = &[$($version),*];

        static SAMPLES: [[Sample; 2]; CONTRACTS.len()] =
            [$([sample!($version, "controlplane"), sample!($version, "worker")]),*];
    };
}

samples!["v1.9", "v1.10", "v1.11", "v1.12", "v1.13", "v1.14"];
