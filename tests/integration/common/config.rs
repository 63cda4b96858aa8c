//! What the configuration of a simulated machine shows.

use anyhow::{Context as _, Result};
use ichor_certs::bundle::{CaPair, Part};
use ichor_crds::ClusterCa;
use ichor_machineconfig::Config;

/// The ID and the text of a schematic with the overlay of a board.
pub const BOARD: &str = "ee21ef4a5ef808a9b7484cc0dda0f25075021691c8c09a276591eedb638ea1f9";
pub const BOARD_TEXT: &str =
    "overlay:\n    image: siderolabs/sbc-raspberrypi\n    name: rpi_generic\ncustomization: {}\n";

/// Whether all images of Kubernetes have this version.
pub fn runs_kubernetes(config: &str, version: &str) -> bool {
    let is_image = |line: &&str| line.contains("image:") && line.contains("/kube");
    let mut images = config.lines().filter(is_image);
    config.contains(version) && images.all(|line| line.ends_with(version))
}

/// Whether a machine issues from the CA of a bundle, and accepts no other.
pub fn has_only_ca(config: &str, bundle: &str, ca: ClusterCa) -> Result<bool> {
    let part = match ca {
        ClusterCa::Talos => Part::TalosApi,
        ClusterCa::Kubernetes => Part::Kubernetes,
        ClusterCa::Etcd => Part::Etcd,
    };
    let pair = CaPair::read(bundle.as_bytes(), part)?;
    let trust = Config::parse(config)?.trust(ca).context("no CA")?;
    Ok(pair.is(&trust.issuing) && trust.accepted.is_empty())
}
