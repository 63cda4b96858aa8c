//! Defragments an etcd that is too full to store an operation, from the command line and by the
//! same rules as the controller.
//!
//! No controller can interfere, because a controller cannot renew its lease while etcd is full.
//! Every step is safe to repeat, so no progress is recorded.

use crate::access::Defragmenter;
use crate::access::store::Store;
use crate::actions::cluster::init::Event;
use crate::actions::credentials::{bundle, control_planes};
use crate::runtime::clock;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use ichor_certs::bundle::SecretsBundle;
use ichor_core::cluster::defragment::{self, Members, RAISE_QUOTA};
use ichor_core::operations::Halt;
use ichor_crds::{AccessMode, EtcdAlarm, NodeAddress, TalosCluster};
use ichor_talos::Dialer;
use kube::Client;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Time that the members have to be healthy again after a step.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(2);
/// Time between two reads while the members recover.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The repair of an etcd that has the alarm NOSPACE.
pub struct Repair {
    /// The members, in the order of their defragmentation. The leader is last.
    pub members: Members,
    defragmenter: Defragmenter,
}

impl Repair {
    /// Returns a repair if the etcd of this cluster holds Ichor's own objects and is full. The
    /// alarm is read from the machines, because a full etcd cannot store it in a status.
    ///
    /// Also returns `None` if the user cannot read the secrets bundle or cannot reach the machines.
    pub async fn of_cluster(
        client: &Client,
        cluster: &TalosCluster,
        dialer: Dialer,
    ) -> Result<Option<Self>> {
        let runs_ichor = cluster
            .status
            .iter()
            .any(|status| status.controller_node.is_some());
        if !runs_ichor && cluster.spec.kubernetes_access != AccessMode::OwnCluster {
            return Ok(None);
        }
        let Some(bundle) = bundle(client, cluster).await? else {
            return Ok(None);
        };
        let machines = control_planes(client, cluster).await?;
        let addresses = machines.iter().filter_map(|machine| {
            let address: NodeAddress = machine.dial_endpoint()?.parse().ok()?;
            Some((defragment::name(machine), address.ip()))
        });
        let repair = Self::read(dialer, bundle, addresses.collect()).await?;
        Ok(repair.members.has(EtcdAlarm::NoSpace).then_some(repair))
    }

    /// Returns a repair for the control planes at these addresses, without using an API server.
    /// `bundle` is the text of the secrets bundle. Fails unless etcd has the alarm NOSPACE.
    pub async fn at(addresses: &[NodeAddress], bundle: &str, dialer: Dialer) -> Result<Self> {
        let text = ichor_certs::file::read(bundle.as_bytes())?;
        let bundle =
            SecretsBundle::parse(text.as_bytes()).context("the secrets bundle cannot be used")?;
        let addresses = addresses
            .iter()
            .map(|address| (address.to_string(), address.ip()));
        let repair = Self::read(dialer, bundle, addresses.collect()).await?;
        repair.check()?;
        ensure!(
            repair.members.has(EtcdAlarm::NoSpace),
            "etcd does not have the alarm NOSPACE, so it can store an operation. Run the command without --bundle and --control-planes"
        );
        Ok(repair)
    }

    async fn read(
        dialer: Dialer,
        bundle: SecretsBundle,
        addresses: BTreeMap<String, IpAddr>,
    ) -> Result<Self> {
        let mut defragmenter = Defragmenter::new(dialer, bundle, addresses);
        let mut members = defragmenter.read().await?;
        members.answers.sort_by_key(|member| member.database.leader);
        Ok(Self {
            members,
            defragmenter,
        })
    }

    /// Fails if the repair cannot begin.
    pub fn check(&self) -> Result<()> {
        self.members.check().map_err(|halt| halt_error(&halt))
    }

    /// Saves a snapshot in a new folder below `parent`, defragments the members one by one, and
    /// disarms the alarm. Returns a summary for the user.
    pub async fn run(&mut self, parent: &Path, report: &mut dyn FnMut(Event)) -> Result<String> {
        let names: Vec<_> = self
            .members
            .answers
            .iter()
            .map(|member| member.name.clone())
            .collect();
        let last = names.last().context("no control plane responds")?;
        self.await_healthy(report).await?;
        let file = Box::pin(self.save_snapshot(last, parent))
            .await
            .context("no snapshot could be saved, so nothing was changed")?;
        report(Event::Done(format!("snapshot saved as {}", file.display())));
        for name in &names {
            let members = self.await_healthy(report).await?;
            let member = members.ready(name).map_err(|halt| halt_error(&halt))?;
            self.defragmenter
                .defragment(name, member.must_hand_over())
                .await
                .with_context(|| {
                    format!(
                        "defragmenting {name}, whose disk needs room for a copy of the database"
                    )
                })?;
            report(Event::Done(format!("{name} is defragmented")));
        }
        let members = self.await_healthy(report).await?;
        let needs_disarm = members
            .needs_disarming()
            .map_err(|halt| halt_error(&halt))?;
        if needs_disarm {
            self.defragmenter.disarm(last).await?;
        }
        let members = self.await_healthy(report).await?;
        ensure!(
            !members.has(EtcdAlarm::NoSpace),
            "etcd has raised the alarm NOSPACE again. {RAISE_QUOTA}"
        );
        Ok(members.summary(needs_disarm))
    }

    /// Reads the members until all are healthy, for at most [`RECOVERY_TIMEOUT`] [every-wait-ends].
    async fn await_healthy(&mut self, report: &mut dyn FnMut(Event)) -> Result<Members> {
        let deadline = clock::monotonic() + RECOVERY_TIMEOUT;
        let mut has_reported = false;
        loop {
            let members = self.defragmenter.read().await?;
            match members.check() {
                Ok(()) => return Ok(members),
                Err(Halt::Wait(wait)) if clock::monotonic() < deadline => {
                    if !has_reported {
                        has_reported = true;
                        report(Event::Waiting(wait.message));
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Err(halt) => bail!("{}. To continue, run the command again", halt.text()),
            }
        }
    }

    /// Saves a snapshot of `member` in a new folder, and returns the path of the file. Only the
    /// folder's owner may read it, because the snapshot is not encrypted.
    async fn save_snapshot(&self, member: &str, parent: &Path) -> Result<PathBuf> {
        let mut builder = tempfile::Builder::new();
        #[cfg(unix)]
        builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        let folder = builder
            .prefix("etcd-snapshot-")
            .tempdir_in(parent)
            .with_context(|| format!("writing in {}", parent.display()))?;
        let store = Store::folder(folder.path())?;
        // The folder may be inside a Git repository, and the snapshot must not be committed.
        store.write(".gitignore", b"*\n".to_vec()).await?;
        let name = format!("etcd-{}.snap.zst", clock::now().strftime("%Y%m%dT%H%M%SZ"));
        let (packing, parts) = store.pack(&name, &[]).await?;
        let read = self.defragmenter.snapshot(member, parts).await;
        packing.finish(read).await?;
        Ok(folder.keep().join(name))
    }
}

fn halt_error(halt: &Halt) -> anyhow::Error {
    anyhow!("{}", halt.text())
}
