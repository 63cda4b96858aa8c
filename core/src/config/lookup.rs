//! Reads a single setting from a machine configuration.

use ichor_machineconfig::Config;
use serde_json::Value;

/// The kind of the main document, which has the fields `machine` and `cluster`.
pub(super) const MAIN: &str = "v1alpha1";

/// The value of a setting that is removed, as in a diff.
pub(super) const NONE: &str = "(none)";

/// Returns the value at a JSON pointer in the first document of a kind.
pub(super) fn find<'a>(config: &'a Config, kind: &str, pointer: &str) -> Option<&'a Value> {
    let document = config
        .documents()
        .iter()
        .find(|document| document.kind() == kind)?;
    document.value().pointer(pointer)
}

/// Whether Talos derives a missing hostname from the identity of the machine, and not from its address.
pub(super) fn has_stable_hostname(config: &Config) -> bool {
    find(config, MAIN, "/machine/features/stableHostname").is_some_and(|value| *value == true)
        || find(config, "HostnameConfig", "/auto").is_some_and(|auto| *auto == "stable")
}
