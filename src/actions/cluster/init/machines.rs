//! Installs Talos and bootstraps etcd: reads all machines, lets `core` decide, and sends each call after its record is on the disk.

use super::{Init, InitError, Listed, Progress};
use crate::access::{
    Maintenance, answer, etcd_member, installation_error, machine_identity, pinned,
};
use crate::runtime::clock;
use anyhow::{Context as _, Result, bail};
use futures::future::join_all;
use ichor_core::setup::init::{Configured, Facts, Member, Seen, Sent, Step, decide};
use ichor_core::talos::calls::{Answer, Cause, NotCarriedOut};
use ichor_core::talos::health::Etcd;
use ichor_crds::NodeAddress;
use ichor_talos::{Connection, Credential, Kind, MachineType, Stage, TalosError};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// The connection on which a machine was read [same-connection].
enum Link {
    Maintenance(Box<Maintenance>),
    Configured(Connection, Option<String>),
}

impl Init {
    /// Continues until all machines run.
    pub(super) async fn install_talos(
        &mut self,
        progress: &mut Progress<'_>,
    ) -> Result<(), InitError> {
        let retry = self.state.records().filter(|_| self.request.retry);
        let retry: Vec<_> = retry.cloned().collect();
        loop {
            let (steps, mut links) = self.next_steps(&retry).await?;
            if steps.is_empty() {
                progress.done("all machines run Talos");
                return Ok(());
            }
            let (mut wait, mut ask) = (None, None);
            for step in steps {
                match step {
                    Step::Configure(index) | Step::Bootstrap(index) => {
                        let link = links.get_mut(index).and_then(Option::take);
                        let link = link.context("a machine has no connection")?;
                        wait = wait.or(self.send(index, link, progress).await?);
                    }
                    Step::Wait(text) => wait = wait.or(Some(text)),
                    Step::Ask(text) => ask = ask.or(Some(text)),
                }
            }
            if let Some(text) = ask {
                return Err(InitError::Ask(text));
            }
            if let Some(text) = wait {
                progress.wait(text).await?;
            }
        }
    }

    async fn next_steps(&self, retry: &[Sent]) -> Result<(Vec<Step>, Vec<Option<Link>>)> {
        let looks = self.listed.iter().map(|listed| Box::pin(self.look(listed)));
        let (mut machines, mut links) = (Vec::new(), Vec::new());
        for look in join_all(looks).await {
            let (member, seen, link) = look?;
            machines.push((member, seen));
            links.push(link);
        }
        let facts = Facts {
            machines,
            bootstrap: self.state.bootstrap.as_ref(),
            retry,
            now: clock::now(),
        };
        Ok((decide(&facts), links))
    }

    /// Makes a new credential for the Talos API [short-lived-credentials].
    pub(super) fn credential(&self) -> Result<Credential> {
        crate::access::credential(&self.keys.bundle)
    }

    async fn look(&self, listed: &Listed) -> Result<(&Member, Seen, Option<Link>)> {
        let member = self.state.machines.get(&listed.uuid);
        let member = member.context("a machine has no record")?;
        let credential = self.credential()?;
        let read = match self.dialer.connect(listed.address.ip(), &credential).await {
            Ok(connection) => configured(connection).await,
            Err(error) => Err(error),
        };
        let (seen, link) = match read {
            Ok(read) => read,
            Err(error) if error.kind() == Kind::Maintenance => {
                self.maintenance(listed.address, member).await
            }
            Err(error) => (Seen::Silent(error.summary().to_owned()), None),
        };
        Ok((member, seen, link))
    }

    /// Only the confirmed certificate leads to a connection [pin-maintenance-certificate].
    async fn maintenance(&self, address: NodeAddress, member: &Member) -> (Seen, Option<Link>) {
        let pin = member.machine.spec.maintenance_fingerprint.as_deref();
        match pinned(&self.dialer, address.ip(), pin.unwrap_or_default()).await {
            Ok(machine) => {
                let (identity, disks) = (machine.identity.clone(), machine.disks.clone());
                let link = Link::Maintenance(Box::new(machine));
                (Seen::Maintenance { identity, disks }, Some(link))
            }
            Err(failure) if failure.cause == Cause::WrongCa => (Seen::OtherCertificate, None),
            Err(failure) => (Seen::Silent(failure.message), None),
        }
    }

    /// Sends a machine in maintenance mode its configuration, and a configured one the Bootstrap [at-most-once]. Returns the reason if the call
    /// has to wait.
    async fn send(
        &mut self,
        index: usize,
        link: Link,
        progress: &mut Progress<'_>,
    ) -> Result<Option<String>> {
        let listed = self.listed.get(index).context("a machine is not listed")?;
        let record = |boot| Sent {
            machine: listed.uuid.clone(),
            boot,
            hash: listed.rendered.hash().to_owned(),
            at: Time(clock::now()),
        };
        let mut recorded = self.state.clone();
        let (what, answer) = match link {
            Link::Maintenance(machine) => {
                let member = recorded.machines.get_mut(&listed.uuid);
                let member = member.context("a machine has no record")?;
                member.configuration = Some(record(machine.boot_id.clone()));
                self.folder.save(&recorded)?;
                (
                    "configuration",
                    machine.apply(&listed.rendered).await.answer,
                )
            }
            Link::Configured(connection, boot) => {
                recorded.bootstrap = Some(record(boot));
                self.folder.save(&recorded)?;
                let sent = connection.bootstrap().await;
                ("etcd bootstrap", answer(sent, "the Bootstrap"))
            }
        };
        let address = listed.address;
        let Answer::NotCarriedOut { cause, why } = answer else {
            self.state = recorded;
            progress.done(format!("{what} sent to {address}"));
            return Ok(None);
        };
        // The call had no effect, so its record is removed [keep-uncertain-records].
        self.folder.save(&self.state)?;
        let text = format!("{address} did not accept its {what}: {why}");
        match cause {
            NotCarriedOut::NotWritten | NotCarriedOut::Outdated | NotCarriedOut::Refused => {
                Ok(Some(text))
            }
            NotCarriedOut::NotAllowed | NotCarriedOut::Unsupported | NotCarriedOut::Failed => {
                bail!(text)
            }
        }
    }
}

async fn configured(connection: Connection) -> Result<(Seen, Option<Link>), TalosError> {
    let (identity, boot, stage, kind) = tokio::try_join!(
        connection.identity(),
        connection.boot_id(),
        connection.stage(),
        connection.machine_type(),
    )?;
    let etcd = match kind {
        MachineType::ControlPlane => etcd_member(&connection).await?,
        MachineType::Worker => Etcd::NotRead,
        MachineType::Unknown => Etcd::Starting,
    };
    let seen = Configured {
        identity: machine_identity(&identity),
        boot: boot.clone(),
        is_running: stage == Stage::Running,
        is_etcd_empty: etcd == Etcd::Absent && matches!(connection.is_etcd_empty().await, Ok(true)),
        installation_error: Box::pin(installation_error(&connection)).await?,
        etcd,
    };
    let link = Link::Configured(connection, boot);
    Ok((Seen::Configured(seen), Some(link)))
}
