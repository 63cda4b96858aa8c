//! Talos's default configurations, with placeholders for secrets. They are used for testing patches, and rendering starts
//! from them.

use crate::Config;
use crate::talos::schema::{OLDEST_MINOR, minor};
use ichor_crds::TalosClusterSpec;
use std::sync::LazyLock;

/// Talos's default configuration for a version contract (`v1.9` to `v1.14`, with or without a patch version), with
/// placeholders for secrets. `None` for other contracts.
pub fn sample(contract: &str, control_plane: bool) -> Option<Config> {
    default_config(minor(contract)?, control_plane).cloned()
}

/// Returns the contract of a cluster, such as `v1.14`. By default, it is the newest one that its Talos supports.
pub fn contract_of(cluster: &TalosClusterSpec) -> &str {
    let version = &cluster.talos_version;
    let end = version.match_indices('.').nth(1);
    let own = end.map_or(version.as_str(), |(end, _)| &version[..end]);
    let newest = CONTRACTS.last().copied();
    let newest = newest.filter(|newest| minor(newest) < minor(own));
    let named = cluster.version_contract.as_deref();
    named.or(newest).unwrap_or(own)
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
            let text = include_str!(concat!(
                "../../data/samples/",
                $version,
                "-",
                $role,
                ".yaml"
            ));
            Config::parse(text).ok()
        })
    };
}

macro_rules! samples {
    ($($version:literal),*) => {
        /// The version contracts with a [`sample()`], in ascending order.
        pub const CONTRACTS: &[&str] = &[$($version),*];

        static SAMPLES: [[Sample; 2]; CONTRACTS.len()] =
            [$([sample!($version, "controlplane"), sample!($version, "worker")]),*];
    };
}

samples!["v1.9", "v1.10", "v1.11", "v1.12", "v1.13", "v1.14"];
