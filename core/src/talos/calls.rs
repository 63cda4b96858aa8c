//! What a machine reports, and its answers to requests.

use ichor_crds::{InstallationRecord, TalosMachine};

/// The hint for a user whose talosconfig has a `proxy-url`.
pub const PROXY_NOT_USED: &str =
    "the proxy-url of the talosconfig is not used: Ichor connects to the machine directly";

/// Stage of a machine, reduced to the values that matter for decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// Starting.
    Booting,
    /// Running.
    Running,
    /// Rebooting.
    Rebooting,
    /// Shutting down.
    ShuttingDown,
    /// Resetting.
    Resetting,
    /// Any other stage.
    #[default]
    Other,
}

/// A network link that does not identify a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherLink {
    /// Name, such as `eth0`.
    pub name: String,
    /// Why its address does not identify the machine.
    pub why: LinkDefect,
}

/// Why the address of a link does not identify a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkDefect {
    /// It is not an Ethernet link.
    NotEthernet,
    /// It is a virtual link of this kind, such as `veth` or `bond`.
    Virtual(String),
    /// It has no MAC address.
    NoAddress,
}

/// Whether etcd answers on a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EtcdAnswer {
    /// The machine is a worker.
    #[default]
    NoControlPlane,
    /// etcd lists its members.
    Answers,
    /// The machine is a control plane, but its etcd does not answer, so it cannot leave etcd by itself.
    Silent,
    /// The machine is a control plane, but the others do not list it as a member, so it has nothing to leave.
    NoMember,
}

/// Why a machine could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadFailure {
    /// The cause, which decides what the caller does [decide-by-error-class].
    pub cause: Cause,
    /// What happened, in Ichor's own words. The text may appear in a status.
    pub message: String,
}

impl ReadFailure {
    /// Creates a failure.
    pub fn new(cause: Cause, message: impl Into<String>) -> Self {
        Self {
            cause,
            message: message.into(),
        }
    }
}

/// Returns the installation on this boot of a machine, unless it has failed. The next boot starts its image.
pub(crate) fn installation_on<'a>(
    machine: &'a TalosMachine,
    boot: Option<&String>,
) -> Option<&'a InstallationRecord> {
    let record = machine.status.as_ref()?.installation.as_deref()?;
    (record.boot_id.as_ref() == boot && record.failed.is_none()).then_some(record)
}

/// Whether the installer may still be running on this boot.
pub(crate) fn is_installing(machine: &TalosMachine, boot: Option<&String>) -> bool {
    installation_on(machine, boot).is_some_and(|record| record.completed_at.is_none())
}

/// The cause of a [`ReadFailure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The text is not the address of a machine.
    InvalidAddress,
    /// A loopback or link-local address, which is not dialled.
    LocalAddress,
    /// The TalosCluster whose credentials are needed does not exist.
    ClusterNotFound,
    /// The machine's cluster is being shut down.
    ClusterShuttingDown,
    /// Another control plane is leaving the cluster.
    ClusterTransitioning,
    /// Another request holds the disruption lock of the cluster.
    ClusterLocked,
    /// The secrets bundle of a cluster cannot be used.
    BundleUnavailable,
    /// The talosconfig in a Secret cannot be used.
    CredentialUnavailable,
    /// Nothing answers at the address.
    Unreachable,
    /// Another CA issued the machine's certificate.
    WrongCa,
    /// The machine is in maintenance mode.
    Maintenance,
    /// The machine rejects the certificate or the role, or its own certificate is not valid.
    Rejected,
    /// The machine answers, but is not ready for the request.
    NotReady,
}

/// The answer to a call that changes a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Answer {
    /// Talos accepted it. This does not mean that it carries it out [verify-the-effect].
    Accepted,
    /// It was certainly not carried out [keep-uncertain-records].
    NotCarriedOut {
        /// The class of the reason.
        cause: NotCarriedOut,
        /// The reason, without secrets.
        why: String,
    },
    /// The answer was lost, so the machine may carry it out.
    #[default]
    Unknown,
}

impl Answer {
    /// Creates the answer for a call that was not sent, for this reason.
    pub fn not_sent(why: impl Into<String>) -> Self {
        Self::NotCarriedOut {
            cause: NotCarriedOut::NotWritten,
            why: why.into(),
        }
    }
}

/// Why a call was certainly not carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotCarriedOut {
    /// The request was not sent to the machine. This does not count as a try.
    NotWritten,
    /// It was not sent, because the last reading of the machine was too old. That needs only another reading.
    Outdated,
    /// The machine rejected it, but may accept it later.
    Refused,
    /// The machine does not allow it with these credentials, so another try does not help.
    NotAllowed,
    /// The machine does not support such a request, so another try does not help.
    Unsupported,
    /// The machine began, and failed. It may have changed something.
    Failed,
}

/// A call that stops or upgrades a machine, or removes it from etcd. `F` is the proof that the machine was just read: the connection on which it was read
/// [same-connection].
#[derive(Debug)]
pub enum Order<F> {
    /// Stop the machine.
    Power(F, Power),
    /// Wipe the machine.
    Reset {
        /// The proof.
        fresh: F,
        /// Whether the machine drains itself and leaves etcd first.
        graceful: bool,
        /// Whether it must first give up the leadership of etcd, if it has it [talos-etcd].
        forfeits: bool,
        /// A list that has the labels of its separate partitions [name-what-is-wiped].
        wiped: Vec<String>,
    },
    /// Wipe the data of etcd, and keep the configuration. The flag says whether that data has its own partition.
    WipeEtcd(F, bool),
    /// Start etcd from the uploaded snapshot.
    RecoverEtcd(F),
    /// Install an image beside the running version.
    Install {
        /// The proof.
        fresh: F,
        /// The record for the status of the machine, with the image.
        record: Box<InstallationRecord>,
        /// The call.
        call: InstallCall,
    },
    /// Replace the configuration that was just read with one that has another image of Kubernetes.
    Configure(F, Box<crate::config::configuration::Rendered>),
    /// Remove the member of this machine, with this ID as lower-case hex, from etcd through another member.
    RemoveMember(Box<ichor_crds::TalosMachine>, String),
    /// Defragment the machine's member of etcd.
    Defragment {
        /// The proof.
        fresh: F,
        /// Whether it must first give up the leadership of etcd [talos-etcd].
        forfeits: bool,
    },
    /// Disarm all alarms of etcd.
    DisarmAlarms(F),
}

impl<F> Order<F> {
    /// Returns the method that it calls.
    pub fn method(&self) -> Method {
        match self {
            Self::Power(_, Power::Reboot { .. }) => Method::Reboot,
            Self::Power(_, Power::Shutdown { .. }) => Method::Shutdown,
            Self::Reset { .. } | Self::WipeEtcd(..) => Method::Reset,
            Self::RecoverEtcd(_) => Method::Bootstrap,
            Self::Install {
                call: InstallCall::Lifecycle,
                ..
            } => Method::Install,
            Self::Install {
                call: InstallCall::Upgrade { .. },
                ..
            } => Method::Upgrade,
            Self::Configure(..) => Method::ApplyConfiguration,
            Self::RemoveMember(..) => Method::EtcdRemoveMember,
            Self::Defragment { .. } => Method::EtcdDefragment,
            Self::DisarmAlarms(_) => Method::EtcdAlarmDisarm,
        }
    }
}

/// A method of the Talos API that an [`Order`] calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each order describes its call")]
pub enum Method {
    Reboot,
    Shutdown,
    Reset,
    Bootstrap,
    Install,
    Upgrade,
    ApplyConfiguration,
    EtcdRemoveMember,
    EtcdDefragment,
    EtcdAlarmDisarm,
}

impl Method {
    /// Returns the text in `status.machines[].recordedRequest`. Releases have stored it, so it can never change.
    pub fn name(self) -> &'static str {
        match self {
            Self::Reboot => "Reboot",
            Self::Shutdown => "Shutdown",
            Self::Reset => "Reset",
            Self::Bootstrap => "Bootstrap",
            Self::Install => "LifecycleService.Upgrade",
            Self::Upgrade => "Upgrade",
            Self::ApplyConfiguration => "ApplyConfiguration",
            Self::EtcdRemoveMember => "EtcdRemoveMemberByID",
            Self::EtcdDefragment => "EtcdDefragment",
            Self::EtcdAlarmDisarm => "EtcdAlarmDisarm",
        }
    }
}

/// The call with which a machine installs an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InstallCall {
    /// From v1.13 on: it answers when the image is installed, and does not reboot.
    Lifecycle,
    /// Before: it answers first, then installs and reboots.
    Upgrade {
        /// Whether Talos skips its check of etcd, which refuses every cluster with two members.
        force: bool,
        /// Whether it reboots through the firmware.
        power_cycle: bool,
    },
}

/// A request that stops a machine. Pods are evicted before it, by Ichor or by Talos.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    /// Reboot it.
    Reboot {
        /// Whether it goes through its firmware, without kexec.
        cycle: bool,
        /// Whether it must first give up the leadership of etcd, if it has it [talos-etcd].
        forfeits: bool,
    },
    /// Switch it off.
    Shutdown {
        /// Whether Talos does not cordon and drain it first.
        force: bool,
    },
}
