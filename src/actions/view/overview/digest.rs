//! Prepares objects for the overview that `ichor status` and the web UI show. These functions are
//! pure.
//!
//! An assessment says how healthy an object is, and why. A digest is the small part of an object
//! that the overview keeps in memory. The agenda lists upcoming work.

use crate::actions::api::conditions::{find, if_true};
use crate::actions::machine::reclaim;
use crate::actions::operation;
use ichor_core::overview::operation::{assess_operation, impasse};
use ichor_core::overview::{
    Activities, Agenda, Assessment, ClusterDigest, Digest, Item, Level, MachineDigest, SCHEDULED,
    operation_steps, revert,
};
use ichor_core::{InPart, cluster::access};
use ichor_crds::conditions::backup::AWAITING_ETCD;
use ichor_crds::conditions::storage::SIZE_DIFFERS;
use ichor_crds::conditions::{CHANGE_FAILED, MACHINE_OFF, OVERDUE, reclaim as cause};
use ichor_crds::conditions::{READY, STALE, WAITING, machine as reason};
use ichor_crds::{
    MachineReclaim, ReclaimPhase, TalosAccessRequest, TalosCluster, TalosConfigPatch,
    TalosEtcdBackup, TalosMachine, TalosOperation, TalosStorage,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// A kind whose objects are a part of the overview.
pub trait Assessed: InPart {
    /// The name of the kind.
    const KIND: &'static str;

    /// Returns the part of the object that the overview keeps.
    fn digest(&self, now: Timestamp) -> Digest;

    /// Adds the object's upcoming work to the agenda. Most kinds have none.
    fn add_work(&self, _: &mut Agenda) {}
}

impl Assessed for TalosCluster {
    const KIND: &'static str = "TalosCluster";

    fn digest(&self, _: Timestamp) -> Digest {
        Digest::Cluster(ClusterDigest::of(self))
    }

    fn add_work(&self, agenda: &mut Agenda) {
        let upcoming = self.status.iter().flat_map(|status| &status.upcoming);
        let subjects = upcoming.map(|work| match &work.version {
            Some(version) => format!("{} {version}", operation::kind_title(work.kind)),
            None => operation::kind_title(work.kind),
        });
        agenda.add_cluster(self, subjects);
    }
}

impl Assessed for TalosMachine {
    const KIND: &'static str = "TalosMachine";

    fn digest(&self, _: Timestamp) -> Digest {
        Digest::Machine(MachineDigest::of(self))
    }
}

impl Assessed for TalosOperation {
    const KIND: &'static str = "TalosOperation";

    fn digest(&self, now: Timestamp) -> Digest {
        let mut assessment = assess_operation(self);
        let state = operation::State::of(self);
        if state == operation::State::Working && impasse(self).is_none() {
            let parts = [
                assessment.message.trim_end_matches('.'),
                &operation::progress(self),
            ];
            let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
            assessment.message = parts.join(". ");
        }
        let item = overview_item(
            self,
            &self.spec.cluster_ref.name,
            operation::title(self),
            assessment,
        );
        Digest::Operation(
            item,
            Activities::of(self, now),
            operation_steps(state, self),
        )
    }

    fn add_work(&self, agenda: &mut Agenda) {
        agenda.add_operation(self, operation::title(self), &assess_operation(self));
    }
}

impl Assessed for TalosEtcdBackup {
    const KIND: &'static str = "TalosEtcdBackup";

    fn digest(&self, _: Timestamp) -> Digest {
        let subject = format!("Backup {}", self.name_any());
        Digest::Other(overview_item(
            self,
            &self.spec.cluster_ref.name,
            subject,
            assess_backup(self),
        ))
    }

    fn add_work(&self, agenda: &mut Agenda) {
        agenda.add_backup(self);
    }
}

impl Assessed for MachineReclaim {
    const KIND: &'static str = "MachineReclaim";

    fn digest(&self, _: Timestamp) -> Digest {
        let cluster = self
            .spec
            .cluster_ref
            .as_ref()
            .map_or("", |cluster| &cluster.name);
        let subject = format!("Reclaim of {}", self.spec.address);
        let mut item = overview_item(self, cluster, subject, assess_reclaim(self));
        match reclaim::next(self) {
            reclaim::Next::Wait | reclaim::Next::Ask => {
                Digest::Reclaim(item, self.spec.address.clone())
            }
            // An ended request cannot be continued, so it needs no attention even if it has failed.
            reclaim::Next::End(_) => {
                item.assessment.level = Level::Inactive;
                Digest::Other(item)
            }
        }
    }
}

impl Assessed for TalosConfigPatch {
    const KIND: &'static str = "TalosConfigPatch";

    fn digest(&self, _: Timestamp) -> Digest {
        let subject = format!("Patch {}", self.name_any());
        let item = overview_item(
            self,
            &self.spec.cluster_ref.name,
            subject,
            assess_patch(self),
        );
        Digest::Patch(item, revert(self), creation_time(self))
    }
}

impl Assessed for TalosStorage {
    const KIND: &'static str = "TalosStorage";

    fn digest(&self, _: Timestamp) -> Digest {
        let subject = format!("Storage {}", self.name_any());
        let item = overview_item(
            self,
            &self.spec.cluster_ref.name,
            subject,
            assess_storage(self),
        );
        Digest::Storage(item, creation_time(self))
    }
}

impl Assessed for TalosAccessRequest {
    const KIND: &'static str = "TalosAccessRequest";

    fn digest(&self, now: Timestamp) -> Digest {
        let mut assessment = assess_access(self, now);
        if assessment.message.is_empty() {
            self.spec.reason.trim().clone_into(&mut assessment.message);
        }
        let user = access::requester(self);
        let role = self.spec.role.as_str();
        let subject = format!("Request of {user} for {role}");
        Digest::Other(overview_item(
            self,
            &self.spec.cluster_ref.name,
            subject,
            assessment,
        ))
    }
}

/// Returns the item of the overview for one object.
fn overview_item<K: Assessed>(
    object: &K,
    cluster: &str,
    subject: String,
    assessment: Assessment,
) -> Item {
    Item {
        kind: K::KIND,
        names: vec![object.name_any()],
        cluster: cluster.to_owned(),
        subject,
        assessment,
    }
}

fn creation_time<K: Assessed>(object: &K) -> Option<Timestamp> {
    object.creation_timestamp().map(|time| time.0)
}

/// Returns an inventory that has only this machine.
#[cfg(test)]
pub fn inventory_with_only(machine: &TalosMachine) -> ichor_core::overview::Inventory {
    let mut inventory =
        ichor_core::overview::Inventory::new(Assessment::new(Level::Working, "Running", ""));
    inventory.insert(
        &machine.name_any(),
        Digest::Machine(MachineDigest::of(machine)),
    );
    inventory
}

/// Assesses the state of a backup from its spec and status.
pub fn assess_backup(backup: &TalosEtcdBackup) -> Assessment {
    let conditions = backup
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.conditions);
    let Some(ready) = find(conditions, READY) else {
        return Assessment::unreported();
    };
    if ready.status != "True" {
        let is_waiting = [reason::OPERATION_IN_PROGRESS, AWAITING_ETCD].contains(&&*ready.reason);
        let level = if is_waiting {
            Level::InProgress
        } else {
            Level::Broken
        };
        return Assessment::new(level, &ready.reason, &ready.message);
    }
    if let Some(stale) = if_true(conditions, STALE) {
        return Assessment::new(Level::Broken, STALE, &stale.message);
    }
    if let Some(missing) = if_true(conditions, ichor_crds::conditions::SNAPSHOT_MISSING) {
        return Assessment::new(Level::Waiting, &missing.reason, &missing.message);
    }
    if backup.spec.suspend == Some(true) {
        return Assessment::new(Level::Inactive, &ready.reason, "");
    }
    Assessment::new(Level::Working, READY, "")
}

/// Assesses the state of a reclaim.
pub fn assess_reclaim(request: &MachineReclaim) -> Assessment {
    let status = request.status.clone().unwrap_or_default();
    let level = match reclaim::next(request) {
        reclaim::Next::Wait => Level::InProgress,
        reclaim::Next::Ask => Level::Waiting,
        reclaim::Next::End(ReclaimPhase::Done) => Level::Working,
        reclaim::Next::End(_) => Level::Broken,
    };
    let waiting = if level == Level::InProgress {
        if_true(&status.conditions, WAITING)
    } else {
        None
    };
    // Before the inspection, these waits have no time limit, so they need the user
    // [waits-ask-for-help]. The message of the condition says what to do.
    let reasons_without_time_limit = [
        cause::CLUSTER_NOT_FOUND,
        cause::COPIED,
        cause::CREDENTIAL_UNAVAILABLE,
        cause::SECRETS_BUNDLE_UNAVAILABLE,
        cause::UNREACHABLE,
    ];
    let endless_wait = waiting.filter(|wait| {
        status.inspection.is_none() && reasons_without_time_limit.contains(&wait.reason.as_str())
    });
    if level == Level::InProgress
        && let Some(wait) = endless_wait.or(if_true(&status.conditions, OVERDUE))
    {
        return Assessment::new(Level::Waiting, &wait.reason, &wait.message);
    }
    let message = status
        .result
        .as_deref()
        .or(reclaim::objection(request))
        .or(waiting.map(|wait| wait.message.as_str()));
    let message = match message {
        None if level == Level::Waiting => {
            "the machine is inspected, and nothing is wiped until somebody confirms the reclaim with its UUID"
        }
        stored => stored.unwrap_or_default(),
    };
    let phase = format!("{:?}", status.phase);
    let assessment = Assessment::new(level, &phase, message);
    if level == Level::Working {
        return assessment.called("Done");
    }
    assessment
}

/// Assesses the state of a patch.
pub fn assess_patch(patch: &TalosConfigPatch) -> Assessment {
    let conditions = patch
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.conditions);
    let Some(ready) = find(conditions, READY) else {
        return Assessment::unreported();
    };
    let is_applied = patch.status.as_ref().is_some_and(|status| {
        status.machines.is_some() && status.configured_machines == status.machines
    });
    let level = match ready.reason.as_str() {
        reason::RENDER_FAILED | reason::CLUSTER_NOT_FOUND => Level::Broken,
        CHANGE_FAILED => {
            return Assessment::new(Level::Broken, CHANGE_FAILED, &ready.message).called("Failed");
        }
        reason::EXISTING_CLUSTER => Level::Waiting,
        _ if ready.status == "True" || is_applied => {
            return Assessment::new(Level::Working, READY, "").called("Applied");
        }
        _ if let Some(off) =
            if_true(conditions, WAITING).filter(|waiting| waiting.reason == MACHINE_OFF) =>
        {
            return Assessment::new(Level::Working, MACHINE_OFF, &off.message).called("Applied");
        }
        _ if if_true(conditions, WAITING).is_some() => {
            return Assessment::new(Level::InProgress, &ready.reason, &ready.message)
                .called(SCHEDULED);
        }
        _ => Level::InProgress,
    };
    Assessment::new(level, &ready.reason, &ready.message)
}

/// Assesses the state of a storage. It is `Inactive` if its spec has no effect, which no machine
/// would show.
fn assess_storage(storage: &TalosStorage) -> Assessment {
    let status = storage.status.as_ref();
    let Some(ready) = status.and_then(|status| find(&status.conditions, READY)) else {
        return Assessment::unreported();
    };
    let level = match ready.reason.as_str() {
        reason::NOT_RUNNING | reason::CLUSTER_NOT_FOUND | SIZE_DIFFERS => Level::Inactive,
        READY | MACHINE_OFF => Level::Working,
        WAITING => Level::InProgress,
        _ => Level::Broken,
    };
    Assessment::new(level, &ready.reason, &ready.message)
}

/// Assesses the state of an access request.
pub fn assess_access(request: &TalosAccessRequest, now: Timestamp) -> Assessment {
    match access::state(request, now) {
        access::State::Pending(_) => Assessment::new(Level::Waiting, "Pending", ""),
        access::State::Approved(_) => Assessment::new(Level::InProgress, "Approved", ""),
        access::State::Blocked(reason, why) => Assessment::new(Level::Broken, reason, why),
        access::State::Issued(end) => {
            Assessment::new(Level::Working, "Issued", format!("valid until {end}")).called("Issued")
        }
        access::State::Ended(reason, why) => Assessment::new(Level::Inactive, reason, why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_reclaim_that_waits_without_a_limit_needs_a_person() {
        for (kind, reason, want) in [
            (WAITING, cause::UNREACHABLE, Level::Waiting),
            (WAITING, cause::CREDENTIAL_UNAVAILABLE, Level::Waiting),
            (WAITING, cause::COPIED, Level::Waiting),
            (OVERDUE, cause::OVERDUE, Level::Waiting),
            (WAITING, cause::NOT_READY, Level::InProgress),
        ] {
            let condition = json!({"type": kind, "status": "True", "reason": reason, "message": "", "lastTransitionTime": "2026-12-01T00:00:00Z"});
            let request = json!({
                "metadata": {"name": "x"}, "spec": {"address": "10.5.0.7"},
                "status": {"phase": ReclaimPhase::default(), "conditions": [condition]},
            });
            let request = serde_json::from_value(request).expect("a reclaim");
            assert_eq!(assess_reclaim(&request).level, want, "{reason}");
        }
    }
}
