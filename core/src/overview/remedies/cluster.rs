//! The next steps for a cluster.

use super::versions::{cilium_row, upgrade_step};
use super::wording::{in_git, not_known_step, unreported};
use crate::cluster::roles::{DEFAULT_MAX, Suggestion};
use crate::operations::Class;
use crate::overview::cluster::{
    CA_EXPIRES, ETCD_FULL, ETCD_NEARLY_FULL, IMAGES_DIFFER, MACHINES_PAUSED, NO_BACKUP,
    NO_CONTROL_PLANE, NO_MACHINES, ORPHANS, PARTLY_POWERED_OFF, QUORUM_LOST, ROTATION_UNFINISHED,
};
use crate::overview::inventory::CLUSTER;
use crate::overview::machine::UNREPORTED;
use crate::overview::{Assessment, ClusterDigest, Dialog, Inventory, Level, Step};
use ichor_crds::conditions::{DEAD_ETCD_MEMBERS, POWERED_OFF, cluster as cause};
use ichor_crds::{BUNDLE_KEY, OperationKind, RETRY, YES};
use k8s_openapi::jiff::Timestamp;

impl Inventory {
    /// Returns the steps for a cluster. A pending wipe of a machine that is down comes first, then
    /// a failed change, then the cluster's own state. Without any of these, the result has the
    /// steps for the cluster's advice, and for the most urgent of its other objects.
    pub fn cluster_steps(&self, name: &str, now: Timestamp) -> Vec<Step> {
        let mut members = self.members(name);
        if let Some(step) = members.find_map(|(machine, _)| self.cancel_wipe_step(machine, now)) {
            return vec![step];
        }
        let own = self.cluster_row(name, &self.cluster(name, now));
        let mut items = self.items(now);
        items.retain(|item| item.cluster == name && item.assessment.level <= Level::Waiting);
        if let Some(change) = self.failed_changes(&items, now).pop() {
            return [change.steps, own].concat();
        }
        if !own.is_empty() {
            return own;
        }
        let first_other = items.iter().position(|item| item.kind != CLUSTER);
        let mut steps = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let mut item_steps = self.steps(item, now);
            if Some(index) == first_other && item_steps.is_empty() {
                steps.push(Step::ichor("To see what needs you, and why", "status"));
            } else if Some(index) == first_other || item.kind == CLUSTER {
                item_steps.retain(|step| !steps.contains(step));
                steps.extend(item_steps);
            }
        }
        steps
    }

    pub(super) fn cluster_row(&self, name: &str, state: &Assessment) -> Vec<Step> {
        let Some(cluster) = self.clusters.get(name) else {
            return Vec::new();
        };
        let step = match state.reason.as_str() {
            _ if state.level == Level::NotKnown => not_known_step(),
            UNREPORTED => unreported(),
            cause::SECRETS_BUNDLE_UNAVAILABLE | cause::BUNDLE_DIFFERS => {
                return bundle_row(cluster);
            }
            cause::CONFLICT if cluster.tool.is_some() => Step::say(format!(
                "If the other TalosCluster is right, delete this one{}",
                in_git(cluster.tool)
            )),
            cause::CONFLICT => Step::kubectl(
                "If the other TalosCluster is right, delete this one",
                format!("delete taloscluster {name}"),
            ),
            cause::RESTORE_DELETED => {
                Step::ichor("Restore etcd again. To see the backups", "backup list")
            }
            cause::BOOTSTRAP_LOST => Step::kubectl(
                "Start all approved control planes, then request another bootstrap",
                format!("annotate taloscluster {name} {RETRY}={YES}"),
            ),
            QUORUM_LOST => {
                return vec![
                    Step::ichor(
                        "Start the control planes that are down. To see the members",
                        format!("etcd status {name}"),
                    ),
                    Step::ichor(
                        "Only if they are gone for good, restore etcd from a snapshot",
                        "backup restore --help",
                    ),
                ];
            }
            DEAD_ETCD_MEMBERS => {
                return cluster
                    .dead_member_advice
                    .iter()
                    .cloned()
                    .map(Step::from)
                    .collect();
            }
            cause::PRUNED | cause::FILES_DELETED | cause::ALL_DELETED => {
                return self.acceptance_row(name);
            }
            cause::PAUSED => self.unpause_cluster_step(name),
            ETCD_FULL | ETCD_NEARLY_FULL => {
                let defragment = Step::ichor(
                    "To release unused space, and end the alarm if there is one",
                    format!("etcd defragment --cluster {name}"),
                );
                self.unless_blocked(name, Class::Direct, defragment.opens(Dialog::Defragment))
            }
            POWERED_OFF | PARTLY_POWERED_OFF => {
                Step::say("To use the machines that are off, power them on")
            }
            NO_MACHINES | NO_CONTROL_PLANE => self.first_machines_step(name, cluster),
            NO_BACKUP => {
                Step::ichor("To create a backup", "backup create --help").opens(Dialog::Backup)
            }
            ORPHANS => return self.orphans_row(name, cluster),
            CA_EXPIRES => Step::ichor(
                "A rotation renews the CAs talos, kubernetes and etcd, but not that of the aggregator",
                "cluster rotate-ca --help",
            ),
            ROTATION_UNFINISHED => {
                let flags = cluster.rotating.join(" ");
                Step::ichor(
                    "To continue the rotation",
                    format!("cluster rotate-ca {name} {flags}"),
                )
            }
            MACHINES_PAUSED => {
                let paused = self.members(name).find(|(_, member)| member.is_paused);
                let Some((machine, member)) = paused else {
                    return Vec::new();
                };
                self.unpause_step(machine, member)
            }
            cause::VERSIONS_DIFFER | IMAGES_DIFFER => return self.versions_row(name, cluster),
            cause::MANIFESTS_DIFFER => upgrade_step(
                "To update the manifests",
                OperationKind::ApplyManifests,
                "manifests",
                "",
                name,
            ),
            cause::CILIUM_DIFFERS => return cilium_row(name, cluster),
            kind => return self.warning_row(name, kind),
        };
        vec![step]
    }

    /// Returns the step that ends the pause of a cluster. It names a wipe that would then begin.
    pub(super) fn unpause_cluster_step(&self, name: &str) -> Step {
        let effect = self.members(name).find_map(|(machine, digest)| {
            let operation = self.planned_wipe(machine)?;
            Some(format!(
                ", and let operation {operation} wipe the machine {}",
                digest.label
            ))
        });
        Step::say(format!(
            "To continue{}, remove spec.paused from the {CLUSTER}{}",
            effect.unwrap_or_default(),
            in_git(self.clusters.get(name).and_then(|cluster| cluster.tool))
        ))
    }

    /// Returns the steps for the warnings of this kind about the machines of a cluster.
    fn warning_row(&self, cluster: &str, kind: &str) -> Vec<Step> {
        let mut warnings = self.warnings_in(cluster);
        warnings.retain(|(_, warning)| warning.kind == kind);
        let mut steps: Vec<Step> = warnings
            .iter()
            .filter_map(|(_, warning)| warning.step())
            .collect();
        steps.sort_by(|left, right| left.text.cmp(&right.text));
        steps.dedup();
        steps
    }

    /// Returns the role to suggest for a machine. Returns `None` if it has a role, or was not read.
    pub fn suggestion(&self, name: &str) -> Option<Suggestion> {
        let machine = self
            .machines
            .get(name)
            .filter(|machine| !machine.has_role)?;
        let control_planes = self
            .members(&machine.cluster)
            .filter(|(_, member)| member.is_control_plane);
        let cluster = self.clusters.get(&machine.cluster);
        let max = cluster.map_or(DEFAULT_MAX, |cluster| cluster.max_control_planes);
        let lost = self
            .members(&machine.cluster)
            .filter(|(_, member)| member.is_lost_control_plane);
        Some(Suggestion::with_lost(
            control_planes.count(),
            lost.count(),
            max,
        ))
    }

    /// Returns the step that approves a machine, with the suggested role if it has none.
    pub(super) fn approve_step(&self, name: &str, text: &str) -> Step {
        let step = match self.suggestion(name) {
            Some(suggestion) => Step::ichor(
                suggestion.explain(text),
                format!("machine approve {name} --role {}", suggestion.role()),
            ),
            None => Step::ichor(text, format!("machine approve {name}")),
        };
        step.opens(Dialog::AddMachine)
    }

    /// Returns the step for a cluster that has no approved machine or control plane yet.
    fn first_machines_step(&self, name: &str, cluster: &ClusterDigest) -> Step {
        const BOOT: &str = "The cluster needs a control plane. Boot a machine with Talos, and";
        let has_pending = self
            .machines
            .values()
            .any(|machine| machine.cluster == name && machine.is_pending());
        let (text, arguments) = if has_pending {
            (
                "Approve or reject the machines that wait. To list them".to_owned(),
                "machine list",
            )
        } else if !cluster.is_managed {
            let text = "A machine without an approved TalosMachine counts as an orphan, which operators can wipe. To adopt the machines";
            (text.to_owned(), "adopt")
        } else if cluster.has_discovery {
            (format!("{BOOT} look for it"), "machine discover")
        } else {
            (format!("{BOOT} add its address"), "machine add ADDRESS")
        };
        Step::ichor(text, format!("{arguments} --cluster {name}")).opens(Dialog::AddMachine)
    }

    fn orphans_row(&self, name: &str, cluster: &ClusterDigest) -> Vec<Step> {
        let Some(address) = self.orphans(name).into_iter().next() else {
            return Vec::new();
        };
        let adopt = if cluster.is_managed {
            Step::ichor(
                "To keep one",
                format!("adopt --cluster {name} --add-machine {address}"),
            )
        } else {
            Step::ichor("To adopt them", format!("adopt --cluster {name}"))
        };
        let wipe = Step::ichor(
            "To wipe one",
            format!("machine reclaim {address} --cluster {name}"),
        );
        vec![adopt, wipe.opens(Dialog::AddMachine)]
    }
}

/// Returns the steps that store the secrets bundle of a cluster again.
///
/// The file `secrets.yaml` that `ichor adopt` writes is named like a bundle, but contains whole
/// Secrets, so it is applied directly. `--force-conflicts` is needed because an earlier attempt may
/// own their fields.
fn bundle_row(cluster: &ClusterDigest) -> Vec<Step> {
    let store = format!(
        "create secret generic {} --from-file={BUNDLE_KEY}=FILE --dry-run=client -o yaml | kubectl apply -f -",
        cluster.bundle
    );
    if !cluster.is_adopted {
        let text = "Store the secrets of the cluster again, from a copy. Ichor then uses them within a minute";
        return vec![Step::kubectl(text, store)];
    }
    vec![
        Step::kubectl(
            "Apply the Secrets that ichor adopt wrote. Ichor then uses them within a minute",
            "apply --server-side --force-conflicts -f FOLDER/secrets/secrets.yaml",
        ),
        Step::kubectl(
            "Without that file, store the output of ichor config bundle",
            store,
        ),
    ]
}
