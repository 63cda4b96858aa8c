//! Deserializes the versions in specs, so that Ichor always sees the prefix `v`.
//!
//! The stored object keeps the user's spelling, because GitOps tools compare it with their file
//! [reapply-changes-nothing].

use serde::{Deserialize as _, Deserializer};

/// Reads `1.14.3` as `v1.14.3`.
pub(crate) fn required<'de, D: Deserializer<'de>>(source: D) -> Result<String, D::Error> {
    String::deserialize(source).map(add_prefix)
}

/// Reads `1.14.3` as `v1.14.3`, in a field that may be absent.
pub(crate) fn optional<'de, D: Deserializer<'de>>(source: D) -> Result<Option<String>, D::Error> {
    Ok(Option::deserialize(source)?.map(add_prefix))
}

/// Adds `v` to a text that looks like a version. Any other text stays as the user wrote it, because
/// a validation error will quote it.
fn add_prefix(mut text: String) -> String {
    if text.starts_with(|first: char| first.is_ascii_digit()) && text.split('.').count() >= 3 {
        text.insert(0, 'v');
    }
    text
}

#[cfg(test)]
mod tests {
    use crate::{CiliumSettings, CiliumUpgrade, KubernetesUpgrade, TalosClusterSpec, TalosUpgrade};
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    fn read<T: DeserializeOwned>(value: &Value) -> T {
        T::deserialize(value).expect("a spec")
    }

    #[test]
    fn every_version_in_a_spec_gets_its_prefix() {
        for (text, want) in [
            ("1.13.5", "v1.13.5"),
            ("v1.13.5", "v1.13.5"),
            ("1.15.0-alpha.1", "v1.15.0-alpha.1"),
            ("1.13", "1.13"),
            ("", ""),
        ] {
            let cluster: TalosClusterSpec = read(&json!({
                "endpoint": "", "talosVersion": text, "kubernetesVersion": text, "secretsBundleRef": {"name": ""}, "kubernetesAccess": "bundle",
            }));
            let block = json!({"version": text});
            let versions = [
                cluster.talos_version,
                cluster.kubernetes_version,
                read::<TalosUpgrade>(&block).version,
                read::<KubernetesUpgrade>(&block).version,
                read::<CiliumUpgrade>(&block).version,
                read::<CiliumSettings>(&block).version.expect("a version"),
            ];
            assert_eq!(versions, [want; 6]);
        }
        assert_eq!(read::<CiliumSettings>(&json!({})).version, None);
    }
}
