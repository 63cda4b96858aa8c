//! Warns about installer images that are no longer published.

use crate::rules::versions::Minor;
use ichor_core::common::version::Feature;
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_core::config::image::Upgrade;
use ichor_core::operations::preflight::overlay_change;
use ichor_crds::{TalosClusterSpec, TalosMachine};

/// Talos's generic installer up to v1.13. From v1.14 on, only the image factory publishes installers (siderolabs/talos,
/// issue 13138 and pull request 13353).
const RETIRED: &str = "ghcr.io/siderolabs/installer";

/// Warns if no registry has `image` for Talos `version`. Images with a digest are assumed to exist. The remedy names no other image, which
/// would be a request to drop what the machines run [keep-what-runs].
pub(crate) fn unpublished_image_warning(
    path: &'static str,
    image: &str,
    version: &str,
) -> Option<Warning> {
    let tag = image.strip_prefix(RETIRED)?;
    let tagged = tag.strip_prefix(':').filter(|tag| !tag.contains('@'));
    if !tag.is_empty() && tagged.is_none() {
        return None;
    }
    let wanted = [Some(version), tagged].into_iter().flatten();
    let newest = wanted.filter_map(Minor::of).max()?;
    let since = Feature::OnlyFactoryInstallers.since();
    (newest >= since.minor).then(|| {
        let text = format!("{RETIRED} is not published for Talos {since} and later; remove it, so that each machine gets its own image from the Image Factory");
        Warning::at(path, WarningKind::Mistake, text)
    })
}

/// Says how the next upgrade changes the overlay of a machine in a cluster with this spec.
pub(crate) fn overlay_warning(
    machine: &TalosMachine,
    cluster: &TalosClusterSpec,
) -> Option<String> {
    let upgrade = Upgrade::new(&cluster.talos_version, None, machine, cluster).ok()?;
    let change = overlay_change(machine, &upgrade)?;
    Some(format!(
        "{}: {change}. An upgrade waits until you confirm this",
        machine.label()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_old_installer_causes_a_warning_from_v1_14_on() {
        for (image, version, warned) in [
            ("ghcr.io/siderolabs/installer", "v1.14.3", true),
            ("ghcr.io/siderolabs/installer:v1.14.3", "v1.14.3", true),
            ("ghcr.io/siderolabs/installer:v1.13.5", "v1.14.3", true),
            ("ghcr.io/siderolabs/installer:v1.14.3", "v1.13.5", true),
            ("ghcr.io/siderolabs/installer:v1.13.5", "v1.13.5", false),
            ("ghcr.io/siderolabs/installer", "v1.13.5", false),
            ("ghcr.io/siderolabs/installer", "", false),
            (
                "ghcr.io/siderolabs/installer:v1.14.3@sha256:0",
                "v1.14.3",
                false,
            ),
            ("ghcr.io/siderolabs/installer@sha256:0", "v1.14.3", false),
            (
                "ghcr.io/siderolabs/installer-base:v1.14.3",
                "v1.14.3",
                false,
            ),
            (
                "mirror.example.com/siderolabs/installer:v1.14.3",
                "v1.14.3",
                false,
            ),
            ("factory.talos.dev/metal-installer/ab", "v1.14.3", false),
        ] {
            let warning = unpublished_image_warning("spec.talosUpgrade.image", image, version);
            assert_eq!(warning.is_some(), warned, "{image} {version}");
            // The API server truncates longer warnings.
            assert!(
                warning.is_none_or(|text| text.to_string().len() <= 256),
                "{image} {version}"
            );
        }
    }
}
