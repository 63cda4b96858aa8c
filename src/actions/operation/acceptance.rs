//! Collects the risky changes that wait for acceptance on the machines of a cluster, and accepts
//! them [accept-risky-changes].

use crate::actions::api::conditions::if_true;
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::find::machines_of;
use crate::actions::api::object::{merge, siblings};
use crate::actions::operation::{
    VOLUMES_TIMEOUT, as_administrator, ask_endpoint, read_with_timeout,
};
use crate::actions::text::diff::DiffLine;
use ichor_core::Parsed;
use ichor_core::cluster::volumes::{Fate, Impact, Wipe};
use ichor_core::common::text::listed;
use ichor_core::common::version::{Minor, NEWEST_TALOS};
use ichor_core::config::consequences::{old_node, warning};
use ichor_core::config::lifetime::Lifetime;
use ichor_core::config::untried::ADVICE;
use ichor_core::git::pruned;
use ichor_core::last_change::has_pending_change;
use ichor_core::talos::readyz::silence_warning;
use ichor_crds::conditions::READY;
use ichor_crds::{Acceptance, RiskyChange, TalosCluster, TalosMachine};
use ichor_machineconfig::contract_of;
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of times that a write of `spec.accept` is repeated after a conflict.
const CONFLICT_RETRIES_MAX: u32 = 3;

/// What a person is asked to accept for a cluster.
#[derive(Debug, PartialEq, Eq)]
pub struct Pending {
    /// The changes that are not accepted yet, with the names of their machines.
    pub changes: BTreeMap<RiskyChange, Vec<String>>,
    /// The new `spec.accept`.
    pub accept: BTreeSet<Acceptance>,
    /// The entries of the old `spec.accept` that `accept` no longer has.
    pub dropped: Vec<Acceptance>,
    /// The settings of the changes that wait, but are not selected.
    pub left_out: BTreeSet<String>,
}

impl Pending {
    /// Collects the changes from the statuses of the machines.
    ///
    /// An existing entry of `spec.accept` is dropped, unless its lifetime is [`Lifetime::Standing`]
    /// or a machine may still need it.
    pub fn of<'a>(
        cluster: &TalosCluster,
        machines: impl IntoIterator<Item = &'a TalosMachine>,
    ) -> Self {
        let accepted = &cluster.spec.accept;
        let mut changes = BTreeMap::<_, Vec<_>>::new();
        let mut accept: BTreeSet<Acceptance> = accepted
            .iter()
            .filter(|entry| Lifetime::of(entry) == Lifetime::Standing)
            .cloned()
            .collect();
        for machine in machines.into_iter().filter(|machine| machine.is_approved()) {
            let awaiting_acceptance: Vec<&RiskyChange> = machine
                .status
                .iter()
                .flat_map(|status| &status.awaiting_acceptance)
                .collect();
            // A machine that has not converged may still need any of the accepted entries, and its
            // status does not say which. Keep them all. A pending change needs its entries until the
            // reboot, also while the status offers only `stage` or `tryAgain` [send-with-reboot].
            if has_pending_change(machine)
                || (awaiting_acceptance.is_empty() && !is_converged(machine))
            {
                accept.extend(accepted.iter().cloned());
            }
            let settings = machine.status.iter().flat_map(|status| &status.settings);
            let kept = settings.flat_map(|settings| &settings.kept);
            for change in awaiting_acceptance.into_iter().chain(kept) {
                accept.insert(change.acceptance());
                if !accepted.contains(&change.acceptance()) {
                    changes
                        .entry(change.clone())
                        .or_default()
                        .push(machine.label());
                }
            }
        }
        // The status reports a pruned folder even if no machine waits because of it.
        if changes.keys().all(|it| Acceptance::needs_name(&it.setting))
            && let Some(lost_at) = pruned::lost_at(cluster)
        {
            let mut loss = Self::single_entry(cluster, &pruned::acceptance(lost_at));
            loss.accept
                .extend(changes.keys().map(RiskyChange::acceptance));
            loss.changes.append(&mut changes);
            return loss;
        }
        for names in changes.values_mut() {
            names.sort();
        }
        let dropped = accepted.iter().filter(|entry| !accept.contains(entry));
        Self {
            dropped: dropped.cloned().collect(),
            changes,
            accept,
            left_out: BTreeSet::new(),
        }
    }

    /// Keeps the changes that a person has asked for: those of the setting `only`, or else all that need
    /// not be [named](Acceptance::needs_name). With `only`, all existing entries of `spec.accept` stay.
    #[must_use]
    pub fn select(mut self, cluster: &TalosCluster, only: Option<&str>) -> Self {
        let is_left_out = |change: &RiskyChange| match only {
            Some(setting) => change.setting != setting,
            None => Acceptance::needs_name(&change.setting),
        };
        for (change, _) in self.changes.extract_if(.., |change, _| is_left_out(change)) {
            self.accept.remove(&change.acceptance());
            self.left_out.insert(change.setting);
        }
        if only.is_some() {
            self.accept.extend(cluster.spec.accept.iter().cloned());
            self.dropped.clear();
        }
        self
    }

    /// Proposes to add only `entry` to `spec.accept`, whatever changes the machines are waiting
    /// for.
    pub fn single_entry(cluster: &TalosCluster, entry: &Acceptance) -> Self {
        let accepted = &cluster.spec.accept;
        let change = RiskyChange {
            setting: entry.setting.clone(),
            value: entry.value.clone(),
            current: None,
        };
        let new = (!accepted.contains(entry)).then(|| (change, vec!["all machines".to_owned()]));
        Self {
            changes: new.into_iter().collect(),
            accept: accepted.iter().chain([entry]).cloned().collect(),
            dropped: Vec::new(),
            left_out: BTreeSet::new(),
        }
    }
}

/// Whether a machine is ready and has its rendered configuration.
fn is_converged(machine: &TalosMachine) -> bool {
    machine.status.as_ref().is_some_and(|status| {
        if_true(&status.conditions, READY).is_some() && status.config_hash == status.applied_hash
    })
}

/// Parses an untested Talos release, such as `v1.16` or `1.16.2`, into the entry of `spec.accept`
/// that allows it.
pub fn untested_talos(text: &str) -> Result<Acceptance, String> {
    let text = format!("v{}", text.trim().trim_start_matches('v'));
    let release = Minor::of(&text).or_else(|| Minor::of_release(&text));
    release.and_then(Minor::acceptance).ok_or_else(|| {
        format!(
            "it must be {}: Ichor knows Talos up to {NEWEST_TALOS}, and allows one release more",
            NEWEST_TALOS.next()
        )
    })
}

/// Describes a change. Hidden characters are not escaped.
pub fn describe(change: &RiskyChange) -> DiffLine {
    let setting = change.setting.as_str();
    let value = &change.value;
    let text = match setting {
        Acceptance::REMOVE_ADDRESS => format!("{setting}: the address {value} is removed"),
        Acceptance::SHARED_ADDRESS => format!("{setting}: several machines get {value}"),
        Acceptance::CLOSED_PORT => format!(
            "{setting}: Ichor gets no response at {value}, and continues without this check. A change that takes the API down may then reach all control planes"
        ),
        Acceptance::CLOSED_TO_PODS => format!(
            "{setting}: the firewall closes port 50000 to Pods, so Ichor cannot reach the machine on which it runs. Add {value} to the rule instead"
        ),
        Acceptance::OUTSIDE_SUBNETS => format!(
            "{setting}: the machine has no usable address in {value}, so etcd or the kubelet may not start. An address does not count if its link has no carrier or does not exist, if it is in the pod or service network, or if it is a VIP. An entry with ! needs another before it, such as 0.0.0.0/0"
        ),
        Acceptance::WITHOUT_VIP => format!(
            "{setting}: new control planes cannot hold {value}, so the endpoint is down when the others are"
        ),
        Acceptance::WITHOUT_TRY => format!(
            "{setting}: {}. {ADVICE}",
            change.current.as_ref().unwrap_or(value)
        ),
        Acceptance::TRY_AGAIN => {
            format!(
                "{setting}: the change that has failed is sent again, also to other machines ({value})"
            )
        }
        Acceptance::STAGE => format!(
            "{setting}: change {value} is saved on all machines that wait for it, and any boot activates it. If it is bad, a power cut breaks them all"
        ),
        Acceptance::PRUNED => format!(
            "{setting}: the machines lose the settings of all patches and TalosStorages that are gone since {value}"
        ),
        Acceptance::NEXT_BOOT => format!(
            "{setting}: another configuration is saved for the next boot, and is replaced by the running one"
        ),
        Acceptance::UNTESTED_TALOS => format!(
            "{setting}: machines may run Talos {value}, which this version of Ichor does not know. They keep their contract, and all settings that Ichor does not know"
        ),
        Acceptance::OTHER_SETTINGS => {
            format!("{setting}: {value}; to see them: ichor config diff MACHINE")
        }
        _ => return DiffLine::change(setting.to_owned(), change.current.as_deref(), Some(value)),
    };
    DiffLine::Text(text)
}

/// Reads a cluster, and the changes that wait for acceptance on its machines.
pub async fn pending(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<(TalosCluster, Pending), ActionError> {
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    let cluster = bounded("reading the cluster", clusters.get(name)).await?;
    let machines = machines_of(client, namespace, name).await?;
    let pending = Pending::of(&cluster, machines.iter().map(Parsed::object));
    Ok((cluster, pending))
}

/// Returns warnings about what the changes would break. If a change renames Nodes, their volumes
/// are read with the user's permissions. Hidden characters are not escaped.
pub async fn warnings(client: &Client, cluster: &TalosCluster, pending: &Pending) -> Vec<String> {
    let mut texts = Vec::new();
    let mut renamed_nodes = Vec::new();
    for change in pending.changes.keys() {
        texts.extend(warning(change, contract_of(&cluster.spec)));
        renamed_nodes.extend(old_node(change).map(str::to_owned));
    }
    let mut settings = pending.changes.keys().map(|change| &change.setting);
    // Warn if the new endpoint does not respond. A user who may not read the secrets bundle gets no
    // warning here, but the conditions of the control planes report the same problem.
    if settings.any(|setting| setting == Acceptance::ENDPOINT)
        && let Ok(answer) = Box::pin(ask_endpoint(client, cluster)).await
    {
        texts.extend(silence_warning(&answer));
    }
    if renamed_nodes.is_empty() {
        return texts;
    }
    // To Kubernetes, renaming a Node is the same as removing the old Node with all its disks.
    let wipe = Wipe {
        nodes: renamed_nodes.iter().cloned().collect(),
        fate: Fate::Removed,
        ..Wipe::default()
    };
    let read_impact = Box::pin(async {
        let access = as_administrator(client, cluster).await?;
        let drivers = &cluster.spec.external_storage_drivers;
        anyhow::Ok(access.impact(&wipe, drivers).await?)
    });
    let impact = read_with_timeout(VOLUMES_TIMEOUT, read_impact).await;
    texts.extend(volume_warning(&renamed_nodes, impact));
    texts
}

/// Returns a warning that names the volumes on Nodes that will be renamed. `impact` is the effect
/// of removing those Nodes, or the reason why it could not be read.
fn volume_warning(nodes: &[String], impact: Result<Impact, String>) -> Option<String> {
    let nodes = listed(nodes);
    let impact = match impact {
        Ok(impact) => impact,
        Err(why) => {
            return Some(format!(
                "The local volumes of {nodes} were not checked: {why}"
            ));
        }
    };
    let lists = [
        impact.lost,
        impact.stranded,
        impact.moved,
        impact.weakened,
        impact.ceph,
    ];
    let names: BTreeSet<String> = lists.into_iter().flatten().collect();
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "These volumes have or may have data on {nodes}, which a Node with a new name cannot use: {}",
        Vec::from_iter(names).join(", ")
    ))
}

/// Writes `spec.accept`. Fails if the spec has changed since `cluster` was shown to the user.
pub async fn accept(
    client: &Client,
    cluster: &TalosCluster,
    pending: &Pending,
) -> Result<(), ActionError> {
    let clusters = siblings(client, cluster);
    let name = cluster.name_any();
    let mut conflicts = 0;
    loop {
        let live = bounded("reading the cluster", clusters.get(&name)).await?;
        if live.uid() != cluster.uid() || live.spec != cluster.spec {
            return Err(ActionError::Changed(format!("taloscluster/{name}")));
        }
        let change = json!({
            "metadata": {"resourceVersion": live.resource_version()}, "spec": {"accept": pending.accept},
        });
        match merge(client, cluster, change, "accepting the changes").await {
            // A conflict may only mean that the controller has just written the status, so try
            // again.
            Err(ActionError::Kube(kube::Error::Api(status)))
                if status.code == 409 && conflicts < CONFLICT_RETRIES_MAX =>
            {
                conflicts += 1;
            }
            merged => return merged.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    fn machine(name: &str, status: &Value) -> TalosMachine {
        let spec = json!({"approval": "Approved", "hostname": name, "identity": {"uuid": name}});
        let machine = json!({"metadata": {"name": name}, "spec": spec, "status": status});
        serde_json::from_value(machine).expect("a machine")
    }

    #[test]
    fn a_pruned_folder_can_be_accepted_although_no_machine_waits() {
        let time = "2026-01-01T00:00:00Z";
        for (status, want) in [
            ("True", vec![Acceptance::new("pruned", time)]),
            ("False", vec![]),
        ] {
            let record = json!({"type": "Pruned", "status": status, "reason": "", "message": "", "lastTransitionTime": time});
            let cluster = json!({
                "metadata": {}, "status": {"conditions": [record]},
                "spec": {"endpoint": "", "talosVersion": "", "kubernetesVersion": "", "secretsBundleRef": {"name": "keys"}, "kubernetesAccess": "self"},
            });
            let cluster = serde_json::from_value(cluster).expect("a cluster");
            assert_eq!(Vec::from_iter(Pending::of(&cluster, []).accept), want);
        }
    }

    #[test]
    fn the_hold_for_subnets_says_why_an_address_may_not_count() {
        let text = describe(&RiskyChange {
            setting: Acceptance::OUTSIDE_SUBNETS.to_owned(),
            value: "validSubnets=10.5.1.0/24".to_owned(),
            current: None,
        })
        .to_string();
        for cause in ["no carrier", "does not exist", "pod or service network"] {
            assert!(text.contains(cause), "{text}");
        }
    }

    #[test]
    fn the_volumes_of_an_old_node_are_named_or_said_to_be_unchecked() {
        let nodes = ["node-1".to_owned()];
        let local = Impact {
            lost: vec!["shop/db".to_owned()],
            stranded: vec!["shop/cache".to_owned()],
            ..Impact::default()
        };
        for (impact, want) in [
            (Ok(local), "cannot use: shop/cache, shop/db"),
            (
                Err("no response".to_owned()),
                "node-1 were not checked: no response",
            ),
        ] {
            let text = volume_warning(&nodes, impact).expect("a warning");
            assert!(text.ends_with(want), "{text}");
        }
        assert_eq!(volume_warning(&nodes, Ok(Impact::default())), None);
    }

    #[test]
    fn a_pending_change_keeps_its_entries_and_try_again_and_stage_need_their_names() {
        let cluster = json!({"metadata": {}, "spec": {
            "endpoint": "", "talosVersion": "", "kubernetesVersion": "", "secretsBundleRef": {"name": "keys"}, "kubernetesAccess": "self",
            "accept": [{"setting": "withoutTry", "value": "1"}],
        }});
        let cluster: TalosCluster = serde_json::from_value(cluster).expect("a cluster");
        for (offers, only, want, left_out) in [
            ("stage", None, "withoutTry", "stage"),
            ("tryAgain", None, "withoutTry", "tryAgain"),
            (
                "stage tryAgain cni",
                None,
                "cni withoutTry",
                "stage tryAgain",
            ),
            (
                "stage tryAgain cni",
                Some("stage"),
                "stage withoutTry",
                "cni tryAgain",
            ),
            (
                "stage tryAgain cni",
                Some("tryAgain"),
                "tryAgain withoutTry",
                "cni stage",
            ),
        ] {
            let offering = |setting| {
                let status = json!({"reboot": {"configHash": "a"}, "awaitingAcceptance": [{"setting": setting, "value": "2"}]});
                machine(setting, &status)
            };
            let machines: Vec<_> = offers.split(' ').map(offering).collect();
            let pending = Pending::of(&cluster, &machines).select(&cluster, only);
            let settings: Vec<_> = pending
                .accept
                .iter()
                .map(|entry| entry.setting.as_str())
                .collect();
            assert_eq!(settings.join(" "), want);
            assert_eq!(Vec::from_iter(pending.left_out).join(" "), left_out);
            assert_eq!(pending.dropped, []);
        }
    }

    #[test]
    fn earlier_entries_stay_while_a_machine_may_need_them() {
        let cluster = json!({"metadata": {}, "spec": {
            "endpoint": "https://10.5.0.3:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
            "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "self",
            "accept": [{"setting": "cni", "value": "none"}, {"setting": "hostname", "value": "old"}, {"setting": "withoutVIP", "value": "10.5.0.9"}],
        }});
        let cluster: TalosCluster = serde_json::from_value(cluster).expect("a cluster");
        let waits = json!({"awaitingAcceptance": [
            {"setting": "cni", "value": "none"}, {"setting": "endpoint", "value": "https://10.5.0.3:6443"},
        ]});
        let ready = json!({"conditions": [{
            "type": "Ready", "status": "True", "reason": "Converged", "message": "", "lastTransitionTime": "2026-12-01T00:00:00Z",
        }]});
        for (third, want, dropped) in [
            (
                ready,
                vec!["cni", "endpoint", "withoutVIP"],
                vec![Acceptance::new("hostname", "old")],
            ),
            (
                json!({}),
                vec!["cni", "endpoint", "hostname", "withoutVIP"],
                vec![],
            ),
        ] {
            let machines = [("b", &waits), ("a", &waits), ("c", &third)]
                .map(|(name, status)| machine(name, status));
            let pending = Pending::of(&cluster, &machines);
            let settings = pending.accept.iter().map(|entry| entry.setting.as_str());
            assert_eq!(settings.collect::<Vec<_>>(), want);
            assert_eq!(pending.dropped, dropped);
            let shown = pending
                .changes
                .iter()
                .map(|(change, names)| format!("{} {}", change.setting, names.join(",")));
            assert_eq!(shown.collect::<Vec<_>>(), ["endpoint a,b"]);
            for (setting, added) in [("endpoint", 1), ("tryAgain", 0)] {
                let only = Pending::of(&cluster, &machines).select(&cluster, Some(setting));
                assert_eq!((only.changes.len(), only.accept.len()), (added, 3 + added));
            }
        }
    }
}
