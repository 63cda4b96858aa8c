//! Findings about an address, and how often they are reported.

use std::net::IpAddr;
use std::time::Duration;

/// Time after which an Event is repeated while its cause lasts. Events expire after an hour.
pub const REPEAT: Duration = Duration::from_mins(30);

/// The reasons for machines that require a client certificate.
pub const CONFIGURED: [Reason; 2] = [Reason::AlreadyConfigured, Reason::Orphan];

/// An address, with the cluster whose discovery probes it.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    /// Name of the TalosCluster.
    pub cluster: &'a str,
    /// Its namespace.
    pub namespace: Option<&'a str>,
    /// The address.
    pub address: IpAddr,
    /// Whether it is the address of the cluster's endpoint, which may be a virtual one or that of a load balancer.
    pub is_endpoint: bool,
    /// Whether Ichor configures the machines of the cluster.
    pub is_managed: bool,
}

/// The reason for an Event about an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    /// A machine that is not a member of the cluster requires a client certificate.
    AlreadyConfigured,
    /// A node of the cluster has no TalosMachine (record 0136).
    Orphan,
    /// A machine in maintenance mode has the UUID of another one [same-uuid-is-conflict].
    Conflict,
    /// A machine in maintenance mode cannot be distinguished from others [distrust-shared-uuids].
    Unidentified,
    /// A machine in maintenance mode is not registered, because too many machines of the cluster wait for approval.
    TooManyPending,
}

impl Reason {
    /// All reasons.
    pub const ALL: [Self; 5] = [
        Self::AlreadyConfigured,
        Self::Orphan,
        Self::Conflict,
        Self::Unidentified,
        Self::TooManyPending,
    ];

    /// The reason in an Event.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::AlreadyConfigured => "AlreadyConfigured",
            Self::Orphan => "Orphan",
            Self::Conflict => "Conflict",
            Self::Unidentified => "Unidentified",
            Self::TooManyPending => "TooManyPending",
        }
    }
}

/// A finding to report to users about an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The reason.
    pub reason: Reason,
    /// A description of the finding, with a remedy.
    pub note: String,
}

/// Whether an Event with one of these reasons is due. `last` is the last Event about the address, and its age.
pub fn is_due(last: Option<(Reason, Duration)>, reasons: &[Reason]) -> bool {
    last.is_none_or(|(reason, age)| !reasons.contains(&reason) || age >= REPEAT)
}
