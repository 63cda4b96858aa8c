//! Finds what the Image Factory offers for a cluster: Talos versions, and boot media for new
//! machines.

use crate::access::Factory;
use crate::actions::api::cluster::approved_machines;
use anyhow::Context as _;
use ichor_core::MachineExt as _;
use ichor_core::cluster::skew::{self, Running};
use ichor_core::common::version::is_older;
use ichor_core::config::image::{
    EMPTY_SCHEMATIC, Installer, Origin, PUBLIC_FACTORY, Source, factory_url, running_schematic,
};
use ichor_crds::{BootImage, TalosCluster};
use kube::Client;

/// The kind of machine that boots a medium.
#[derive(Clone, Copy, Debug)]
pub struct Hardware<'a> {
    /// `amd64` or `arm64`.
    pub architecture: &'a str,
    /// Whether it uses Secure Boot.
    pub secure_boot: bool,
}

/// The download links of the boot media for a cluster.
#[derive(Debug, PartialEq, Eq)]
pub struct Media {
    /// The ISO.
    pub iso: String,
    /// The disk image.
    pub disk: String,
    /// The script for iPXE.
    pub pxe: String,
}

/// Returns the Talos releases to which a cluster can be upgraded now, newest first.
/// `allow_local_addresses` allows an Image Factory at a local address.
pub async fn talos_versions(
    client: &Client,
    cluster: &TalosCluster,
    allow_local_addresses: bool,
) -> anyhow::Result<Vec<String>> {
    let machines = approved_machines(client, cluster).await?;
    let running: Vec<_> = machines
        .iter()
        .filter(|machine| !machine.has_upgrade_hold())
        .filter_map(Running::joined)
        .collect();
    let factory = Factory::new(&factory_url(&cluster.spec), allow_local_addresses)?;
    let offered = factory.versions().await.map_err(|why| {
        anyhow::anyhow!("{why}. Name a version yourself: a newer one of the minor release that runs, or of the next")
    })?;
    Ok(skew::talos_choices(&running, offered))
}

/// Returns the boot media for a cluster's schematic.
///
/// A schematic in the spec is first registered with the Image Factory. If the spec names neither a
/// schematic nor an image, the media have the schematic that a control plane runs.
pub async fn media(
    client: &Client,
    cluster: &TalosCluster,
    hardware: Hardware<'_>,
) -> anyhow::Result<Media> {
    let machines = approved_machines(client, cluster).await?;
    let control_planes: Vec<_> = machines
        .iter()
        .filter(|machine| machine.is_control_plane())
        .collect();
    // A new machine is installed with the oldest version that a joined control plane runs.
    let version = control_planes
        .iter()
        .filter(|machine| machine.node_name().is_some())
        .filter_map(|machine| machine.talos_version())
        .reduce(|oldest, next| if is_older(next, oldest) { next } else { oldest })
        .unwrap_or(&cluster.spec.talos_version);
    let running = control_planes
        .iter()
        .find_map(|machine| machine.running_image());
    let source = Source::of_cluster(&cluster.spec).map_err(anyhow::Error::msg)?;
    if let Some(Source::Schematic(registration)) = &source {
        Factory::prepare(registration, version, true).await?;
    }
    let (factory, schematic) = factory_and_schematic(cluster, source.as_ref(), running).context(
        "the image of the cluster is not from an Image Factory, so Ichor knows no media for it",
    )?;
    Ok(Media::of(&factory, &schematic, version, hardware))
}

/// Returns the URL of the Image Factory and the ID of the schematic, or `None` if the image does
/// not come from a factory. `source` is what the spec asks for, and `running` is the image of a
/// control plane.
fn factory_and_schematic(
    cluster: &TalosCluster,
    source: Option<&Source>,
    running: Option<&BootImage>,
) -> Option<(String, String)> {
    let (host, id) = match (source, running) {
        (Some(Source::Schematic(registration)), _) => {
            return Some((registration.factory.clone(), registration.schematic.id()));
        }
        (Some(Source::Image(image)), _) => match Installer::parse(image).origin() {
            Origin::Factory {
                registry,
                schematic,
                ..
            } => (Some(registry), schematic),
            Origin::Stock => return factory_and_schematic(cluster, None, running),
            Origin::Private => return None,
        },
        (None, Some(running)) => (running.factory.as_deref(), running_schematic(running)?),
        (None, None) => (None, EMPTY_SCHEMATIC),
    };
    // `spec.imageFactory` takes precedence over the image's registry. A registry with a path is not
    // used either.
    let host = host.filter(|host| cluster.spec.image_factory.is_none() && !host.contains('/'));
    let url = host.map_or_else(
        || factory_url(&cluster.spec),
        |host| format!("https://{host}"),
    );
    Some((url, id.to_owned()))
}

impl Media {
    fn of(factory: &str, schematic: &str, version: &str, hardware: Hardware<'_>) -> Self {
        let variant = if hardware.secure_boot {
            "-secureboot"
        } else {
            ""
        };
        let path = format!(
            "{schematic}/{version}/metal-{}{variant}",
            hardware.architecture
        );
        let pxe = if factory == format!("https://{PUBLIC_FACTORY}") {
            "https://pxe.talos.dev"
        } else {
            factory
        };
        Self {
            iso: format!("{factory}/image/{path}.iso"),
            disk: format!("{factory}/image/{path}.raw.xz"),
            pxe: format!("{pxe}/pxe/{path}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_links_name_the_schematic_the_version_and_the_hardware() {
        let hardware = Hardware {
            architecture: "arm64",
            secure_boot: true,
        };
        let media = Media::of("https://factory.talos.dev", "ab", "v1.14.3", hardware);
        let path = "ab/v1.14.3/metal-arm64-secureboot";
        assert_eq!(
            media.iso,
            format!("https://factory.talos.dev/image/{path}.iso")
        );
        assert_eq!(
            media.disk,
            format!("https://factory.talos.dev/image/{path}.raw.xz")
        );
        assert_eq!(media.pxe, format!("https://pxe.talos.dev/pxe/{path}"));
    }
}
