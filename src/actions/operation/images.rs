//! What the Image Factory offers a cluster: versions of Talos, and media to boot new machines from.

use crate::access::Factory;
use crate::actions::api::cluster::approved_machines;
use anyhow::Context as _;
use ichor_core::cluster::skew::{self, Running};
use ichor_core::common::version::is_older;
use ichor_core::config::image::{
    EMPTY_SCHEMATIC, Installer, Origin, PUBLIC_FACTORY, Source, factory_url, running_schematic,
};
use ichor_crds::{BootImage, MachineRole, TalosCluster};
use kube::Client;

/// The kind of machine that boots a medium.
#[derive(Clone, Copy, Debug)]
pub struct Hardware<'a> {
    /// `amd64` or `arm64`.
    pub architecture: &'a str,
    /// Whether it uses Secure Boot.
    pub secure_boot: bool,
}

/// The links to the media of a cluster.
#[derive(Debug, PartialEq, Eq)]
pub struct Media {
    /// The ISO.
    pub iso: String,
    /// The disk image.
    pub disk: String,
    /// The script for iPXE.
    pub pxe: String,
}

/// Returns the releases of Talos to which a cluster can be upgraded now, the newest first. `allow_local_addresses` is for the factory.
pub async fn talos_versions(
    client: &Client,
    cluster: &TalosCluster,
    allow_local_addresses: bool,
) -> anyhow::Result<Vec<String>> {
    let machines = approved_machines(client, cluster).await?;
    let running = machines.iter().filter(|it| !it.has_upgrade_hold());
    let running: Vec<_> = running.filter_map(Running::joined).collect();
    let factory = Factory::new(&factory_url(&cluster.spec), allow_local_addresses)?;
    let offered = factory.versions().await.map_err(|why| {
        anyhow::anyhow!("{why}. Name a version yourself: a newer one of the minor release that runs, or of the next")
    })?;
    Ok(skew::talos_choices(&running, offered))
}

/// Returns the media with the schematic of a cluster, and registers that if it is in the spec. Without an image in the spec, it is the schematic
/// that a control plane runs.
pub async fn media(
    client: &Client,
    cluster: &TalosCluster,
    hardware: Hardware<'_>,
) -> anyhow::Result<Media> {
    let machines = approved_machines(client, cluster).await?;
    let control_planes = machines.iter();
    let control_planes =
        control_planes.filter(|it| it.spec.role == Some(MachineRole::ControlPlane));
    let statuses: Vec<_> = control_planes.filter_map(|it| it.status.as_ref()).collect();
    let joined = statuses.iter().filter(|it| it.node_name.is_some());
    // A new machine is installed with the version of the control planes.
    let version = joined
        .filter_map(|it| it.talos_version.as_deref())
        .reduce(|one, other| if is_older(other, one) { other } else { one });
    let version = version.unwrap_or(&cluster.spec.talos_version);
    let runs = statuses.iter().find_map(|it| it.running_image.as_deref());
    let source = Source::of_cluster(&cluster.spec).map_err(anyhow::Error::msg)?;
    if let Some(Source::Schematic(registration)) = &source {
        Factory::prepare(registration, version, true).await?;
    }
    let (factory, schematic) = schematic(cluster, source.as_ref(), runs).context(
        "the image of the cluster is not from an Image Factory, so Ichor knows no media for it",
    )?;
    Ok(Media::of(&factory, &schematic, version, hardware))
}

/// Returns the URL of the factory and the ID of the schematic.
fn schematic(
    cluster: &TalosCluster,
    source: Option<&Source>,
    runs: Option<&BootImage>,
) -> Option<(String, String)> {
    let (host, id) = match (source, runs) {
        (Some(Source::Schematic(it)), _) => return Some((it.factory.clone(), it.schematic.id())),
        (Some(Source::Image(image)), _) => match Installer::parse(image).origin() {
            Origin::Factory {
                registry,
                schematic,
                ..
            } => (Some(registry), schematic),
            Origin::Stock => return schematic(cluster, None, runs),
            Origin::Private => return None,
        },
        (None, Some(runs)) => (runs.factory.as_deref(), running_schematic(runs)?),
        (None, None) => (None, EMPTY_SCHEMATIC),
    };
    let host = host.filter(|it| cluster.spec.image_factory.is_none() && !it.contains('/'));
    let url = host.map_or_else(|| factory_url(&cluster.spec), |it| format!("https://{it}"));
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
