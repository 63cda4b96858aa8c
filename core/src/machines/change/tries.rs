//! Decides which changes need a try, and reads the state of a try from `status.networkTry`.
//!
//! A try is a configuration that is sent in Talos's try mode, so Talos reverts it unless Ichor
//! confirms it in time. It protects changes of the network [try-network-changes], and of the API
//! server and the kubelet of the only control plane [try-the-only-api-server].

use crate::MachineExt as _;
use crate::cluster::runs_ichor;
use crate::config::configuration::Update;
use crate::config::etcd::{self, EtcdRestart};
use crate::config::risks::{change, is_of_network_or_api_server};
use crate::last_change::{Content, has_failed_try, is_trying, try_record, unproven_content};
use crate::machines::Settings;
use crate::machines::facts::comparison::Comparison;
use crate::machines::facts::identity::is_same;
use crate::machines::facts::pod_network::awaits_pod_network;
use crate::machines::facts::{Facts, Reading};
use crate::machines::hold::Hold;
use crate::talos::calls::Cause;
use crate::talos::health::Node;
use crate::talos::membership::has_joined;
use ichor_crds::conditions::machine as reason;
use ichor_crds::{Acceptance, NodeAddress, RiskyChange, TalosMachine};
use ichor_machineconfig::talos::kinds::{self, Restarts};
use ichor_machineconfig::{Effect, Part};
use std::time::Duration;

/// The message for a try that has failed without a defect. It is vague because Ichor cannot tell
/// whether the change or something else prevented the connection.
pub(crate) const NOT_CONFIRMED: &str =
    "Ichor could not confirm a change of the network on a new connection in time";

/// The single fields that restart the kubelet, or the containerd that it depends on.
const KUBELET_FIELDS: [&str; 7] = [
    "machine.baseRuntimeSpecOverrides",
    FILES,
    "machine.kubelet",
    "KubeNodeConfig: nodeIP",
    "KubeNodeConfig: registerWithFQDN",
    "KubeNodeConfig: skipNodeRegistration",
    "KubeNodeConfig: taints",
];
/// The path of the machine's files. Only containerd's customization file takes effect without a
/// reboot, and only since Talos 1.14.
const FILES: &str = "machine.files";
/// The path of the settings for each registry, of which only the credentials restart containerd.
const REGISTRIES: &str = "machine.registries.config";

/// The settings that restart containerd only on a Talos that applies them without a reboot.
const SOMETIMES_LIVE: [&str; 3] = [FILES, REGISTRIES, "RegistryAuthConfig"];

/// Time after which a kubelet that is not ready counts as broken.
const KUBELET_START: Duration = Duration::from_secs(90);

/// Whether the last try of the machine has changed its API server.
pub fn tries_api_server(machine: &TalosMachine) -> bool {
    try_record(machine).is_some_and(|record| record.api_server == Some(true))
}

/// Whether the last try of the machine has changed the kubelet of the only control plane.
pub fn tries_kubelet(machine: &TalosMachine) -> bool {
    try_record(machine).is_some_and(|record| record.api_server.is_some())
        && changes_kubelet(&unproven_or_nothing(machine))
}

/// Whether the last try of the machine has changed the settings of etcd.
pub(crate) fn tries_etcd(machine: &TalosMachine) -> bool {
    let paths = unproven_or_nothing(machine).paths();
    tries_api_server(machine) && paths.iter().any(|path| etcd::has_setting(path))
}

/// Whether a change could stop the only API server of the cluster in which Ichor runs, or its etcd. Ichor
/// could not repair that.
pub(crate) fn risks_only_api_server(facts: &Facts, update: &Update) -> bool {
    let risks_etcd = update.risks.etcd_restart == Some(EtcdRestart::Settings);
    is_only_control_plane(facts) && (risks_etcd || !update.risks.api_server.is_empty())
}

/// Whether a change could stop the kubelet of the only control plane of the cluster in which Ichor
/// runs. The webhook and DNS would lose their endpoints, so nobody could store a revert.
///
/// The repair of a broken kubelet is exempt, because Talos must not undo a repair that works only
/// in part. A kubelet counts as broken only after `KUBELET_START`, because a good one is also not
/// ready for a while after a boot or a rollback.
pub(crate) fn risks_only_kubelet(facts: &Facts, update: &Update) -> bool {
    let is_live = |start: &str| {
        update.differences.iter().any(|difference| {
            difference
                .path
                .trim_start_matches("document ")
                .starts_with(start)
                && difference.effect == Effect::Immediate
        })
    };
    let restarts_kubelet = |part: &Part| {
        let start = SOMETIMES_LIVE
            .into_iter()
            .find(|start| part.path.starts_with(start));
        is_of_kubelet(&part.path) && start.is_none_or(is_live)
    };
    if !is_only_control_plane(facts) || !update.parts.iter().any(restarts_kubelet) {
        return false;
    }
    let is_down = facts.running().is_some_and(|seen| {
        seen.health
            .unmet
            .iter()
            .any(|unmet| unmet.contains("kubelet"))
            || !has_ready_node(facts)
    });
    let last = unproven_or_nothing(&facts.machine);
    let was_undone = !last.missing_before(update).paths().is_empty();
    let is_repair = is_down && !was_undone && facts.ages.unhealthy >= KUBELET_START;
    // A revert cancels out the last change, so it is not tried, and Talos never undoes it.
    !is_repair && changes_kubelet(&last.followed_by(update))
}

fn unproven_or_nothing(machine: &TalosMachine) -> Content {
    unproven_content(machine).unwrap_or(Content::NOTHING)
}

/// Whether a part with this path is sent to the only control plane in try mode.
pub(super) fn is_tried(path: &str) -> bool {
    is_of_kubelet(path) || is_of_network_or_api_server(path) || etcd::has_setting(path)
}

/// Whether a change restarts the kubelet, or the containerd that it depends on.
pub(crate) fn changes_kubelet(change: &Content) -> bool {
    change.paths().iter().any(|path| is_of_kubelet(path))
}

/// Whether the Node is ready, or lacks only the first pod network.
pub(crate) fn has_ready_node(facts: &Facts) -> bool {
    facts
        .running()
        .is_some_and(|seen| seen.health.node == Node::Ready)
        || awaits_pod_network(facts)
}

fn is_of_kubelet(path: &str) -> bool {
    kinds::restarts(path, &[Restarts::Kubelet, Restarts::Containerd])
        || KUBELET_FIELDS.iter().any(|start| path.starts_with(start))
        || (path.starts_with(REGISTRIES) && path.contains(".auth"))
}

/// Whether the machine is the only control plane of the cluster in which Ichor runs.
pub(crate) fn is_only_control_plane(facts: &Facts) -> bool {
    // A control plane that is approved but has not joined serves nothing yet, so it does not count.
    let is_only = !facts
        .others
        .control_planes
        .iter()
        .any(|other| has_joined(other));
    facts.machine.is_control_plane() && is_only && facts.cluster.as_ref().is_ok_and(runs_ichor)
}

/// Returns the address to which the tried configuration moves the machine.
pub fn tried_address(machine: &TalosMachine) -> Option<NodeAddress> {
    try_record(machine)?.address.as_deref()?.parse().ok()
}

/// Whether the cached status may lack the record of a try, so that the machine must be read from
/// the API server [read-live-before-acting]. The sign of this is a running configuration that
/// differs from the last applied one, or from the one for the next boot.
pub fn may_miss_try(facts: &Facts) -> bool {
    let Some(upkeep) = facts
        .upkeep
        .as_ref()
        .filter(|upkeep| upkeep.update().is_some())
    else {
        return false;
    };
    let running = running_hash(facts);
    let applied = facts.machine.applied_hash();
    let saved = upkeep.staged.as_deref().or(applied);
    applied != running || saved != running
}

/// Returns the hash of the configuration that the machine runs.
pub(crate) fn running_hash(facts: &Facts) -> Option<&str> {
    Some(&facts.running()?.configuration.as_ref()?.hash)
}

/// Whether the machine runs the configuration of its try. If the rollback was cancelled, it does so
/// even after the deadline.
pub(crate) fn runs_tried(facts: &Facts) -> bool {
    let is_own = facts
        .identity()
        .is_some_and(|identity| is_same(&facts.machine, identity));
    let tried = try_record(&facts.machine).and_then(|record| record.config_hash.as_deref());
    is_own && tried.is_some() && tried == running_hash(facts)
}

/// Whether the machine has an open try, during which it gets no call except the confirmation. The
/// try of a wiped machine is over, because there is nothing left to confirm.
pub(crate) fn is_open(facts: &Facts) -> bool {
    let is_wiped = matches!(facts.reading, Reading::Maintenance(_))
        && facts
            .identity()
            .is_some_and(|identity| is_same(&facts.machine, identity));
    runs_tried(facts) || (is_trying(&facts.machine) && !is_wiped)
}

/// Returns the `tryAgain` entry that an update needs if a try of the same network settings has
/// failed. Ichor never repeats such a try by itself.
pub(crate) fn same_failed_try(facts: &Facts, update: &Update) -> Option<RiskyChange> {
    let record = try_record(&facts.machine)?;
    let entry = try_again_of_try(&facts.machine)?;
    let is_same = update.risks.network.is_some() && record.network_hash == update.risks.network;
    is_same.then_some(entry)
}

/// Returns the `tryAgain` entry that lets a machine repeat its last try.
pub(crate) fn try_again_of_try(machine: &TalosMachine) -> Option<RiskyChange> {
    let recorded_at = try_record(machine)?.recorded_at.as_ref()?.0.to_string();
    Some(change(Acceptance::TRY_AGAIN, &recorded_at, None))
}

/// Whether the objects no longer ask for the change whose try has failed.
pub(crate) fn is_given_up(facts: &Facts) -> bool {
    if facts.objects.edits_end_in.is_some() {
        return false;
    }
    match facts.upkeep.as_ref().map(|upkeep| &upkeep.comparison) {
        Some(Comparison::Unchanged) => true,
        Some(Comparison::Update(update)) => same_failed_try(facts, update).is_none(),
        _ => false,
    }
}

/// Returns the hold `CurrentConfigUnavailable` for a machine that still does not respond after the
/// deadline of a network try.
pub(crate) fn silent_after_try_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let Reading::Failed(failure) = &facts.reading else {
        return None;
    };
    let text = format!(
        "{}. {NOT_CONFIRMED}. If the machine has not responded since then, restart it to return to its saved configuration",
        failure.message
    );
    let hold = Hold::time(reason::CURRENT_CONFIG_UNAVAILABLE, text, settings.recheck);
    let is_silent = matches!(failure.cause, Cause::Unreachable | Cause::NotReady);
    let changed_network =
        try_record(&facts.machine).is_some_and(|record| record.network_hash.is_some());
    (is_silent && changed_network && has_failed_try(&facts.machine)).then_some(hold)
}
