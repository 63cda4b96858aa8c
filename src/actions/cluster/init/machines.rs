//! Installs Talos on the machines of `ichor init`, and bootstraps etcd.
//!
//! Each round reads all machines, lets [`decide`] choose the next steps, and carries them out. A
//! call is recorded in the state folder before it is sent, so that a later run does not send it
//! again by accident [at-most-once].

use super::{Init, InitError, PlannedMachine, Progress};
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

/// The connection on which a machine was read. Calls that change the machine must use this
/// connection, because another machine may take over the address [same-connection].
enum MachineConnection {
    Maintenance(Box<Maintenance>),
    Configured {
        connection: Connection,
        boot_id: Option<String>,
    },
}

impl Init {
    /// Configures the machines and bootstraps etcd. Returns when all machines are running.
    pub(super) async fn install_talos(
        &mut self,
        progress: &mut Progress<'_>,
    ) -> Result<(), InitError> {
        // Only calls of earlier runs may be repeated, so collect them before this run sends any.
        let retryable: Vec<Sent> = if self.request.retry {
            self.state.records().cloned().collect()
        } else {
            Vec::new()
        };
        loop {
            let (steps, mut links) = self.next_steps(&retryable).await?;
            if steps.is_empty() {
                progress.done("all machines run Talos");
                return Ok(());
            }
            let mut waiting_for = None;
            let mut request_to_user = None;
            for step in steps {
                match step {
                    Step::Configure(index) | Step::Bootstrap(index) => {
                        let link = links
                            .get_mut(index)
                            .and_then(Option::take)
                            .context("a machine has no connection")?;
                        let postponed = self.send_next_call(index, link, progress).await?;
                        waiting_for = waiting_for.or(postponed);
                    }
                    Step::Wait(text) => waiting_for = waiting_for.or(Some(text)),
                    Step::Ask(text) => request_to_user = request_to_user.or(Some(text)),
                }
            }
            if let Some(text) = request_to_user {
                return Err(InitError::NeedsUser(text));
            }
            if let Some(text) = waiting_for {
                progress.wait(text).await?;
            }
        }
    }

    /// Reads all machines, and returns the next steps with the connection to each machine. A step
    /// names its machine by the index in the list of connections.
    async fn next_steps(
        &self,
        retryable: &[Sent],
    ) -> Result<(Vec<Step>, Vec<Option<MachineConnection>>)> {
        let reads = self
            .planned
            .iter()
            .map(|planned| Box::pin(self.observe(planned)));
        let mut machines = Vec::new();
        let mut links = Vec::new();
        for read in join_all(reads).await {
            let (member, seen, link) = read?;
            machines.push((member, seen));
            links.push(link);
        }
        let facts = Facts {
            machines,
            bootstrap: self.state.bootstrap.as_ref(),
            retry: retryable,
            now: clock::now(),
        };
        Ok((decide(&facts), links))
    }

    /// Makes a new credential for the Talos API [short-lived-credentials].
    pub(super) fn credential(&self) -> Result<Credential> {
        crate::access::credential(&self.keys.bundle)
    }

    /// Returns a machine's entry in `State::machines`, what the machine is doing now, and a
    /// connection if it has responded.
    async fn observe(
        &self,
        planned: &PlannedMachine,
    ) -> Result<(&Member, Seen, Option<MachineConnection>)> {
        let member = self
            .state
            .machines
            .get(&planned.uuid)
            .context("a machine has no record")?;
        let credential = self.credential()?;
        let read = match self.dialer.connect(planned.address.ip(), &credential).await {
            Ok(connection) => observe_configured(connection).await,
            Err(error) => Err(error),
        };
        let (seen, link) = match read {
            Ok(read) => read,
            Err(error) if error.kind() == Kind::Maintenance => {
                self.observe_maintenance(planned.address, member).await
            }
            Err(error) => (Seen::Silent(error.summary().to_owned()), None),
        };
        Ok((member, seen, link))
    }

    /// Reads a machine in maintenance mode. The connection succeeds only if the machine presents
    /// the certificate whose fingerprint the user has confirmed [pin-maintenance-certificate].
    async fn observe_maintenance(
        &self,
        address: NodeAddress,
        member: &Member,
    ) -> (Seen, Option<MachineConnection>) {
        let pin = member.machine.spec.maintenance_fingerprint.as_deref();
        match pinned(&self.dialer, address.ip(), pin.unwrap_or_default()).await {
            Ok(machine) => {
                let identity = machine.identity.clone();
                let disks = machine.disks.clone();
                let link = MachineConnection::Maintenance(Box::new(machine));
                (Seen::Maintenance { identity, disks }, Some(link))
            }
            Err(failure) if failure.cause == Cause::WrongCa => (Seen::OtherCertificate, None),
            Err(failure) => (Seen::Silent(failure.message), None),
        }
    }

    /// Records and then sends the next call to a machine [at-most-once]: the configuration if the
    /// machine is in maintenance mode, and otherwise the etcd bootstrap. If the call had no effect
    /// and can be tried again later, returns the reason.
    async fn send_next_call(
        &mut self,
        index: usize,
        link: MachineConnection,
        progress: &mut Progress<'_>,
    ) -> Result<Option<String>> {
        let planned = self.planned.get(index).context("a machine is not listed")?;
        let sent_record = |boot| Sent {
            machine: planned.uuid.clone(),
            boot,
            hash: planned.rendered.hash().to_owned(),
            at: Time(clock::now()),
        };
        let mut recorded = self.state.clone();
        let (what, answer) = match link {
            MachineConnection::Maintenance(machine) => {
                let member = recorded
                    .machines
                    .get_mut(&planned.uuid)
                    .context("a machine has no record")?;
                member.configuration = Some(sent_record(machine.boot_id.clone()));
                self.folder.save(&recorded)?;
                (
                    "configuration",
                    machine.apply(&planned.rendered).await.answer,
                )
            }
            MachineConnection::Configured {
                connection,
                boot_id,
            } => {
                recorded.bootstrap = Some(sent_record(boot_id));
                self.folder.save(&recorded)?;
                let sent = connection.bootstrap().await;
                ("etcd bootstrap", answer(sent, "the Bootstrap"))
            }
        };
        let address = planned.address;
        let Answer::NotCarriedOut { cause, why } = answer else {
            self.state = recorded;
            progress.done(format!("{what} sent to {address}"));
            return Ok(None);
        };
        // The call certainly had no effect, so save the previous state, which lacks the call's
        // record [keep-uncertain-records].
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

/// Reads the identity, the boot stage and the etcd state of a machine that has a configuration.
async fn observe_configured(
    connection: Connection,
) -> Result<(Seen, Option<MachineConnection>), TalosError> {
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
    let link = MachineConnection::Configured {
        connection,
        boot_id: boot,
    };
    Ok((Seen::Configured(seen), Some(link)))
}
