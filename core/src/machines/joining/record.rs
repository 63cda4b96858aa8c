//! The records of the first configuration and of the Bootstrap. Each is stored before the call is sent, and only the process that has stored it
//! may send the call [at-most-once].

use crate::Recorded;
use crate::common::time::truncate_to_seconds;
use crate::config::configuration::Rendered;
use crate::last_change::Record;
use crate::machines::conditions::derive_conditions;
use crate::machines::facts::Facts;
use crate::machines::hold::set_ready;
use crate::machines::joining::bootstrap::has_retry;
use crate::talos::calls::{Answer, NotCarriedOut};
use ichor_crds::conditions::{BOOTSTRAP_LOST, machine as reason};
use ichor_crds::{
    BootstrapRecord, TalosCluster, TalosClusterStatus, TalosMachine, TalosMachineStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

/// The first configuration of a machine, with `M` as the connection on which the machine was just read [same-connection]. It becomes the order
/// to send the configuration when its record is stored.
#[derive(Debug)]
pub struct ConfigurationPlan<M> {
    connection: M,
    configuration: Rendered,
    /// The machine for which this was decided.
    machine: TalosMachine,
    /// The boot of the machine, as in `status.bootID`.
    boot: String,
    now: Timestamp,
}

/// The order to send a machine its first configuration.
#[derive(Debug)]
pub struct ConfigurationOrder<M> {
    /// The connection on which the machine was read.
    pub connection: M,
    /// The configuration.
    pub configuration: Rendered,
}

impl<M> ConfigurationPlan<M> {
    /// Only a decision creates a plan.
    pub(crate) fn new(
        connection: M,
        configuration: Rendered,
        machine: TalosMachine,
        boot: String,
        now: Timestamp,
    ) -> Self {
        Self {
            connection,
            configuration,
            machine,
            boot,
            now: truncate_to_seconds(now),
        }
    }

    /// Returns the machine's status with the record added; `None` if the machine or its configuration has changed since the decision. `live` and the
    /// inputs of `rendered` come straight from the API server [read-live-before-acting]. Discovery may have updated the status in the meantime.
    pub fn status(&self, live: &TalosMachine, rendered: &Rendered) -> Option<TalosMachineStatus> {
        let decided = &self.machine;
        let is_unchanged = is_unchanged_since(live, decided)
            && record(live) == record(decided)
            && *rendered == self.configuration;
        if !is_unchanged {
            return None;
        }
        let mut status = live.status.clone().unwrap_or_default();
        let hash = self.configuration.hash();
        status.config_hash = Some(hash.to_owned());
        status.applied_hash = Some(hash.to_owned());
        status.applied_at = Some(Time(self.now));
        status.boot_id = Some(self.boot.clone());
        status.stage = Some("installing".to_owned());
        status.node_name = None;
        Record::default().store(&mut status);
        derive_conditions(&mut status, live, self.now);
        let text = "Ichor sends the configuration only once, and is waiting for the machine to leave maintenance mode";
        set_ready(&mut status, live, false, reason::INSTALLING, text, self.now);
        Some(status)
    }

    /// Returns the order to send the configuration if the machine, as stored by the API server, has the record.
    pub fn recorded(self, written: &TalosMachine) -> Option<Recorded<ConfigurationOrder<M>>> {
        let (hash, boot) = (self.configuration.hash(), self.boot.as_str());
        let is_recorded = record(written) == (Some(hash), Some(boot), Some(self.now));
        Recorded::if_stored(
            is_recorded,
            ConfigurationOrder {
                connection: self.connection,
                configuration: self.configuration,
            },
        )
    }
}

/// Whether the live machine is unchanged since the decision, apart from its status.
pub(crate) fn is_unchanged_since(live: &TalosMachine, decided: &TalosMachine) -> bool {
    live.metadata.uid == decided.metadata.uid
        && live.metadata.deletion_timestamp.is_none()
        && live.spec == decided.spec
}

/// Returns the hash, the boot and the time in the record of a machine. Another process may have made the same record later.
fn record(machine: &TalosMachine) -> (Option<&str>, Option<&str>, Option<Timestamp>) {
    let Some(status) = &machine.status else {
        return (None, None, None);
    };
    (
        status.applied_hash.as_deref(),
        status.boot_id.as_deref(),
        status.applied_at.as_ref().map(|at| at.0),
    )
}

/// Returns the status to write after sending a configuration. The record is removed only if the machine definitely did not accept it
/// [keep-uncertain-records]. `None` if nothing changes, or if `live` no longer has the record of `recorded`.
pub fn configured(
    live: &TalosMachine,
    recorded: &TalosMachine,
    before: Option<&TalosMachineStatus>,
    answer: &Answer,
    now: Timestamp,
) -> Option<TalosMachineStatus> {
    let Answer::NotCarriedOut { why, .. } = answer else {
        return None;
    };
    let is_same = live.metadata.uid == recorded.metadata.uid && record(live) == record(recorded);
    let mut status = live.status.clone().filter(|_| is_same)?;
    let before = before.cloned().unwrap_or_default();
    status.applied_hash = before.applied_hash;
    status.applied_at = before.applied_at;
    status.boot_id = before.boot_id;
    status.stage = before.stage;
    status.node_name = before.node_name;
    let text = format!("the machine did not accept the configuration: {why}");
    set_ready(&mut status, live, false, reason::APPLY_FAILED, &text, now);
    Some(status)
}

/// The Bootstrap of a cluster, with `C` as the connection on which its control plane was just read [same-connection].
#[derive(Debug)]
pub struct BootstrapPlan<C> {
    connection: C,
    /// The cluster for which this was decided.
    cluster: TalosCluster,
    /// The machine for which this was decided.
    machine: TalosMachine,
    record: BootstrapRecord,
}

impl<C> BootstrapPlan<C> {
    /// Only a decision creates a plan.
    pub(crate) fn new(connection: C, cluster: TalosCluster, facts: &Facts) -> Self {
        let record = BootstrapRecord {
            machine: facts.machine.name_any(),
            boot_id: facts.running().and_then(|seen| seen.boot_id.clone()),
            recorded_at: Some(Time(truncate_to_seconds(facts.now))),
            accepted_at: None,
            completed_at: None,
        };
        Self {
            connection,
            cluster,
            machine: facts.machine.clone(),
            record,
        }
    }

    /// Returns the name of the cluster.
    pub fn cluster(&self) -> String {
        self.cluster.name_any()
    }

    /// Whether the machine, as read from the API server, may still get the Bootstrap [read-live-before-acting]. A person may have paused or
    /// deleted it while the other control planes were being read.
    pub fn is_for(&self, live: &TalosMachine) -> bool {
        is_unchanged_since(live, &self.machine)
    }

    /// Whether a person has requested this Bootstrap. The request is removed before the record is written, so that it applies once.
    pub fn is_requested(&self) -> bool {
        has_retry(&self.cluster)
    }

    /// Returns the status of the cluster with the record; `None` if the cluster, as read from the API server, has changed since the decision.
    pub fn status(&self, live: &TalosCluster) -> Option<TalosClusterStatus> {
        let decided = &self.cluster;
        let is_unchanged = live.metadata.uid == decided.metadata.uid
            && live.metadata.deletion_timestamp.is_none()
            && has_retry(live) == has_retry(decided)
            && live.spec == decided.spec
            && bootstrap(live) == bootstrap(decided);
        let mut status = live.status.clone().unwrap_or_default();
        status.bootstrap = Some(self.record.clone());
        status.conditions.retain(|one| one.type_ != BOOTSTRAP_LOST);
        is_unchanged.then_some(status)
    }

    /// Returns the connection for the Bootstrap if the cluster, as stored by the API server, has the record.
    pub fn recorded(self, written: &TalosCluster) -> Option<Recorded<C>> {
        let is_recorded = bootstrap(written) == Some(&self.record);
        Recorded::if_stored(is_recorded, self.connection)
    }
}

fn bootstrap(cluster: &TalosCluster) -> Option<&BootstrapRecord> {
    cluster.status.as_ref()?.bootstrap.as_ref()
}

/// Returns the status to write after sending a Bootstrap. If the machine definitely did not carry it out, but might accept one later, the record in
/// `before` is restored: an earlier Bootstrap may have created etcd [keep-uncertain-records]. A machine with etcd data refuses permanently. `None` if
/// nothing changes, or if `live` no longer has the record of `recorded`.
pub fn bootstrapped(
    live: &TalosCluster,
    recorded: &TalosCluster,
    before: Option<&TalosClusterStatus>,
    answer: &Answer,
    now: Timestamp,
) -> Option<TalosClusterStatus> {
    let is_same =
        live.metadata.uid == recorded.metadata.uid && bootstrap(live) == bootstrap(recorded);
    let mut status = live.status.clone().filter(|_| is_same)?;
    match answer {
        Answer::Accepted => status.bootstrap.as_mut()?.accepted_at = Some(Time(now)),
        Answer::NotCarriedOut {
            cause: NotCarriedOut::NotWritten | NotCarriedOut::Outdated | NotCarriedOut::Refused,
            ..
        } => {
            let before = before.cloned().unwrap_or_default();
            let is_lost = |one: &Condition| one.type_ == BOOTSTRAP_LOST;
            status.bootstrap = before.bootstrap;
            status.conditions.retain(|one| !is_lost(one));
            let lost = before.conditions.into_iter().filter(is_lost);
            status.conditions.extend(lost);
        }
        Answer::NotCarriedOut { .. } | Answer::Unknown => return None,
    }
    Some(status)
}
