//! The view of a TalosCluster.

use super::{State, TRYING, View, WAITING, name_and_creator, states, unreported};
use crate::actions::conditions::if_true;
use crate::actions::rows::{Row, display_name, paragraph, row, visible};
use crate::actions::text::ichor_command;
use ichor_core::access::is_control_plane;
use ichor_core::health::NO_LEADER;
use ichor_core::machines::is_running;
use ichor_core::text::listed;
use ichor_core::{Parsed, discovery};
use ichor_crds::conditions::{BOOTSTRAP_LOST, READY, cluster as reasons};
use ichor_crds::{
    Approval, BUNDLE_KEY, MachineRole, RETRY, TalosCluster, TalosMachine, UpgradePolicy, YES,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;

/// Creates the view of a cluster with these machines.
pub fn cluster_view(cluster: &TalosCluster, machines: &[Parsed<TalosMachine>]) -> View {
    let spec = &cluster.spec;
    let status = cluster.status.clone().unwrap_or_default();
    let id = status
        .cluster_id
        .map(|id| format!(", cluster ID {}", visible(&id)));
    let secret = format!("Secret {}", spec.secrets_bundle_ref.name);
    let versions = [&spec.talos_version, &spec.kubernetes_version].map(|text| visible(text));
    let counts = Counts::of(machines);
    let mut rows = vec![
        row("cluster", name_and_creator(cluster)),
        row("endpoint", visible(&spec.endpoint)),
        row(
            "versions",
            format!("Talos {}, Kubernetes {}", versions[0], versions[1]),
        ),
        row("secrets", secret + &id.unwrap_or_default()),
        row("machines", counts.text()),
    ];
    let windows = spec.maintenance_windows.iter().map(|it| {
        let zone = it.time_zone.as_deref().unwrap_or("UTC");
        visible(&format!("{} ({zone}) for {}", it.schedule, it.duration))
    });
    let checks = spec
        .health_checks
        .iter()
        .map(|it| visible(&format!("{}: {}", it.kind, it.expression)));
    let policy =
        (spec.upgrade_policy == Some(UpgradePolicy::Automatic)).then(|| "automatic".to_owned());
    let rollouts: [(_, Vec<_>); 3] = [
        ("upgrades", policy.into_iter().collect()),
        ("windows", windows.collect()),
        ("checks", checks.collect()),
    ];
    let set = rollouts.into_iter().filter(|it| !it.1.is_empty());
    rows.extend(set.map(|(label, all)| Row {
        label,
        values: all.into_iter().collect(),
    }));
    rows.extend(super::authorities::expiry(&status.ca_expiry));
    let mut conditions = states(&status.conditions);
    // The condition `Ready` is only about the secrets.
    if let (State::Ready, Some(ready)) = (State::of(&status.conditions), conditions.first_mut()) {
        *ready = paragraph("ready", &counts.readiness());
    }
    rows.extend(conditions);
    let next = next(cluster, &status.conditions, &counts);
    View { rows, next }
}

/// The machines of a cluster by role and approval.
struct Counts {
    control_planes: usize,
    workers: usize,
    pending: usize,
    /// Those whose change needs an acceptance.
    unaccepted: usize,
    /// The names of the approved ones that are not ready.
    unready: Vec<String>,
    /// Whether no control plane runs, and one says that etcd has no leader.
    has_lost_quorum: bool,
}

impl Counts {
    fn of(machines: &[Parsed<TalosMachine>]) -> Self {
        let approved = |role| {
            let machines = machines.iter().filter(|machine| machine.is_approved());
            machines.filter(|one| one.spec.role == Some(role)).count()
        };
        let pending = machines
            .iter()
            .filter(|machine| machine.spec.approval == Approval::Pending);
        let statuses = machines.iter().flat_map(|machine| &machine.status);
        let unaccepted = statuses.filter(|it| !it.awaiting_acceptance.is_empty());
        let unready = machines.iter().filter(|machine| {
            let mut statuses = machine.status.iter();
            machine.is_approved() && !statuses.any(|it| if_true(&it.conditions, READY).is_some())
        });
        Self {
            has_lost_quorum: has_lost_quorum(machines),
            unready: unready.map(|it| display_name(it)).collect(),
            unaccepted: unaccepted.count(),
            control_planes: approved(MachineRole::ControlPlane),
            workers: approved(MachineRole::Worker),
            pending: pending.count(),
        }
    }

    fn approved(&self) -> usize {
        self.control_planes + self.workers
    }

    fn readiness(&self) -> String {
        match (self.approved(), self.unready.len()) {
            (0, _) => "no: it has no approved machine yet".to_owned(),
            (_, 0) => "yes: every machine is ready".to_owned(),
            _ if self.has_lost_quorum => format!(
                "no: etcd has lost its quorum. Not ready: {}",
                listed(&self.unready)
            ),
            (all, unready) => format!(
                "no: {} of {all} machines ready. Not ready: {}",
                all.saturating_sub(unready),
                listed(&self.unready)
            ),
        }
    }

    /// `3 control planes, 1 worker, 2 waiting for approval`
    fn text(&self) -> String {
        let plural = |count: usize, one: &str| {
            let end = if count == 1 { "" } else { "s" };
            format!("{count} {one}{end}")
        };
        let mut text = format!(
            "{}, {}",
            plural(self.control_planes, "control plane"),
            plural(self.workers, "worker")
        );
        if self.pending > 0 {
            text = format!("{text}, {} waiting for approval", self.pending);
        }
        if self.unaccepted > 0 {
            text = format!("{text}, {} waiting for an acceptance", self.unaccepted);
        }
        text
    }
}

fn has_lost_quorum(machines: &[Parsed<TalosMachine>]) -> bool {
    let mut control_planes = machines.iter().filter(|it| is_control_plane(it));
    let statuses = control_planes.clone().flat_map(|it| &it.status);
    let conditions = statuses.flat_map(|it| &it.conditions);
    let says = |words: &str| conditions.clone().any(|it| it.message.contains(words));
    // Only a voting member reports on its API server.
    says(NO_LEADER) && !says("the API server") && !control_planes.any(|it| is_running(it))
}

/// Returns the next step for a cluster. Ichor configures machines only in a cluster that it created.
fn next(cluster: &TalosCluster, conditions: &[Condition], counts: &Counts) -> String {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    let command = |arguments: &str| {
        ichor_command(&format!("machine {arguments} --cluster {name}"), &namespace)
    };
    match State::of(conditions) {
        State::Unknown => unreported(&namespace),
        State::Trying(reasons::SECRETS_BUNDLE_UNAVAILABLE | reasons::BUNDLE_DIFFERS)
        | State::Waiting(reasons::SECRETS_BUNDLE_UNAVAILABLE | reasons::BUNDLE_DIFFERS) => format!(
            "Store the secrets of the cluster again, from a copy. Ichor then uses them within a minute: \
             kubectl create secret generic {} -n {namespace} --from-file={BUNDLE_KEY}=FILE --dry-run=client -o yaml | kubectl apply -f -",
            cluster.spec.secrets_bundle_ref.name
        ),
        State::Trying(reasons::CONFLICT) | State::Waiting(reasons::CONFLICT) => format!(
            "Delete this TalosCluster, if the other one is right: kubectl delete taloscluster {name} -n {namespace}"
        ),
        State::Trying(_) => TRYING.to_owned(),
        State::Waiting(_) => WAITING.to_owned(),
        State::Ready if if_true(conditions, BOOTSTRAP_LOST).is_some() => format!(
            "Start all approved control planes, then request another bootstrap: \
             kubectl annotate taloscluster {name} -n {namespace} {RETRY}={YES}"
        ),
        State::Ready if counts.has_lost_quorum => format!(
            "Start the control planes that are down. If they are gone, restore etcd from a snapshot: {}",
            ichor_command("backup restore --help", &namespace)
        ),
        State::Ready if counts.unaccepted > 0 => format!(
            "Revert the changes that the machines wait with, or show and accept them: {}",
            ichor_command(&format!("cluster accept {name}"), &namespace)
        ),
        State::Ready if counts.pending > 0 => format!(
            "Approve or reject the machines that wait. To list them: {}",
            command("list")
        ),
        State::Ready if !cluster.is_managed() && counts.approved() == 0 => format!(
            "A machine without an approved TalosMachine counts as an orphan, which operators can wipe. To adopt the machines: {}",
            ichor_command(&format!("adopt --cluster {name}"), &namespace)
        ),
        State::Ready if cluster.spec.bootstrap && counts.control_planes == 0 => {
            let what = "The cluster needs a control plane. Boot a machine with Talos, and";
            if discovery::settings(cluster).is_some() {
                format!("{what} look for it: {}", command("discover"))
            } else {
                format!("{what} add its address: {}", command("add ADDRESS"))
            }
        }
        State::Ready => format!("To list its machines: {}", command("list")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::REQUESTED_BY;
    use serde_json::{Value, json};

    fn cluster(conditions: &Value) -> TalosCluster {
        changed(conditions, &json!({}))
    }

    /// A cluster with other fields in its spec.
    fn changed(conditions: &Value, fields: &Value) -> TalosCluster {
        let mut cluster = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
            "metadata": {"name": "prod", "namespace": "ichor-system", "annotations": {REQUESTED_BY: "alice"}},
            "spec": {
                "endpoint": "https://10.5.0.10:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
                "secretsBundleRef": {"name": "prod-bundle-x7k2p9qd"}, "kubernetesAccess": "bundle",
            },
            "status": {"clusterID": "R59LxzvB1go+qenA5oxGZUHE3SYNo9mrLbaHfND3EkI=", "conditions": conditions},
        });
        for (key, value) in fields.as_object().into_iter().flatten() {
            cluster["spec"][key] = value.clone();
        }
        serde_json::from_value(cluster).expect("a cluster")
    }

    fn condition(kind: &str, status: &str, reason: &str, message: &str) -> Value {
        json!({"type": kind, "status": status, "reason": reason, "message": message,
            "lastTransitionTime": "2026-12-01T00:00:00Z"})
    }

    fn machine(name: &str, approval: &str, role: &str) -> Parsed<TalosMachine> {
        let machine = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": name},
            "spec": {"approval": approval, "role": role, "identity": {"uuid": name}},
        });
        Parsed::read(&machine).expect("a machine")
    }

    #[test]
    fn a_cluster_is_described_with_its_machines() {
        let ready = condition("Ready", "True", "Ready", "the secrets bundle is readable");
        let other = condition("Other", "True", "x", "etcd did not \u{1b}start");
        let machines = [
            machine("a", "Approved", "controlplane"),
            machine("b", "Approved", "worker"),
            machine("c", "Approved", "worker"),
            machine("d", "Pending", "worker"),
            machine("e", "Rejected", "worker"),
        ];
        let view = cluster_view(&cluster(&json!([ready, other])), &machines);
        let want = [
            "  cluster     prod, created by alice",
            "  endpoint    https://10.5.0.10:6443",
            "  versions    Talos v1.14.0, Kubernetes v1.37.0",
            "  secrets     Secret prod-bundle-x7k2p9qd, cluster ID R59LxzvB1go+qenA5oxGZUHE3SYNo9mrLbaHfND3EkI=",
            "  machines    1 control plane, 2 workers, 1 waiting for approval",
            "  ready       no: 0 of 3 machines ready. Not ready: a, b, c",
            r"  also        Other: etcd did not \u{1b}start",
            "",
            "  next        Approve or reject the machines that wait. To list them:",
            "                ichor machine list --cluster prod",
        ];
        assert_eq!(view.lines(), want);
    }

    #[test]
    fn a_lost_quorum_is_named_with_its_remedy() {
        let usable = cluster(&json!([condition("Ready", "True", "Ready", "")]));
        let (gone, silent) = (
            "no route",
            "the API server at 10.5.0.3:6443 does not answer",
        );
        for (messages, is_lost) in [
            ([NO_LEADER, gone, gone], true),
            ([NO_LEADER, silent, silent], false),
            ([gone, gone, gone], false),
        ] {
            let machines = messages.map(|message| {
                let machine = json!({
                    "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": "cp"},
                    "spec": {"approval": "Approved", "role": "controlplane", "identity": {"uuid": "cp"}},
                    "status": {"conditions": [condition("Ready", "False", "NotRunning", message)]},
                });
                Parsed::read(&machine).expect("a machine")
            });
            let text = cluster_view(&usable, &machines).lines().join("\n");
            assert_eq!(text.contains("lost its quorum"), is_lost, "{text}");
            assert_eq!(text.contains("ichor backup restore"), is_lost, "{text}");
        }
    }

    #[test]
    fn a_cluster_is_ready_only_if_its_machines_are() {
        let usable = cluster(&json!([condition("Ready", "True", "Ready", "")]));
        for (states, want) in [
            (&[][..], "no: it has no approved machine yet"),
            (&["True", "True"], "yes: every machine is ready"),
            (
                &["True", "False"],
                "no: 1 of 2 machines ready. Not ready: False",
            ),
        ] {
            let machines = states.iter().map(|ready| {
                let mut machine = TalosMachine::clone(&machine(ready, "Approved", "worker"));
                let status = json!({"conditions": [condition("Ready", ready, "x", "")]});
                machine.status = serde_json::from_value(status).expect("a status");
                Parsed::from(machine)
            });
            let lines = cluster_view(&usable, &machines.collect::<Vec<_>>()).lines();
            assert!(
                lines.contains(&format!("  ready       {want}")),
                "{lines:?}"
            );
        }
    }

    #[test]
    fn every_state_has_a_next_step() {
        let stalled = condition("Stalled", "True", "x", "x");
        let not_ready = |reason: &str| condition("Ready", "False", reason, "why");
        let ready = || condition("Ready", "True", "Ready", "");
        let lost = condition("BootstrapLost", "True", "BootstrapLost", "why");
        let new = json!({"bootstrap": true});
        let sought = json!({"bootstrap": true, "discovery": {"cidrs": ["10.5.0.0/24"]}});
        let existing = json!({});
        for (conditions, fields, approved, want) in [
            (json!([]), &new, "", "kubectl get pods -n ichor-system"),
            (
                json!([not_ready("SecretsBundleUnavailable")]),
                &new,
                "",
                "kubectl create secret generic prod-bundle-x7k2p9qd -n ichor-system --from-file=bundle=FILE",
            ),
            (
                json!([not_ready("Conflict")]),
                &new,
                "",
                "kubectl delete taloscluster prod -n ichor-system",
            ),
            (
                json!([not_ready("Later")]),
                &new,
                "",
                "tries again by itself",
            ),
            (
                json!([not_ready("Later"), stalled]),
                &new,
                "",
                "waits until",
            ),
            (
                json!([ready()]),
                &new,
                "",
                "needs a control plane. Boot a machine with Talos, and add its address: ichor machine add ADDRESS --cluster prod",
            ),
            (
                json!([ready()]),
                &sought,
                "worker",
                "needs a control plane. Boot a machine with Talos, and look for it: ichor machine discover --cluster prod",
            ),
            (
                json!([ready()]),
                &new,
                "controlplane",
                "ichor machine list --cluster prod",
            ),
            (
                json!([ready(), lost]),
                &new,
                "controlplane",
                "kubectl annotate taloscluster prod -n ichor-system ichor.maesh.dev/retry=true",
            ),
            // Ichor does not configure its machines.
            (
                json!([ready()]),
                &existing,
                "",
                "To adopt the machines: ichor adopt --cluster prod",
            ),
            (
                json!([ready()]),
                &existing,
                "worker",
                "ichor machine list --cluster prod",
            ),
        ] {
            let machines = Some(approved).filter(|role| !role.is_empty());
            let machines = machines.map(|role| machine("a", "Approved", role));
            let machines: Vec<_> = machines.into_iter().collect();
            let view = cluster_view(&changed(&conditions, fields), &machines);
            assert!(view.next.contains(want), "{conditions}: {}", view.next);
        }
    }
}
