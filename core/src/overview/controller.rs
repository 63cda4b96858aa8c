//! Determines from the leader's Lease whether the controller runs, and whether the API server
//! reaches the webhook.
//!
//! The statuses cannot show this. They have no heartbeat, so that an idle cluster causes no writes.

use super::{Assessment, Level, minute};
use crate::cluster::lease::version_of;
use crate::cluster::webhook_check::Outage;
use crate::common::time::elapsed;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Name of the Lease of the leader.
pub const LEADER_LEASE: &str = "ichor-controller";

/// The reason of a controller whose Lease is missing, or has expired.
const NOT_RUNNING: &str = "NotRunning";
/// The reason of a webhook that the API server cannot reach.
const WEBHOOK_UNREACHABLE: &str = "WebhookUnreachable";

/// The reason of a controller that waits for newer CRDs.
const STATUS_REFUSED: &str = "StatusRefused";

/// Time in which a new leader writes the migrated status of each cluster.
const MIGRATION_PERIOD: Duration = Duration::from_secs(20);
/// Time that another replica or a new Pod gets to take an expired Lease.
const TAKEOVER_PERIOD: Duration = Duration::from_secs(45);
/// Time that the controller may need to return after a restart of the only control plane.
/// Kubernetes delays the restart of a failed Pod by up to five minutes.
const RETURN_PERIOD: Duration = Duration::from_mins(10);

/// The state of Ichor's own controller and webhook.
#[derive(Clone, Debug)]
pub struct Installation {
    /// Whether the controller runs.
    pub controller: Assessment,
    /// Present while a running controller reports that the API server cannot reach the webhook.
    pub webhook_outage: Option<Assessment>,
    /// Whether the leader must have written each status in the current format by now [strict-statuses].
    pub is_migration_due: bool,
}

impl Installation {
    /// Assesses Ichor by the Lease of its leader. `now` should be the time of the API server,
    /// because the clock of a laptop may be wrong.
    pub fn of(lease: Option<&Lease>, namespace: &str, now: Timestamp) -> Self {
        let controller = controller(lease, namespace, now);
        let outage = if controller.level == Level::Working {
            lease.and_then(Outage::of)
        } else {
            None
        };
        Self {
            is_migration_due: controller.level == Level::Working
                && lease.is_some_and(|lease| is_migration_due(lease, now)),
            controller,
            webhook_outage: outage.as_ref().map(webhook_outage),
        }
    }

    /// Assesses an installation whose Lease cannot be read.
    pub fn not_known(why: &str) -> Self {
        Self {
            controller: controller_not_known(why),
            webhook_outage: None,
            is_migration_due: false,
        }
    }
}

/// Whether the leader has led for a while, and is known to write the same format as this program.
fn is_migration_due(lease: &Lease, now: Timestamp) -> bool {
    let acquired = lease
        .spec
        .as_ref()
        .and_then(|spec| spec.acquire_time.as_ref());
    version_of(lease) == Some(env!("CARGO_PKG_VERSION"))
        && acquired.is_some_and(|acquired| elapsed(acquired.0, now) >= MIGRATION_PERIOD)
}

/// Assesses a controller that runs, but has not written a migrated status.
pub(super) fn status_refused(namespace: &str) -> Assessment {
    let text = format!(
        "Ichor's controller cannot store statuses, and has stopped all work. Apply the CRDs of Ichor {}. \
         To see the cause: kubectl get events -n {namespace} --field-selector reason={STATUS_REFUSED}",
        env!("CARGO_PKG_VERSION")
    );
    Assessment::new(Level::Broken, STATUS_REFUSED, text)
}

fn webhook_outage(outage: &Outage) -> Assessment {
    let text = format!(
        "The API server has been unable to reach Ichor's webhook since {} ({}). Nobody can create or edit Ichor's objects, \
         and no automatic upgrade or reboot starts. Only the shutdown for a power cut starts without the webhook. \
         To find the cause, see docs/guides/troubleshooting.md#failed-calling-webhook",
        minute(outage.since),
        outage.cause
    );
    Assessment::new(Level::Broken, WEBHOOK_UNREACHABLE, text)
}

/// Assesses the controller by its Lease.
pub(super) fn controller(lease: Option<&Lease>, namespace: &str, now: Timestamp) -> Assessment {
    let spec = lease.and_then(|lease| lease.spec.as_ref());
    let hint = format!("To see why: kubectl get pods -n {namespace}");
    let Some(renewed) = spec.and_then(|spec| spec.renew_time.as_ref()) else {
        let text = format!("Ichor's controller has not run in namespace {namespace}. {hint}");
        return Assessment::new(Level::Broken, NOT_RUNNING, text);
    };
    let seconds = spec.and_then(|spec| spec.lease_duration_seconds);
    let lease_duration = Duration::from_secs(seconds.unwrap_or_default().unsigned_abs().into());
    if elapsed(renewed.0, now) < lease_duration + TAKEOVER_PERIOD {
        return Assessment {
            is_recent: elapsed(renewed.0, now) >= lease_duration,
            ..Assessment::new(Level::Working, "Running", "")
        };
    }
    let text = format!(
        "Ichor's controller has not run since {}; this state is old. {hint}",
        minute(renewed.0)
    );
    Assessment {
        is_recent: elapsed(renewed.0, now) < RETURN_PERIOD,
        ..Assessment::new(Level::Broken, NOT_RUNNING, text)
    }
}

/// Assesses a controller whose Lease cannot be read.
pub fn controller_not_known(why: &str) -> Assessment {
    let text = format!(
        "It is not known whether Ichor's controller runs, because Lease {LEADER_LEASE} cannot be read: {why}"
    );
    Assessment::new(Level::NotKnown, "NotKnown", text)
}
