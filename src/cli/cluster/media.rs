//! `ichor cluster media`: prints where to download the boot media for a new machine.

use crate::actions::api::cluster::find_cluster;
use crate::actions::operation::images::{self, Hardware};
use crate::actions::text::rows::visible;
use crate::cli::connect::KubeArgs;
use crate::cli::outcome::Outcome;
use crate::cli::output;
use crate::cli::scope::ClusterName;

/// Arguments of `ichor cluster media`.
#[derive(Debug, clap::Args)]
pub struct MediaArgs {
    #[command(flatten)]
    cluster: ClusterName,
    /// Architecture of the machine.
    #[arg(long, value_name = "ARCH", default_value = "amd64", value_parser = ["amd64", "arm64"])]
    arch: String,
    /// Print the media for a machine with Secure Boot.
    #[arg(long)]
    secure_boot: bool,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Prints the URLs of the ISO, the disk image and the PXE script that fit the cluster.
pub async fn media(args: &MediaArgs) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let cluster = find_cluster(&client, args.kube.namespace(), args.cluster.given()).await?;
    let hardware = Hardware {
        architecture: &args.arch,
        secure_boot: args.secure_boot,
    };
    let media = Box::pin(images::media(&client, &cluster, hardware)).await?;
    let [iso, disk, pxe] = [media.iso, media.disk, media.pxe].map(|url| visible(&url));
    output::write(&format!("ISO   {iso}\ndisk  {disk}\nPXE   {pxe}\n"))?;
    Ok(Outcome::Done)
}
