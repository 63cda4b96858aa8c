//! Sends orders to machines. An order is a call that must not be repeated, such as a reset, a
//! reboot, a shutdown or an upgrade.
//!
//! The caller first records the order in the status of its object, which `Recorded` proves. The
//! order is then sent on the connection on which the machine was just read, which [`Fresh`] holds.

use super::apply::Applied;
use super::failure::{ReadError, answer};
use super::machines::{Machine, Machines};
use super::volumes::{left, mounts, separate};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::Recorded;
use ichor_core::common::text::remote;
use ichor_core::config::install_settings::InstallSettings;
use ichor_core::operations::Halt;
use ichor_core::talos::calls::{Answer, Cause, InstallCall, NotCarriedOut, Order, Power};
use ichor_crds::BootImage;
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_talos::{ApplyMode, Class, Connection, ResetRequest, UpgradeApi};
use std::time::{Duration, Instant};

/// Maximum time between reading a machine and sending it an order. Only requests to the API server
/// happen in between, but a slow API server can take minutes.
const MAX_READING_AGE: Duration = Duration::from_secs(10);

/// The exit codes with which the installer of Talos rejects its input or the machine, before it
/// writes to the disk.
const EXIT_CODES_BEFORE_WRITING: [i32; 2] = [2, 4];

/// Proof that a machine was just read. It holds the connection of that reading, so that the next
/// call reaches the same machine [same-connection].
#[derive(Debug)]
pub struct Fresh {
    pub(super) connection: Connection,
    read_at: Instant,
    lock: Option<Fence>,
}

impl Machine {
    /// Reads the labels of the partitions that a reset must wipe together with EPHEMERAL.
    pub async fn separate_partitions(&self) -> Result<Vec<String>, ReadError> {
        let volumes = self.connection.volumes().await?;
        Ok(separate(&volumes).map(str::to_owned).collect())
    }

    /// Reads the names of the volumes under `/var/mnt` that a reset keeps.
    pub(crate) async fn kept_mounts(&self) -> Result<Vec<String>, ReadError> {
        Ok(mounts(left(&self.connection.volumes().await?)))
    }

    /// Reads which image the machine runs.
    pub async fn image(&self) -> Result<BootImage, ReadError> {
        Ok(super::maintenance::boot_image(
            &self.connection.boot_image().await?,
        ))
    }

    /// Reads the kernel command line of the machine.
    pub(crate) async fn kernel_command_line(&self) -> Result<String, ReadError> {
        Ok(self.connection.kernel_command_line().await?)
    }

    /// Reads the installation settings from the machine's configuration.
    pub(crate) async fn install_settings(&self) -> Result<InstallSettings, ReadError> {
        let text = self.connection.configuration().await?;
        let why = "the machine has not returned a configuration that Ichor can read";
        text.and_then(|text| InstallSettings::of(&text))
            .ok_or_else(|| ReadError::new(Cause::NotReady, why))
    }

    /// Ends the reading of the machine, and returns the proof that an order needs. The proof
    /// expires after a few seconds.
    pub(crate) fn into_fresh(self) -> Fresh {
        Fresh::new(self.connection, self.lock)
    }
}

/// Decides whether a failed image pull fails the step or makes it wait. Talos has a distinct error
/// code only for a missing image. A registry outage, a wrong password and a bad signature cannot be
/// told apart.
pub(super) fn failed_pull(image: &str, error: &ichor_talos::TalosError) -> Halt {
    let text = format!(
        "the machine could not pull {image}: {}",
        error.describe(remote)
    );
    match error.class() {
        Class::Gone | Class::Invalid | Class::Refused => Halt::Fail(text),
        Class::Unreachable | Class::NotReady | Class::Busy => Halt::wait(NOT_READY, text),
    }
}

impl Fresh {
    pub(super) fn new(connection: Connection, lock: Option<Fence>) -> Self {
        Self {
            connection,
            read_at: clock::monotonic(),
            lock,
        }
    }

    /// Pulls an installer image onto the machine. A pull is safe to repeat, so it is not recorded
    /// in a status first.
    pub async fn pull(self, image: &str, has_lifecycle: bool) -> Result<(), Halt> {
        let api = if has_lifecycle {
            UpgradeApi::Lifecycle
        } else {
            UpgradeApi::Machine
        };
        let pulled = self.connection.pull_image(api, image).await;
        pulled.map(drop).map_err(|error| failed_pull(image, &error))
    }

    /// Asks the machine to hand the leadership of etcd to another member. A failed handover only
    /// costs an election, so it does not stop the order.
    async fn forfeit_leadership(&self, leader: &Fence) -> Result<(), Answer> {
        self.check_may_send(leader)?;
        if let Err(error) = self.connection.etcd_forfeit_leadership().await {
            let error = error.describe(remote);
            tracing::warn!(error, "the leadership of etcd was not handed over");
        }
        Ok(())
    }

    /// Returns the connection for a call, if [`Self::check_may_send`] passes.
    fn into_connection(self, leader: &Fence) -> Result<Connection, Answer> {
        self.check_may_send(leader)?;
        Ok(self.connection)
    }

    /// Fails if a lease has expired or the reading is too old.
    fn check_may_send(&self, leader: &Fence) -> Result<(), Answer> {
        let mut fences = std::iter::once(leader).chain(&self.lock);
        if fences.any(|fence| fence.deadline().is_err()) {
            return Err(Answer::not_sent("the lease of this controller has expired"));
        }
        // An old reading is not safe to act on. Since then, the request may have been deleted, or
        // another member of etcd may have failed.
        if clock::monotonic().saturating_duration_since(self.read_at) > MAX_READING_AGE {
            return Err(Answer::NotCarriedOut {
                cause: NotCarriedOut::Outdated,
                why: "the API server was slow, so Ichor reads the machine again".to_owned(),
            });
        }
        Ok(())
    }
}

impl Machines {
    /// Sends an order, unless a lease has expired or the reading is too old. A member of etcd is
    /// removed only while the disruption `lock` is held.
    pub async fn send(&self, order: Recorded<Order<Fresh>>, lock: Option<&Fence>) -> Answer {
        if matches!(order.order(), Order::WipeEtcd(..)) {
            self.metrics.reset_sent();
        }
        let sent = Box::pin(self.call(order.into_order(), lock)).await;
        sent.unwrap_or_else(|not_sent| not_sent)
    }

    /// Makes the Talos call of an order. `Err` is the answer for an order that was not sent.
    async fn call(&self, order: Order<Fresh>, lock: Option<&Fence>) -> Result<Answer, Answer> {
        Ok(match order {
            Order::Power(fresh, request) => {
                if let Power::Reboot { forfeits: true, .. } = request {
                    fresh.forfeit_leadership(&self.leader).await?;
                }
                let connection = fresh.into_connection(&self.leader)?;
                tracing::info!(address = %connection.address(), ?request, "stopping the machine");
                match request {
                    Power::Reboot { cycle: true, .. } => {
                        answer(connection.power_cycle().await, "the reboot")
                    }
                    Power::Reboot { .. } => answer(connection.reboot().await, "the reboot"),
                    Power::Shutdown { force } => {
                        answer(connection.shutdown(force).await, "the shutdown")
                    }
                }
            }
            Order::Reset {
                fresh,
                graceful,
                forfeits,
                wiped,
            } => {
                if forfeits {
                    fresh.forfeit_leadership(&self.leader).await?;
                }
                let connection = fresh.into_connection(&self.leader)?;
                tracing::info!(address = %connection.address(), graceful, "sending the reset");
                self.metrics.reset_sent();
                let sent = connection.reset(ResetRequest { graceful }, &wiped);
                answer(sent.await, "the reset")
            }
            Order::Install {
                fresh,
                record,
                call,
            } => {
                let connection = fresh.into_connection(&self.leader)?;
                let image = &record.image;
                tracing::info!(address = %connection.address(), image, ?call, "installing an image");
                match call {
                    InstallCall::Upgrade { force, power_cycle } => {
                        let sent = connection.upgrade(image, force, power_cycle);
                        answer(sent.await, "the upgrade")
                    }
                    InstallCall::Lifecycle => install(&connection, image).await,
                }
            }
            Order::Configure(fresh, configuration) => {
                let connection = fresh.into_connection(&self.leader)?;
                tracing::info!(address = %connection.address(), "changing a part of the configuration");
                let sent = connection
                    .apply_configuration(configuration.text().as_bytes(), ApplyMode::NoReboot);
                Applied::new(sent.await, &configuration, "the changed configuration").answer
            }
            order @ (Order::WipeEtcd(..) | Order::RecoverEtcd(_)) => {
                call_for_restore(order, &self.leader).await?
            }
            Order::Defragment { fresh, forfeits } => {
                if forfeits {
                    fresh.forfeit_leadership(&self.leader).await?;
                }
                let connection = fresh.into_connection(&self.leader)?;
                tracing::info!(address = %connection.address(), "defragmenting etcd");
                answer(connection.etcd_defragment().await, "the defragmentation")
            }
            Order::DisarmAlarms(fresh) => {
                let connection = fresh.into_connection(&self.leader)?;
                let sent = connection.etcd_disarm_alarms().await;
                answer(sent, "the disarming of the alarms")
            }
            Order::RemoveMember(machine, member) => {
                let cluster = machine
                    .spec
                    .cluster_ref
                    .as_ref()
                    .map_or("", |reference| &reference.name);
                let managed = self
                    .managed(cluster)
                    .await
                    .map_err(|error| Answer::not_sent(error.message()))?;
                let without = self.own_address(cluster, &machine);
                self.remove_member(&managed, &member, without, lock).await
            }
        })
    }
}

/// Sends an order of a restore while the `lease` is held.
pub async fn send_restore_order(order: Recorded<Order<Fresh>>, lease: &Fence) -> Answer {
    call_for_restore(order.into_order(), lease)
        .await
        .unwrap_or_else(|not_sent| not_sent)
}

/// Makes the Talos call of a restore's order. `Err` is the answer if the lease or the reading has
/// expired.
async fn call_for_restore(order: Order<Fresh>, lease: &Fence) -> Result<Answer, Answer> {
    Ok(match order {
        Order::WipeEtcd(fresh, is_separate) => {
            let connection = fresh.into_connection(lease)?;
            let wiped = if is_separate {
                connection.wipe_etcd_partition().await
            } else {
                connection.wipe_etcd(false).await
            };
            answer(wiped, "the wipe of etcd")
        }
        Order::RecoverEtcd(fresh) => answer(
            fresh.into_connection(lease)?.recover_etcd().await,
            "the Bootstrap from the snapshot",
        ),
        Order::Power(..)
        | Order::Reset { .. }
        | Order::Install { .. }
        | Order::Configure(..)
        | Order::RemoveMember(..)
        | Order::Defragment { .. }
        | Order::DisarmAlarms(_) => Answer::not_sent("the request is not part of a restore"),
    })
}

/// Runs the installer of an image through Talos's lifecycle API.
///
/// The API needs the image's digest, which only a pull returns. So the image is pulled again, which
/// is quick because its layers are already on the machine.
async fn install(connection: &Connection, image: &str) -> Answer {
    let failed = |cause, why| Answer::NotCarriedOut { cause, why };
    let pulled = match connection.pull_image(UpgradeApi::Lifecycle, image).await {
        Ok(pulled) => pulled,
        Err(error) => return failed(NotCarriedOut::Refused, error.describe(remote)),
    };
    match connection.install(&pulled).await {
        Ok(ended) if ended.exit_code != 0 => {
            let code = ended.exit_code;
            tracing::warn!(output = remote(&ended.output), "the installer has failed");
            // The installer prints its error last.
            let error = remote(ended.output.lines().next_back().unwrap_or_default());
            let (cause, remedy) = if EXIT_CODES_BEFORE_WRITING.contains(&code) {
                (
                    NotCarriedOut::Refused,
                    "It has written nothing. Fix the cause",
                )
            } else {
                (
                    NotCarriedOut::Failed,
                    "It may have written a part of the image. Fix the cause, reboot the machine with ichor machine reboot",
                )
            };
            let why = format!(
                "the installer failed: {error} (exit code {code}). {remedy}, and then resume the operation"
            );
            failed(cause, why)
        }
        // Another installer is running. Report an unknown result instead of a refusal, so that no
        // second installation is started during this boot.
        Err(error) if error.class() == Class::Busy => Answer::Unknown,
        ended => answer(ended, "the installation"),
    }
}
