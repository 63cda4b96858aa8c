//! Talos's default configurations, with placeholders for secrets. They are used for testing patches, and rendering starts
//! from them.

use crate::Config;
use crate::talos::releases::version::Minor;
use crate::talos::releases::{self, RELEASES};
use std::sync::OnceLock;

/// Talos's default configuration for a version contract (such as `v1.14`, with or without a patch version), with
/// placeholders for secrets. `None` for other contracts.
pub fn sample(contract: &str, control_plane: bool) -> Option<Config> {
    default_config(Minor::of_contract(contract)?, control_plane).cloned()
}

pub(crate) fn default_config(contract: Minor, control_plane: bool) -> Option<&'static Config> {
    static SAMPLES: BySample<Option<Config>> = BySample::new();
    let parsed = SAMPLES.get_or_init(contract, control_plane, || {
        let defaults = &releases::of(contract)?.defaults;
        let text = if control_plane {
            defaults.control_plane
        } else {
            defaults.worker
        };
        Config::parse(text).ok()
    });
    parsed?.as_ref()
}

/// A value for each contract and role, which is computed on its first use.
pub(crate) struct BySample<T>([[OnceLock<T>; 2]; RELEASES.len()]);

impl<T> BySample<T> {
    pub const fn new() -> Self {
        Self([const { [OnceLock::new(), OnceLock::new()] }; RELEASES.len()])
    }

    /// Returns `None` if the contract is not supported.
    pub fn get_or_init(
        &self,
        contract: Minor,
        control_plane: bool,
        compute: impl FnOnce() -> T,
    ) -> Option<&T> {
        let index = RELEASES
            .iter()
            .position(|release| release.minor == contract)?;
        Some(self.0[index][usize::from(control_plane)].get_or_init(compute))
    }
}
