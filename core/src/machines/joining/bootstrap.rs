//! Decides when a control plane bootstraps etcd. A Bootstrap creates an etcd cluster without data, so each cluster gets only one, and none if it
//! already has etcd. Talos may accept a Bootstrap and lose it. Then a person decides whether Ichor sends another one.

use crate::MachineExt as _;
use crate::cluster::deleted_restore;
use crate::machines::Settings;
use crate::machines::facts::identity::is_same;
use crate::machines::facts::{Discovered, Evidence, Facts, Reading, Stored, Trace};
use crate::machines::hold::Hold;
use crate::machines::joining::order::{etcd_reason, is_joining, is_new, precedes};
use crate::machines::joining::rivals::named_node;
use crate::talos::address::addresses;
use crate::talos::health::Etcd;
use crate::talos::membership::{has_joined, is_running};
use ichor_crds::conditions::{BOOTSTRAP_LOST, cluster as cluster_reason, machine as reason};
use ichor_crds::text::quoted;
use ichor_crds::{
    AccessMode, BootstrapRecord, RETRY, TalosCluster, TalosClusterStatus, YES, condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt;

/// The state of a cluster's Bootstrap, as seen by a control plane without etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// It may be sent to a control plane.
    Due,
    /// It was recorded a short time ago.
    Recorded,
    /// It was recorded, but etcd did not start. A person must request another one.
    Lost,
    /// etcd has started.
    Done,
}

fn state(facts: &Facts, cluster: &TalosCluster, settings: &Settings) -> State {
    let Some(record) = record(cluster) else {
        return State::Due;
    };
    let (is_done, is_lost) = (
        record.completed_at.is_some(),
        is_lost(record, cluster, facts, settings),
    );
    match (is_done || is_lost, has_retry(cluster)) {
        (false, _) => State::Recorded,
        (true, true) => State::Due,
        (true, false) if is_done => State::Done,
        (true, false) => State::Lost,
    }
}

fn record(cluster: &TalosCluster) -> Option<&BootstrapRecord> {
    cluster.status.as_ref()?.bootstrap.as_ref()
}

/// Whether a recorded Bootstrap did not start etcd in time, or its machine rebooted before etcd started. The record may be older than this process.
fn is_lost(
    record: &BootstrapRecord,
    cluster: &TalosCluster,
    facts: &Facts,
    settings: &Settings,
) -> bool {
    // Another machine of the cluster may answer at the address.
    let answers = facts
        .identity()
        .is_some_and(|seen| is_same(&facts.machine, seen));
    let boot = facts.running().and_then(|seen| seen.boot_id.as_ref());
    let boots = record.boot_id.as_ref().zip(boot);
    let is_own = record.machine == facts.machine.name_any();
    // Only a new boot leads back to maintenance mode, where older versions of Talos report no boot ID.
    let is_new_boot = facts.waiting().is_some() || boots.is_some_and(|(then, now)| then != now);
    let has_rebooted = is_own && answers && is_new_boot;
    let is_late = facts.ages.bootstrap >= settings.bootstrap;
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let is_reported = conditions.any(|one| one.type_ == BOOTSTRAP_LOST);
    record.completed_at.is_none() && (has_rebooted || is_late || is_reported)
}

/// Whether a person has requested another Bootstrap.
pub(crate) fn has_retry(cluster: &TalosCluster) -> bool {
    let retry = cluster.annotations().get(RETRY);
    retry.is_some_and(|value| value == YES)
}

/// Whether a control plane may bootstrap etcd, so that the [`Evidence`] must be read first.
pub fn needs_evidence(facts: &Facts, settings: &Settings) -> bool {
    let is_absent = facts
        .running()
        .is_some_and(|seen| seen.health.etcd == Etcd::Absent);
    let cluster = facts.cluster.as_ref().ok();
    let is_due = |cluster: &TalosCluster| {
        cluster.spec.bootstrap && state(facts, cluster, settings) == State::Due
    };
    is_absent && cluster.is_some_and(is_due)
}

/// Returns the hold for a control plane without etcd; `None` if it must bootstrap etcd now.
pub(crate) fn wait(facts: &Facts, cluster: &TalosCluster, settings: &Settings) -> Option<Hold> {
    let soon = |reason, text: &str| Some(Hold::time(reason, text, settings.watch));
    let state = state(facts, cluster, settings);
    if let Some(wiped) = cluster.status.as_ref().and_then(deleted_restore)
        && !has_retry(cluster)
        && state != State::Recorded
    {
        let hold = Hold::person(reason::RESTORE_DELETED, wiped.message.clone());
        return Some(hold.with_recheck(settings.recheck));
    }
    if !cluster.spec.bootstrap && has_joined(&facts.machine) {
        let text = "etcd is not running on the machine yet";
        return Some(Hold::time(reason::NOT_RUNNING, text, settings.recheck));
    }
    if !cluster.spec.bootstrap {
        let text = format!(
            "etcd is not running on the machine yet. Ichor did not create cluster {}, so the machine must join its existing etcd",
            cluster.name_any()
        );
        return Some(Hold::time(reason::JOINING, text, settings.recheck));
    }
    match state {
        State::Due => obstacle(facts, cluster, settings),
        State::Recorded => soon(
            reason::BOOTSTRAPPING,
            "Ichor requests the etcd bootstrap only once, and is waiting for etcd to start",
        ),
        State::Done if is_expected(facts, settings) => soon(
            etcd_reason(&facts.machine),
            "etcd is not running on the machine yet",
        ),
        State::Done => {
            let text = format!(
                "etcd is not running on the machine yet. If no control plane of the cluster has etcd any more, use ichor backup restore, or request another bootstrap, which starts an empty one: {}",
                retry(cluster)
            );
            soon(etcd_reason(&facts.machine), &text)
        }
        State::Lost => {
            let text = format!(
                "etcd did not start after its bootstrap; see the condition BootstrapLost of TalosCluster {}",
                cluster.name_any()
            );
            let hold = Hold::person(reason::BOOTSTRAP_LOST, text);
            Some(hold.with_recheck(settings.recheck))
        }
    }
}

/// Whether etcd can be expected to start: another control plane runs, or a member has only just booted.
fn is_expected(facts: &Facts, settings: &Settings) -> bool {
    let has_booted = has_joined(&facts.machine) && facts.ages.unhealthy < settings.settle;
    has_booted
        || facts
            .others
            .control_planes
            .iter()
            .any(|other| is_running(other))
}

/// Returns the reason why the machine must not bootstrap etcd, if any.
fn obstacle(facts: &Facts, cluster: &TalosCluster, settings: &Settings) -> Option<Hold> {
    let name = cluster.name_any();
    let wait = |text: String| Some(Hold::time(reason::AWAITING_BOOTSTRAP, text, settings.watch));
    if let Some(why) = facts.paused() {
        return wait(format!("{why}, so Ichor does not bootstrap etcd"));
    }
    let is_first = |other: &&Stored| {
        is_joining(other, facts.now, settings.overdue) && precedes(other, &facts.machine)
    };
    // The others wait for the machine that got the last Bootstrap, so it must not wait for them.
    let got_last = record(cluster).is_some_and(|it| it.machine == facts.machine.name_any());
    if !got_last && let Some(first) = facts.others.control_planes.iter().find(is_first) {
        let text = format!("{} will bootstrap etcd first", first.label());
        return wait(text);
    }
    let Some(evidence) = facts.checks.evidence.found() else {
        return wait(
            "Ichor does not know yet whether the other control planes have etcd".to_owned(),
        );
    };
    // With "self", Ichor runs in this cluster.
    let runs_ichor = cluster.spec.kubernetes_access == AccessMode::OwnCluster;
    if runs_ichor || evidence.kubernetes_answers {
        let text = format!(
            "the Kubernetes API of cluster {name} responds, so the cluster already has etcd, and the machine must join it"
        );
        return Some(Hold::time(reason::JOINING, text, settings.watch));
    }
    let text = peer_with_etcd(evidence, record(cluster));
    let text = text.or_else(|| {
        evidence
            .may_have_data
            .then(|| etcd_data_message("the machine"))
    });
    let text = text.or_else(|| undeclared(facts, evidence, settings));
    let text = text.or_else(|| own_data(facts, cluster));
    wait(text.or_else(|| old_secrets(evidence, cluster))?)
}

/// Describes a control plane whose disk may have etcd data. A request for another Bootstrap does not override this.
fn etcd_data_message(name: &str) -> String {
    format!(
        "{name} may have etcd data: /var/lib/etcd is not empty, or cannot be read yet. If this does not change, repair the machine, or abandon and delete its \
         TalosMachine and wipe it"
    )
}

/// If the machine is not new, its etcd may still be starting. Talos refuses a Bootstrap only if the etcd data is on the same machine.
fn own_data(facts: &Facts, cluster: &TalosCluster) -> Option<String> {
    let is_certain = is_new(&facts.machine) || has_retry(cluster);
    (!is_certain).then(|| {
        format!(
            "the machine may have etcd data, because it was a member of etcd, or its status was lost. If the cluster has no etcd: {}",
            retry(cluster)
        )
    })
}

/// Finds a control plane without a TalosMachine among those that Talos has discovered. Discovery takes a few seconds after a boot.
fn undeclared(facts: &Facts, evidence: &Evidence, settings: &Settings) -> Option<String> {
    let mut discovered = evidence.discovered.iter();
    let other = discovered.find(|it| !is_itself(facts, it) && !is_declared(evidence, it));
    if let Some(other) = other {
        return Some(format!(
            "Talos has discovered control plane {} in the cluster, which may have etcd. If it is gone, Talos forgets it after 30 minutes",
            quoted(&other.hostname, 253)
        ));
    }
    let is_early = evidence.discovering_for < settings.watch;
    is_early.then(|| "Talos is looking for other control planes of the cluster".to_owned())
}

/// Whether the discovered control plane is this machine. Behind NAT or a virtual address, only the name identifies it. Talos lists one machine per
/// Node name.
fn is_itself(facts: &Facts, other: &Discovered) -> bool {
    let known = facts.machine.dial_endpoint();
    let address = facts.moved_to.or_else(|| known?.parse().ok());
    let node = facts.running().and_then(|seen| seen.node_name.as_deref());
    address.is_some_and(|address| other.addresses.contains(&address))
        || node.is_some_and(|name| other.has_node(name))
}

/// Whether a discovered control plane has a TalosMachine. One in maintenance mode cannot be discovered, so another machine may have its name.
fn is_declared(evidence: &Evidence, other: &Discovered) -> bool {
    evidence.control_planes.iter().any(|(machine, trace)| {
        let node = named_node(machine).filter(|_| *trace == Trace::Idle);
        addresses(machine).any(|address| other.addresses.contains(&address))
            || node.is_some_and(|name| other.has_node(&name))
    })
}

/// After a restore, control planes may be missing their TalosMachines. A restored cluster is recognized by secrets that are much older than its
/// TalosCluster.
fn old_secrets(evidence: &Evidence, cluster: &TalosCluster) -> Option<String> {
    /// Maximum time between the creation of the secrets and of the TalosCluster of a new cluster, in either order.
    const APART: SignedDuration = SignedDuration::from_hours(1);
    let created = cluster.metadata.creation_timestamp.as_ref();
    let times = created.zip(evidence.secrets_since);
    let is_new =
        times.is_some_and(|(created, since)| since.duration_until(created.0).abs() <= APART);
    (!is_new && !has_retry(cluster)).then(|| {
        format!(
            "the secrets and the TalosCluster were not created at the same time, so the cluster may already have etcd, for example after a restore. \
             If it has no etcd: {}",
            retry(cluster)
        )
    })
}

/// Finds a control plane that has etcd, or may have its data. One that does not answer is assumed to have data.
fn peer_with_etcd(evidence: &Evidence, record: Option<&BootstrapRecord>) -> Option<String> {
    evidence.control_planes.iter().find_map(|(machine, trace)| {
        let name = machine.name_any();
        let was_member = has_joined(machine) || record.is_some_and(|it| it.machine == name);
        let is_new = is_new(machine) && !was_member;
        match trace {
            Trace::Etcd => Some(format!("{name} runs etcd, so this machine must join it")),
            Trace::Unknown => Some(format!(
                "{name} does not respond, so it may have etcd data. Start it, or abandon and delete its TalosMachine if it is gone"
            )),
            Trace::Data => Some(etcd_data_message(&name)),
            Trace::Idle if !is_new => Some(format!(
                "{name} may have etcd data, but its etcd is not running. Repair it, or abandon and delete its TalosMachine and wipe it"
            )),
            Trace::Maintenance if was_member => Some(format!(
                "{name} may have etcd data, but is in maintenance mode. Repair it, or abandon and delete its TalosMachine and wipe it"
            )),
            Trace::Idle | Trace::Maintenance => None,
        }
    })
}

/// Returns the status of the cluster if a control plane shows that its etcd runs, or that its Bootstrap was lost.
pub(crate) fn report(facts: &Facts, settings: &Settings) -> Option<TalosClusterStatus> {
    let cluster = facts.cluster.as_ref().ok()?;
    if matches!(facts.reading, Reading::Nothing) || !facts.machine.is_control_plane() {
        return None;
    }
    let mut status = cluster.status.clone().unwrap_or_default();
    if facts
        .running()
        .is_some_and(|seen| seen.health.etcd == Etcd::Member)
    {
        let record = status.bootstrap.get_or_insert_with(|| BootstrapRecord {
            machine: facts.machine.name_any(),
            ..BootstrapRecord::default()
        });
        record.completed_at.get_or_insert(Time(facts.now));
        status.conditions.retain(|one| one.type_ != BOOTSTRAP_LOST);
        return Some(status);
    }
    let record = record(cluster).filter(|it| is_lost(it, cluster, facts, settings))?;
    let message = lost(record, cluster);
    condition(
        &mut status.conditions,
        BOOTSTRAP_LOST,
        true,
        cluster_reason::BOOTSTRAP_LOST,
        &message,
        cluster.metadata.generation,
        facts.now,
    );
    Some(status)
}

fn lost(record: &BootstrapRecord, cluster: &TalosCluster) -> String {
    let at = record.recorded_at.as_ref().map(|at| at.0.to_string());
    let answer = match record.accepted_at {
        Some(_) => "Talos accepted the request",
        None => "It is not known whether Talos accepted the request",
    };
    format!(
        "Ichor requested the etcd bootstrap on {} at {}, but etcd is not running. {answer}. To request it again: {}. Ichor sends it only if every \
         approved control plane responds, and none is a member of etcd or has etcd data",
        record.machine,
        at.unwrap_or_default(),
        retry(cluster)
    )
}

/// Returns the command that requests another Bootstrap.
fn retry(cluster: &TalosCluster) -> String {
    let namespace = cluster.namespace().unwrap_or_default();
    let name = cluster.name_any();
    format!("kubectl annotate taloscluster {name} -n {namespace} {RETRY}={YES}")
}

/// Whether a request for another Bootstrap has no effect, because etcd runs or the last Bootstrap is recent. It is removed, so that it does not
/// apply later.
pub(crate) fn is_retry_void(facts: &Facts, is_ready: bool, settings: &Settings) -> bool {
    let requested = facts.cluster.as_ref().ok().filter(|it| has_retry(it));
    let runs = facts.machine.is_control_plane() && facts.running().is_some();
    let is_recent = |cluster| state(facts, cluster, settings) == State::Recorded;
    runs && requested.is_some_and(|cluster| is_ready || is_recent(cluster))
}
