//! Builds the status of a TalosMachine, and its Events.

pub(super) mod report;

use crate::HasConditions as _;
use crate::cluster::database;
use crate::cluster::declares_versions;
use crate::cluster::roles::Suggestion;
use crate::common::status::set_progress;
use crate::common::text::field;
use crate::common::version::Feature;
use crate::config::image::{self, Upgrade};
use crate::config::tags::is_unproven_kubelet_tag;
use crate::earlier::effects::forget_ended_effects;
use crate::last_change::Unproven;
use crate::machines::change::{settings, tries};
use crate::machines::facts::comparison::{Comparison, Upkeep};
use crate::machines::facts::identity::is_same;
use crate::machines::facts::pod_network::{awaits_pod_network, note_pod_network};
use crate::machines::facts::{Facts, Reading, Running, Trial, configures_machines};
use crate::machines::health::api_server::{record_answers, with_unchecked_servers};
use crate::machines::health::links::set_link_condition;
use crate::machines::health::readiness::{NO_POD_NETWORK, set_etcd_leader_condition, set_health};
use crate::machines::health::restarts::set_restarts;
use crate::machines::health::servers::set_servers_condition;
use crate::machines::health::subnets::set_subnets_condition;
use crate::machines::hold::{Hold, set_condition, set_ready};
use crate::machines::inside::set_lockout_condition;
use crate::machines::joining::installation::set_installer_error;
use crate::machines::joining::lost::is_configuration_lost;
use crate::machines::power;
use crate::machines::rules::pending;
use crate::talos::address::record_address;
use crate::talos::membership::{MAINTENANCE, ready};
use crate::{MachineExt as _, Notice};
use ichor_crds::conditions::{
    AWAITING_POD_NETWORK, NEEDS_REBOOT, PAUSED, READY, RECONCILING, STALLED, VERSIONS_DIFFER,
};
use ichor_crds::conditions::{cluster as cluster_reason, machine as reason};
use ichor_crds::{TalosCluster, TalosMachine, TalosMachineStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

/// The message of a ready machine in a cluster that Ichor has neither created nor adopted.
pub const ONLY_WATCHED: &str =
    "the machine runs its own configuration, which Ichor does not change";

/// Builds the status of a machine from its reading. Without a `hold`, the machine is ready. `runs`
/// says whether it runs as part of its cluster.
pub(super) fn report(facts: &Facts, hold: Option<&Hold>, runs: bool) -> TalosMachineStatus {
    let machine = &facts.machine;
    let mut status = machine.status.clone().unwrap_or_default();
    // An edit of `spec.endpoint` overrides the observed address (record 0086), so lists must no
    // longer show it.
    if status.observed_endpoint_for != machine.spec.endpoint {
        status.observed_endpoint = None;
        status.observed_endpoint_for = None;
    }
    if let Some(configuration) = facts.rendered() {
        status.config_hash = Some(configuration.hash().to_owned());
    }
    // Remember that the machine runs the rendered configuration, so that a later difference is
    // recognized as drift.
    if let Some(configuration) = facts.upkeep.as_ref().and_then(Upkeep::converged) {
        status.applied_hash = Some(configuration.hash().to_owned());
    }
    if tries::is_given_up(facts) {
        status.network_try = None;
    }
    status.awaiting_acceptance = hold.map_or_default(|hold| hold.awaits.clone());
    // Ignore readings that came from a different machine.
    if facts.identity().is_some_and(|seen| is_same(machine, seen)) {
        let had_joined = status.node_name.is_some();
        add_reading(&mut status, facts, runs);
        if !had_joined && status.node_name.is_some() {
            status.joined_at = Some(Time(facts.now));
        }
        update_image_status(&mut status, facts);
        settings::update_record(&mut status, facts);
        if let Some(address) = facts.moved_to {
            record_address(&mut status, machine, address);
        }
    }
    record_answers(&mut status, facts);
    let (reason, text) = match (hold, ready_during_trial(facts), &facts.upkeep) {
        (Some(hold), ..) => (hold.reason, hold.message.clone()),
        (None, Some(changed), _) => (changed.reason.as_str(), changed.message.clone()),
        (None, None, Some(_)) => {
            let text = "the machine runs the rendered configuration";
            (reason::CONVERGED, with_unchecked_servers(text, facts))
        }
        (None, None, None) if facts.cluster.as_ref().is_ok_and(configures_machines) => {
            let text = "the machine runs, and its configuration is compared next";
            (reason::APPLIED, with_unchecked_servers(text, facts))
        }
        (None, None, None) => (reason::APPLIED, with_unchecked_servers(ONLY_WATCHED, facts)),
    };
    let is_ready = hold.is_none();
    let lacks_cni = is_ready && awaits_pod_network(facts);
    let text = if lacks_cni { NO_POD_NETWORK } else { &text };
    // Alerts measure a wait by the age of the condition `Reconciling`. Restart it when the
    // maintenance window opens, so that the time before the window does not count.
    let was_scheduled = ready(machine).is_some_and(|ready| ready.reason == reason::OUTSIDE_WINDOW);
    if was_scheduled && reason != reason::OUTSIDE_WINDOW {
        status
            .conditions
            .retain(|condition| condition.type_ != RECONCILING);
    }
    set_ready(&mut status, machine, is_ready, reason, text, facts.now);
    power::set_power_conditions(&mut status, facts);
    set_health(&mut status, facts);
    set_restarts(&mut status, facts);
    set_servers_condition(&mut status, facts);
    set_link_condition(&mut status, facts);
    set_subnets_condition(&mut status, facts);
    set_paused_condition(&mut status, facts);
    set_lockout_condition(&mut status, facts);
    let cause = facts
        .update()
        .and_then(|update| update.reboot_cause.as_deref());
    set_condition(
        &mut status,
        facts,
        NEEDS_REBOOT,
        cause.map(|text| (true, NEEDS_REBOOT, text)),
    );
    forget_ended_effects(&mut status, machine, has_no_difference(facts));
    set_installer_error(&mut status, facts);
    set_etcd_leader_condition(&mut status, facts, runs);
    let awaited = lacks_cni.then_some((true, AWAITING_POD_NETWORK, NO_POD_NETWORK));
    set_condition(&mut status, facts, AWAITING_POD_NETWORK, awaited);
    status
}

/// Returns the complete status of a machine that discovery has just registered, so that the
/// reconciler has nothing to add.
pub fn first_status(
    machine: &TalosMachine,
    suggestion: Suggestion,
    now: Timestamp,
) -> TalosMachineStatus {
    let mut status = machine.status.clone().unwrap_or_default();
    let hold = pending(machine, suggestion);
    set_ready(&mut status, machine, false, hold.reason, &hold.message, now);
    set_progress(&mut status.conditions, hold.needs_person, now);
    status
}

/// Returns the true condition `Ready` of a machine whose change is on trial. Its reason and
/// message, which name the change, stay until the trial has passed.
fn ready_during_trial(facts: &Facts) -> Option<&Condition> {
    if !matches!(facts.trial, Trial::Watched(_)) {
        return None;
    }
    ready(&facts.machine).filter(|ready| ready.status == "True")
}

/// Whether the machine is known to run the rendered configuration.
fn has_no_difference(facts: &Facts) -> bool {
    match facts.upkeep.as_ref().map(|upkeep| &upkeep.comparison) {
        Some(Comparison::Update(update)) => update.differences.is_empty(),
        Some(Comparison::Unchanged) => true,
        Some(Comparison::Waits(_) | Comparison::Unreadable | Comparison::NotRendered(_)) | None => {
            false
        }
    }
}

/// Sets or removes the condition `Paused`.
fn set_paused_condition(status: &mut TalosMachineStatus, facts: &Facts) {
    let why = facts.paused();
    // If the cluster cannot be read, it may still be paused, so the condition stays.
    if why.is_some() || facts.cluster.is_ok() {
        let value = why.as_deref().map(|why| (true, reason::PAUSED, why));
        set_condition(status, facts, PAUSED, value);
    }
}

/// Updates `status.imageRecord`, and sets or removes the condition `VersionsDiffer`, which says
/// that the machine runs another image than the specs declare. Both stay as they are if the
/// machine's image or configuration was not read.
fn update_image_status(status: &mut TalosMachineStatus, facts: &Facts) {
    let machine = &facts.machine;
    let text = match (&facts.reading, &facts.cluster) {
        (Reading::Running(seen), Ok(cluster))
            if let Some(configuration) = &seen.configuration
                && seen.image.is_some() =>
        {
            let mut updated = machine.clone();
            updated.status = Some(status.clone());
            image::update_record(&mut updated, &cluster.spec, &configuration.install);
            status.image_record = updated
                .status
                .as_ref()
                .and_then(|status| status.image_record.clone());
            if is_image_declared(facts, cluster) {
                describe_image_difference(&updated, cluster)
            } else {
                None
            }
        }
        (Reading::Maintenance(_), _) => None,
        _ => return,
    };
    let value = text
        .as_deref()
        .map(|text| (true, cluster_reason::VERSIONS_DIFFER, text));
    set_condition(status, facts, VERSIONS_DIFFER, value);
}

/// Whether a spec or a patch names an image for the machine. If none does, the image in the
/// machine's configuration is a leftover, and is not compared.
fn is_image_declared(facts: &Facts, cluster: &TalosCluster) -> bool {
    if !configures_machines(cluster)
        || image::Source::of(&facts.machine.spec, &cluster.spec) != Ok(None)
    {
        return true;
    }
    match facts.upkeep.as_ref().and_then(Upkeep::update) {
        Some(update) => update.has_patched_image,
        // The patches were not rendered, so the last result stands.
        None => facts.machine.condition(VERSIONS_DIFFER).is_some(),
    }
}

/// Describes how the machine's running image differs from the declared one; `None` if they match.
fn describe_image_difference(machine: &TalosMachine, cluster: &TalosCluster) -> Option<String> {
    if !declares_versions(cluster) {
        return None;
    }
    let version = machine.talos_version()?;
    let running = machine.running_image()?;
    match Upgrade::new(version, None, machine, &cluster.spec) {
        Ok(upgrade) => upgrade.difference(running),
        Err(why) => Some(why),
    }
}

/// Copies a reading into the status. In maintenance mode, this clears what the machine ran before.
fn add_reading(status: &mut TalosMachineStatus, facts: &Facts, runs: bool) {
    match &facts.reading {
        Reading::Maintenance(seen) => {
            status.stage = Some(MAINTENANCE.to_owned());
            status.talos_version = field(&seen.talos_version, 64);
            status.maintenance_fingerprint = Some(seen.fingerprint.clone());
            // A person confirms a disk together with the fingerprint, so both are from the same
            // reading.
            status.hardware = Some(seen.hardware.clone());
            // These fields describe the data that has remained. The repair is rendered with them, because the objects may differ.
            if !is_configuration_lost(facts) {
                status.kubernetes_version = None;
                status.encryption = None;
                status.has_etcd_partition = None;
            }
            status.keys_hash = None;
            status.hosted = None;
            status.settings = None;
            status.cluster_settings.clear();
            status.virtual_addresses.clear();
            status.etcd = None;
            status.pod_network_seen = None;
            status.ignores_roles = None;
            status.running_image = None;
            status.image_record = None;
            status.installation = None;
            status.network_try = None;
        }
        Reading::Running(seen) => {
            status.running_image.clone_from(&seen.image);
            status.has_etcd_partition = seen.has_etcd_partition;
            status.stage.clone_from(&seen.stage);
            // An unread boot ID must not look like another boot.
            status.boot_id = seen.boot_id.clone().or(status.boot_id.take());
            status.talos_version.clone_from(&seen.talos_version);
            add_configuration(status, seen);
            if runs {
                status.node_name.clone_from(&seen.node_name);
                note_pod_network(status, &seen.health.node);
            }
        }
        Reading::Nothing | Reading::Failed(_) => {}
    }
}

/// Copies into the status what depends on the running configuration, if that was read.
fn add_configuration(status: &mut TalosMachineStatus, seen: &Running) {
    let Some(configuration) = &seen.configuration else {
        return;
    };
    if let Some(version) = &configuration.kubernetes_version {
        // New machines get the version in this status, so it keeps the last proven one
        // [unproven-tags-go-back].
        let is_unproven = status
            .unproven_change
            .as_deref()
            .map(Unproven::from)
            .is_some_and(|change| is_unproven_kubelet_tag(&change.content, version));
        if !is_unproven {
            status.kubernetes_version = Some(version.clone());
        }
    }
    status.keys_hash = configuration.keys.as_deref().map(str::to_owned);
    status.hosted.clone_from(&configuration.hosted);
    let is_rbac_optional = seen
        .talos_version
        .as_deref()
        .is_some_and(|version| Feature::AlwaysChecksRoles.is_missing_in(version));
    status.ignores_roles = (configuration.lacks_rbac && is_rbac_optional).then_some(true);
    let settings = seen.control_plane().cloned().unwrap_or_default();
    status.cluster_settings = settings.cluster_settings;
    status.encryption = settings.encryption;
    status.etcd = seen
        .health
        .database
        .as_deref()
        .map(|exact| database::round(exact, settings.etcd_quota, status.etcd.as_deref()))
        .map(Box::new);
    // Do not report the VIPs of a try. Talos may revert it, but the cluster would remember them.
    if status.network_try.is_none() {
        status.virtual_addresses = settings.virtual_addresses;
    }
    // If the status was lost, as after a restore, this marks the machine as configured. The hash
    // alone does not allow Ichor to change the machine [accept-risky-changes].
    status
        .applied_hash
        .get_or_insert_with(|| configuration.hash.clone());
}

/// Returns an Event if the reason of the condition `Ready` has changed.
///
/// There is no Event for `ChangePending`, which precedes every change. There is also none for
/// `Converged` if the machine was ready already, or was only waiting in `ChangePending`.
pub fn notices(old: Option<&TalosMachineStatus>, new: &TalosMachineStatus) -> Vec<Notice> {
    let Some(ready) = find_condition(new, READY) else {
        return Vec::new();
    };
    let before = old.and_then(|old| find_condition(old, READY));
    let is_new = before.is_none_or(|before| {
        let stays_ready = (before.status == "True" || before.reason == reason::CHANGE_PENDING)
            && ready.reason == reason::CONVERGED;
        before.reason != ready.reason && !stays_ready
    });
    if !is_new || ready.reason == reason::CHANGE_PENDING {
        return Vec::new();
    }
    vec![Notice {
        warning: find_condition(new, STALLED).is_some()
            && ready.reason != reason::AWAITING_APPROVAL,
        reason: ready.reason.clone(),
        note: ready.message.clone(),
    }]
}

fn find_condition<'a>(status: &'a TalosMachineStatus, kind: &str) -> Option<&'a Condition> {
    status
        .conditions
        .iter()
        .find(|condition| condition.type_ == kind)
}
