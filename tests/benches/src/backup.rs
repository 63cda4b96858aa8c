//! Measures a backup beside `talosctl etcd snapshot`, `zstd`, `age` and `curl`, which must be in PATH.

use crate::figures::median;
use crate::process;
use anyhow::{Result, ensure};
use ichor_crds::TalosEtcdBackup;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::etcd::GeneratedSnapshot;
use ichor_ground::{ClusterSetup, S3, World};
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::process::Command;

const ROUNDS: usize = 3;
/// Time between two reviews during a snapshot.
const PAUSE: Duration = Duration::from_millis(100);
const CREATE: &str = r"kubectl create secret generic s3 -n ichor-system --from-literal=accessKeyID=$ID --from-literal=secretAccessKey=$KEY
age-keygen -o key.txt
$ICHOR backup create nightly --to $URL --ca-file ca.crt --credentials-secret s3 --recipient $(age-keygen -y key.txt) --keep 1";
const PEER: &str = r"talosctl --talosconfig talosconfig -e $NODE -n $NODE etcd snapshot etcd.snap
zstd -q -f etcd.snap
age -r $(age-keygen -y key.txt) -o etcd.snap.zst.age etcd.snap.zst
curl -sSf --cacert ca.crt --aws-sigv4 aws:amz:us-east-1:s3 -u $ID:$KEY -H x-amz-content-sha256:UNSIGNED-PAYLOAD -T etcd.snap.zst.age $URL/peer.age";

/// Arguments of the measurement.
#[derive(clap::Args)]
pub struct Args {
    /// The program to measure.
    #[arg(long)]
    ichor: PathBuf,
    /// Sizes of the snapshots, in MB.
    #[arg(long, value_delimiter = ',', default_value = "200,2000")]
    megabytes: Vec<u64>,
}

/// Backs up a snapshot of each size with a new controller, and prints a table.
pub async fn run(args: Args) -> Result<()> {
    let mut out = std::io::stdout();
    writeln!(
        out,
        "| snapshot | Ichor | peer | ratio | stored, Ichor / peer | extra memory | slowest review |\n|---|---|---|---|---|---|---|"
    )?;
    for size in args.megabytes {
        let world = World::start_unaudited(&args.ichor.canonicalize()?).await?;
        let row = measure(&world, size).await;
        world.stop().await?;
        writeln!(out, "{}", row?)?;
    }
    Ok(())
}

async fn measure(world: &World, size: u64) -> Result<String> {
    let (cluster, s3, folder) = (
        world.cluster(&ClusterSetup::new("prod")).await?,
        S3::start().await?,
        world.plane.folder(),
    );
    cluster.settled().await?;
    std::fs::write(folder.join("ca.crt"), &s3.ca)?;
    std::fs::write(
        folder.join("talosconfig"),
        cluster.fleet.admin_talosconfig("prod")?,
    )?;
    let (kubectl, node, pid) = (
        world.plane.kubectl(),
        cluster.node("cp-1")?.address(),
        world.controller.pid()?.unsigned_abs(),
    );
    let timed = async |script: &str| {
        let (mut shell, begin) = (Command::new("bash"), Instant::now());
        shell.current_dir(folder).env(
            "PATH",
            format!("{}:{}", kubectl.bin().display(), std::env::var("PATH")?),
        );
        shell
            .env("ICHOR", &world.options.binary)
            .env("NODE", node.to_string())
            .env("URL", format!("{}/{}", s3.endpoint, s3.bucket));
        shell.env("ID", &s3.access_key).env("KEY", &s3.secret_key);
        let output = kubectl.exec(shell, &["-ec", script], "").await?;
        ensure!(output.ok, "{script}: {output:?}");
        Ok(begin.elapsed().as_secs_f64())
    };
    let before = process::memory(pid)?.now;
    timed(CREATE).await?;
    let snapshot = GeneratedSnapshot::new(&cluster.bundle)?.padded(size * 1_000_000);
    let megabytes = snapshot.path()?.metadata()?.len() / 1_000_000;
    cluster.fleet.set_etcd_data("prod", snapshot)?;
    let backups: Api<TalosEtcdBackup> = Api::namespaced(world.plane.client().await?, NAMESPACE);
    let (mut own, mut peer, mut slowest) = (Vec::new(), Vec::new(), Duration::ZERO);
    for _ in 0..ROUNDS {
        peer.push(timed(PEER).await?);
        timed("rm etcd.snap*; sync").await?;
        let reviews = async {
            loop {
                let (begin, edit) = (
                    Instant::now(),
                    Patch::Merge(json!({"spec": {"schedule": "0 4 * * *"}})),
                );
                backups
                    .patch("nightly", &PatchParams::default().dry_run(), &edit)
                    .await?;
                slowest = slowest.max(begin.elapsed());
                tokio::time::sleep(PAUSE).await;
            }
        };
        own.push(tokio::select! { seconds = timed("$ICHOR backup now nightly") => seconds?, failed = reviews => return failed });
        timed("sync").await?;
    }
    let (own, peer, extra) = (
        median(own),
        median(peer),
        process::memory(pid)?.peak - before,
    );
    let keys = s3
        .keys()?
        .into_iter()
        .filter(|it| it.ends_with(".zst.age") || it == "peer.age");
    let stored: Vec<_> = keys
        .map(|it| Ok((s3.path(&it).metadata()?.len() / 1_000_000).to_string()))
        .collect::<Result<_>>()?;
    let (ratio, stored, slowest) = (own / peer, stored.join(" / "), slowest.as_millis());
    Ok(format!(
        "| {megabytes} MB | {own:.1} s | {peer:.1} s | {ratio:.2} | {stored} MB | {extra:.0} MiB | {slowest} ms |"
    ))
}
