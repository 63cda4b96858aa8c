//! What a reading shows of the machine itself, and whether the machine's last change has arrived.

use crate::last_change::{LastChange, Unproven};
use crate::machines::facts::identity::is_same;
use crate::machines::facts::pod_network::awaits_pod_network;
use crate::machines::{Facts, Reading, power};

/// How a machine has responded to its latest reading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Contact<'a> {
    /// Ichor has not dialled the machine, because it is not approved or its cluster is unusable.
    NotRead,
    /// The machine does not respond, and Ichor has powered it off.
    PoweredOff,
    /// The machine does not respond, or another machine responds at its address
    /// [match-whole-identity].
    Silent,
    /// The machine is in maintenance mode, so it has no configuration.
    Wiped,
    /// The machine runs a configuration of its cluster.
    Responds(Response<'a>),
}

/// What a machine with a configuration has reported.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Response<'a> {
    pub(super) boot_id: Option<&'a str>,
    /// The boot and the version of the running configuration. A repair by hand changes the version,
    /// even if it restores the same text.
    pub(super) revision: Option<String>,
    /// Whether Talos has finished booting, and on a control plane, etcd and the API server run.
    pub(super) is_up: bool,
    /// Whether all health checks pass. A new cluster may still lack its pod network.
    pub(super) passes_checks: bool,
    /// Whether a controller of Talos or the name servers have failed since a change of Ichor.
    pub(super) has_defect: bool,
    /// Whether the check of the cluster's endpoint has failed on this machine.
    pub(super) lacks_endpoint: bool,
}

/// Whether a change has taken effect at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    /// The machine runs the change, or has run it.
    Arrived,
    /// The change waits for a boot, or its call was lost.
    Pending,
    /// The boot ID or the configuration was not read.
    Unknown,
}

impl<'a> Contact<'a> {
    pub(super) fn of(facts: &'a Facts) -> Self {
        match &facts.reading {
            Reading::Nothing => Self::NotRead,
            Reading::Maintenance(seen) if is_same(&facts.machine, &seen.identity) => Self::Wiped,
            Reading::Running(seen) if is_same(&facts.machine, &seen.identity) => {
                let boot_id = seen.boot_id.as_deref();
                Self::Responds(Response {
                    boot_id,
                    revision: boot_id
                        .zip(seen.configuration.as_ref())
                        .map(|(boot, configuration)| format!("{boot}/{}", configuration.version)),
                    is_up: seen.stage.as_deref() == Some("running")
                        && seen.health.outage().is_none(),
                    passes_checks: seen.health.is_good() || awaits_pod_network(facts),
                    has_defect: seen.health.defect.is_some(),
                    lacks_endpoint: seen.health.endpoint_problem().is_some(),
                })
            }
            Reading::Failed(_) | Reading::Maintenance(_) | Reading::Running(_) => {
                if power::is_off(facts) {
                    Self::PoweredOff
                } else {
                    Self::Silent
                }
            }
        }
    }

    pub(super) fn response(&self) -> Option<&Response<'a>> {
        match self {
            Self::Responds(response) => Some(response),
            Self::NotRead | Self::PoweredOff | Self::Silent | Self::Wiped => None,
        }
    }

    pub(super) fn boot_id(&self) -> Option<&str> {
        self.response()?.boot_id
    }

    pub(super) fn revision(&self) -> Option<&str> {
        self.response()?.revision.as_deref()
    }

    /// A staged change has arrived when the machine is on another boot. Any other change has
    /// arrived when Talos has responded to its call, or when the machine has another revision.
    pub(super) fn arrival(&self, change: Option<&Unproven>) -> Arrival {
        let compare = |recorded: &str, current: Option<&str>| match current {
            None => Arrival::Unknown,
            Some(current) if current == recorded => Arrival::Pending,
            Some(_) => Arrival::Arrived,
        };
        let Some(change) = change else {
            return Arrival::Arrived;
        };
        match (&change.staged_on, &change.replaces) {
            (Some(boot_id), _) => compare(boot_id, self.boot_id()),
            (None, Some(revision)) => compare(revision, self.revision()),
            (None, None) => Arrival::Arrived,
        }
    }
}

/// Returns whether the last change of the machine has arrived.
pub(crate) fn arrival(facts: &Facts) -> Arrival {
    Contact::of(facts).arrival(LastChange::of(&facts.machine).unproven())
}
