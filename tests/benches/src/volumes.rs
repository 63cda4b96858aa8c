//! Measures what many PersistentVolumes add to the plan of a wipe, beside `kubectl get`.

use crate::process::time_and_peak;
use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use ichor_ground::{ClusterSetup, GroundCluster, World, paths};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, PostParams};
use kube::{Api, Client};
use serde_json::json;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Stdio;
use tokio::process::Command;

/// Arguments of the measurement.
#[derive(clap::Args)]
pub struct Args {
    /// The program to measure.
    #[arg(long)]
    ichor: PathBuf,
    /// Number of local volumes. Every hundredth is on the machine that is wiped.
    #[arg(long, default_value_t = 10_000)]
    volumes: usize,
}

/// Plans a reset without and with the volumes, and prints a table.
pub async fn run(args: Args) -> Result<()> {
    let world = World::start_unaudited(&args.ichor).await?;
    let measured = measure(&world, &args).await;
    world.stop().await?;
    measured
}

async fn measure(world: &World, args: &Args) -> Result<()> {
    let setup = ClusterSetup {
        control_planes: 1,
        workers: 1,
        orphans: 0,
        ..ClusterSetup::new("large")
    };
    let cluster = GroundCluster::start(&world.plane, &world.plane, &setup).await?;
    cluster.settled().await?;
    let mut out = std::io::stdout();
    writeln!(
        out,
        "| volumes | command | time | peak memory |\n|---|---|---|---|"
    )?;
    for count in [0, args.volumes] {
        create(world.plane.client().await?, count).await?;
        let plan = tempfile::NamedTempFile::new()?;
        for (program, line, output) in [
            (
                args.ichor.clone(),
                "node reset large-worker-1 --dry-run",
                plan.reopen()?.into(),
            ),
            (
                paths::kubernetes()?.join("kubectl"),
                "get persistentvolumes -o json",
                Stdio::null(),
            ),
        ] {
            let mut command = Command::new(program);
            command
                .args(line.split(' '))
                .env("KUBECONFIG", world.plane.admin_kubeconfig())
                .stdout(output);
            let (seconds, peak) = time_and_peak(&mut command).await?;
            writeln!(out, "| {count} | {line} | {seconds:.2} s | {peak:.0} MiB |")?;
        }
        let plan = std::fs::read_to_string(plan)?;
        ensure!(
            plan.matches("shop/data-").count() == count.div_ceil(100),
            "{plan}"
        );
    }
    Ok(())
}

async fn create(client: Client, count: usize) -> Result<()> {
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", "PersistentVolume"));
    let api = Api::<DynamicObject>::all_with(client, &kind);
    let one = async |number: usize| {
        let node = format!("large-worker-{}", number % 100 + 1);
        let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]});
        let volume = DynamicObject::new(&format!("pvc-{number}"), &kind).data(json!({"spec": {
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": format!("/var/lib/data/{number}")},
            "claimRef": {"namespace": "shop", "name": format!("data-{number}")}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        }}));
        api.create(&PostParams::default(), &volume).await.map(drop)
    };
    Ok(stream::iter(0..count)
        .map(one)
        .buffer_unordered(16)
        .try_collect()
        .await?)
}
