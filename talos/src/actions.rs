//! Calls that change a node. None of them sends `node` or `nodes` metadata, so they always affect the machine on this
//! connection [same-connection]. This crate never repeats them.

use crate::class::APPLY;
use crate::connection::{Connection, Verified};
use crate::error::{Class, Kind, TalosError};
use crate::proto::machine::apply_configuration_request::Mode;
use crate::proto::machine::{self, reboot_request::Mode as RebootMode};
use ichor_crds::{SEPARATE_PARTITIONS, WIPED_PARTITIONS};
use std::time::Duration;

/// A healthy etcd changes its leader in much less than a second. Without quorum, the call hangs [talos-etcd].
const FORFEIT_TIMEOUT: Duration = Duration::from_secs(3);

/// Talos answers when etcd has rewritten its whole database.
const DEFRAGMENT_TIMEOUT: Duration = Duration::from_mins(5);

/// Maximum size of the answer to a configuration, in bytes. It quotes all changes, such as both versions of a patch of 512 KiB.
const REPORT_LIMIT: usize = 1536 << 10;
/// The same for a node in maintenance mode, which anybody can imitate.
const UNVERIFIED_REPORT_LIMIT: usize = 256 << 10;

/// A reset that wipes [`WIPED_PARTITIONS`] and then reboots. There are no other options, because a reset without labels
/// wipes the whole disk (record 0136) [name-what-is-wiped].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResetRequest {
    /// Whether the machine is drained and leaves etcd first.
    pub graceful: bool,
}

impl From<ResetRequest> for machine::ResetRequest {
    fn from(request: ResetRequest) -> Self {
        Self {
            graceful: request.graceful,
            reboot: true,
            system_partitions_to_wipe: WIPED_PARTITIONS.map(wipe).into(),
            // The wipe mode for named partitions. User disks are wiped only if they are listed, and the client has no field
            // for them.
            mode: machine::reset_request::WipeMode::All.into(),
        }
    }
}

pub(crate) fn wipe(label: &str) -> machine::ResetPartitionSpec {
    machine::ResetPartitionSpec {
        label: label.to_owned(),
        wipe: true,
    }
}

/// How to apply a configuration. `REBOOT` and `AUTO` are not available for configured machines: every reboot requires
/// the lock [reboot-under-lock]. `TRY` is [`Connection::try_configuration`]. Talos's answer does not show whether a setting
/// needs a boot [talos-changed-settings].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyMode {
    /// Only validate the configuration.
    DryRun,
    /// Apply it immediately. If a setting requires a reboot, Talos 1.13 and earlier refuse the configuration with
    /// [`Kind::RebootRequired`]. Talos 1.14 accepts it, and uses the setting only after the next boot.
    NoReboot,
    /// Apply it at the next boot. Until then, [`Connection::configuration`] does not return it.
    Staged,
    /// The first configuration of a machine in maintenance mode. If no disk has Talos, it is installed, and the machine
    /// reboots; with the documents of Talos 1.14, it reboots only if they name an installer image. Talos 1.12 and earlier
    /// accept no other mode in maintenance mode.
    First,
}

/// Talos's answer to a configuration. Its diff is not kept, because it contains secrets [never-show-secrets].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApplyReport {
    /// Warnings of Talos, unchanged. They may quote the configuration.
    pub warnings: Vec<String>,
    /// Whether Talos reboots the machine for this change, or would without [`ApplyMode::DryRun`]. Talos 1.14 never does,
    /// even if a setting requires a reboot.
    pub reboots: bool,
}

impl Connection {
    /// Wipes the machine on this connection. Returns the actor ID of the sequence. An answer means that Talos accepted
    /// the request, not that it is running [verify-the-effect].
    ///
    /// Those of the [`SEPARATE_PARTITIONS`] that are in `labels` are wiped too. Name only volumes that have a location: Talos
    /// 1.13 and earlier refuse the others.
    pub async fn reset(
        &self,
        request: ResetRequest,
        labels: &[String],
    ) -> Result<String, TalosError> {
        let mut machine = self.machine();
        let mut request = machine::ResetRequest::from(request);
        let separate = SEPARATE_PARTITIONS.into_iter();
        let separate = separate.filter(|label| labels.iter().any(|it| it == label));
        request.system_partitions_to_wipe.extend(separate.map(wipe));
        let answer = self
            .call("Reset", self.usual(), async {
                machine.reset(request).await
            })
            .await?;
        let message = self.message("Reset", answer.into_inner().messages)?;
        Ok(message.actor_id)
    }

    /// Reboots the machine on this connection, without a drain. Returns the actor ID of the sequence. An answer means that
    /// Talos accepted the request, not that it is running: only a new boot ID shows the reboot [verify-the-effect].
    pub async fn reboot(&self) -> Result<String, TalosError> {
        self.request_reboot(RebootMode::Default).await
    }

    /// As [`Self::reboot`], through the firmware instead of with kexec.
    pub async fn power_cycle(&self) -> Result<String, TalosError> {
        self.request_reboot(RebootMode::Powercycle).await
    }

    async fn request_reboot(&self, mode: RebootMode) -> Result<String, TalosError> {
        let request = machine::RebootRequest { mode: mode.into() };
        let mut machine = self.machine();
        let answer = self
            .call("Reboot", self.usual(), async {
                machine.reboot(request).await
            })
            .await?;
        let message = self.message("Reboot", answer.into_inner().messages)?;
        Ok(message.actor_id)
    }

    /// Shuts down the machine on this connection. Returns the actor ID of the sequence. An answer means that Talos accepted
    /// the request: only a machine that stays unreachable has stopped [verify-the-effect].
    ///
    /// Unless `force` is set, Talos first cordons the Node and evicts its pods. It respects budgets for five minutes, and
    /// then shuts down even if pods are left. A second request replaces the first one, so `force` also ends a drain. The
    /// machine remains a member of etcd.
    pub async fn shutdown(&self, force: bool) -> Result<String, TalosError> {
        let request = machine::ShutdownRequest { force };
        let mut machine = self.machine();
        let answer = self
            .call("Shutdown", self.usual(), async {
                machine.shutdown(request).await
            })
            .await?;
        let message = self.message("Shutdown", answer.into_inner().messages)?;
        Ok(message.actor_id)
    }

    /// Applies a configuration to the machine on this connection. An answer means that Talos accepted it. In maintenance
    /// mode, a machine that has accepted one refuses the next one as if the role did not allow it.
    pub async fn apply_configuration(
        &self,
        configuration: &[u8],
        mode: ApplyMode,
    ) -> Result<ApplyReport, TalosError> {
        self.may_configure(mode)?;
        let (mode, dry_run) = match mode {
            ApplyMode::DryRun => (Mode::Auto, true),
            ApplyMode::NoReboot => (Mode::NoReboot, false),
            ApplyMode::Staged => (Mode::Staged, false),
            ApplyMode::First => (Mode::Auto, false),
        };
        let request = machine::ApplyConfigurationRequest {
            data: configuration.to_vec(),
            mode: mode.into(),
            dry_run,
            try_mode_timeout: None,
        };
        self.apply(request).await
    }

    /// Applies a configuration without saving it. Talos reverts it after `timeout`, unless any other call of
    /// [`Self::apply_configuration`] arrives before, even a dry run. The same text with [`ApplyMode::NoReboot`] makes it
    /// permanent. A machine in maintenance mode would keep it or be stranded, so it is not sent to one.
    pub async fn try_configuration(
        &self,
        configuration: &[u8],
        timeout: Duration,
    ) -> Result<ApplyReport, TalosError> {
        if !matches!(self.verified(), Verified::Ca) {
            let address = self.address();
            let text =
                format!("no configuration was tried on {address}: it is in maintenance mode");
            let (class, kind) = (Class::Refused, Kind::Maintenance);
            return Err(TalosError::new(address, class, kind, text));
        }
        let request = machine::ApplyConfigurationRequest {
            data: configuration.to_vec(),
            mode: Mode::Try.into(),
            dry_run: false,
            try_mode_timeout: timeout.try_into().ok(),
        };
        self.apply(request).await
    }

    async fn apply(
        &self,
        request: machine::ApplyConfigurationRequest,
    ) -> Result<ApplyReport, TalosError> {
        let limit = if self.verified() == Verified::Ca {
            REPORT_LIMIT
        } else {
            UNVERIFIED_REPORT_LIMIT
        };
        let mut machine = self.machine().max_decoding_message_size(limit);
        let answer = self
            .call(APPLY, self.usual(), async {
                machine.apply_configuration(request).await
            })
            .await?;
        let message = self.message(APPLY, answer.into_inner().messages)?;
        Ok(ApplyReport {
            reboots: message.mode() == Mode::Reboot,
            warnings: message.warnings,
        })
    }

    /// A configuration contains keys, so the machine must have shown the right certificate
    /// [pin-maintenance-certificate].
    fn may_configure(&self, mode: ApplyMode) -> Result<(), TalosError> {
        let (kind, why) = match self.verified() {
            Verified::No => (
                Kind::PinMismatch,
                "its maintenance certificate is not approved",
            ),
            Verified::Ca if mode == ApplyMode::First => (Kind::AlreadyDone, "it already has one"),
            Verified::Ca | Verified::Pin => return Ok(()),
        };
        let address = self.address();
        let text = format!("no configuration was sent to {address}: {why}");
        Err(TalosError::new(address, Class::Refused, kind, text))
    }

    /// Starts the etcd of a new cluster on the control plane of this connection. Only one control plane of a cluster may
    /// get this call. An answer means that Talos accepted it: if the machine reboots before etcd runs, it is lost. The
    /// error is [`Kind::AlreadyDone`] if the machine has data of etcd.
    pub async fn bootstrap(&self) -> Result<(), TalosError> {
        let request = machine::BootstrapRequest::default();
        let mut machine = self.machine();
        self.call("Bootstrap", self.usual(), async {
            machine.bootstrap(request).await
        })
        .await
        .map(|_| ())
    }

    /// Removes an etcd member by ID, through another node. The machine of the member keeps its data, but its etcd never
    /// runs again [talos-removed-member]. The error is [`Class::Gone`] if there is no such member.
    pub async fn etcd_remove_member(&self, id: u64) -> Result<(), TalosError> {
        let request = machine::EtcdRemoveMemberByIdRequest { member_id: id };
        let mut machine = self.machine();
        self.call("EtcdRemoveMemberByID", self.usual(), async {
            machine.etcd_remove_member_by_id(request).await
        })
        .await
        .map(|_| ())
    }

    /// Makes another member the leader of etcd, if the node on this connection is the leader.
    pub async fn etcd_forfeit_leadership(&self) -> Result<(), TalosError> {
        let mut machine = self.machine();
        self.call("EtcdForfeitLeadership", FORFEIT_TIMEOUT, async {
            machine.etcd_forfeit_leadership(()).await
        })
        .await
        .map(|_| ())
    }

    /// Rewrites the database of the node's own member, which serves no requests meanwhile. Talos does not check the other members.
    pub async fn etcd_defragment(&self) -> Result<(), TalosError> {
        let mut machine = self.machine();
        self.call("EtcdDefragment", DEFRAGMENT_TIMEOUT, async {
            machine.etcd_defragment(()).await
        })
        .await
        .map(|_| ())
    }

    /// Disarms all alarms of all members, CORRUPT too.
    pub async fn etcd_disarm_alarms(&self) -> Result<(), TalosError> {
        let mut machine = self.machine();
        self.call("EtcdAlarmDisarm", self.usual(), async {
            machine.etcd_alarm_disarm(()).await
        })
        .await
        .map(|_| ())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// [name-what-is-wiped] (terraform-provider-talos#205): checks the exact request.
    #[test]
    fn a_reset_names_state_and_ephemeral_and_nothing_else() {
        for graceful in [true, false] {
            let request = machine::ResetRequest::from(ResetRequest { graceful });
            let wiped: Vec<(&str, bool)> = request
                .system_partitions_to_wipe
                .iter()
                .map(|partition| (partition.label.as_str(), partition.wipe))
                .collect();
            assert_eq!(wiped, [("STATE", true), ("EPHEMERAL", true)]);
            assert_eq!(request.graceful, graceful);
            assert!(request.reboot);
            assert_eq!(request.mode(), machine::reset_request::WipeMode::All);
        }
    }
}
