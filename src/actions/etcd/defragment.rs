//! Defragments an etcd that is too full to store an operation, with the rules of the controller.
//!
//! No controller can act meanwhile, because none can renew its lease. Every step may be repeated, so nothing is recorded.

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
const RECOVERY: Duration = Duration::from_mins(2);
/// Time between two readings meanwhile.
const POLL: Duration = Duration::from_secs(1);

/// The repair of an etcd that has the alarm NOSPACE.
pub struct Repair {
    /// The members, the leader last.
    pub members: Members,
    machines: Defragmenter,
}

impl Repair {
    /// Returns the repair if Ichor's own objects are in the etcd of this cluster, and that is full. Only the machines know this, because the
    /// status can no longer be written. `None` also if the user cannot read the secrets bundle, or reach the machines.
    pub async fn of_cluster(
        client: &Client,
        cluster: &TalosCluster,
        dialer: Dialer,
    ) -> Result<Option<Self>> {
        let runs_ichor = cluster.status.iter().any(|it| it.controller_node.is_some());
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

    /// Returns the repair of the control planes at these addresses, without an API server. `bundle` is the text of the secrets bundle.
    pub async fn at(addresses: &[NodeAddress], bundle: &str, dialer: Dialer) -> Result<Self> {
        let bundle = ichor_certs::file::read(bundle.as_bytes())?;
        let bundle =
            SecretsBundle::parse(bundle.as_bytes()).context("the secrets bundle cannot be used")?;
        let addresses = addresses.iter().map(|it| (it.to_string(), it.ip()));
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
        let mut machines = Defragmenter::new(dialer, bundle, addresses);
        let mut members = machines.read().await?;
        members.answers.sort_by_key(|it| it.database.leader);
        Ok(Self { members, machines })
    }

    /// Fails if the repair cannot begin.
    pub fn check(&self) -> Result<()> {
        self.members.check().map_err(|halt| refused(&halt))
    }

    /// Saves a snapshot in a new folder below `parent`, defragments the members, and disarms the alarm. Returns the result.
    pub async fn run(&mut self, parent: &Path, report: &mut dyn FnMut(Event)) -> Result<String> {
        let answers = self.members.answers.iter();
        let names: Vec<_> = answers.map(|it| it.name.clone()).collect();
        let last = names.last().context("no control plane responds")?;
        self.await_healthy(report).await?;
        let file = Box::pin(self.save_snapshot(last, parent)).await;
        let file = file.context("no snapshot could be saved, so nothing was changed")?;
        report(Event::Done(format!("snapshot saved as {}", file.display())));
        for name in &names {
            let members = self.await_healthy(report).await?;
            let member = members.ready(name).map_err(|halt| refused(&halt))?;
            let done = self
                .machines
                .defragment(name, member.must_hand_over())
                .await;
            done.with_context(|| {
                format!("defragmenting {name}, whose disk needs room for a copy of the database")
            })?;
            report(Event::Done(format!("{name} is defragmented")));
        }
        let members = self.await_healthy(report).await?;
        let disarms = members.needs_disarming().map_err(|halt| refused(&halt))?;
        if disarms {
            self.machines.disarm(last).await?;
        }
        let members = self.await_healthy(report).await?;
        ensure!(
            !members.has(EtcdAlarm::NoSpace),
            "etcd has raised the alarm NOSPACE again. {RAISE_QUOTA}"
        );
        Ok(members.summary(disarms))
    }

    /// Reads the members until all are healthy [every-wait-ends].
    async fn await_healthy(&mut self, report: &mut dyn FnMut(Event)) -> Result<Members> {
        let (end, mut has_reported) = (clock::monotonic() + RECOVERY, false);
        loop {
            let members = self.machines.read().await?;
            match members.check() {
                Ok(()) => return Ok(members),
                Err(Halt::Wait(wait)) if clock::monotonic() < end => {
                    if !std::mem::replace(&mut has_reported, true) {
                        report(Event::Waiting(wait.message));
                    }
                    tokio::time::sleep(POLL).await;
                }
                Err(halt) => bail!("{}. To continue, run the command again", halt.text()),
            }
        }
    }

    /// The snapshot is not encrypted, so only its owner may read the folder.
    async fn save_snapshot(&self, member: &str, parent: &Path) -> Result<PathBuf> {
        let mut builder = tempfile::Builder::new();
        #[cfg(unix)]
        builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        let folder = builder.prefix("etcd-snapshot-").tempdir_in(parent);
        let folder = folder.with_context(|| format!("writing in {}", parent.display()))?;
        let store = Store::folder(folder.path())?;
        // The folder may be in a Git repository.
        store.write(".gitignore", b"*\n".to_vec()).await?;
        let name = format!("etcd-{}.snap.zst", clock::now().strftime("%Y%m%dT%H%M%SZ"));
        let (packing, parts) = store.pack(&name, &[]).await?;
        let read = self.machines.snapshot(member, parts).await;
        packing.finish(read).await?;
        Ok(folder.keep().join(name))
    }
}

fn refused(halt: &Halt) -> anyhow::Error {
    anyhow!("{}", halt.text())
}
