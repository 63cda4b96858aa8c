//! The view of a TalosCluster.

use super::{View, name_and_creator, other_conditions, state_rows, who_goes_on};
use crate::actions::api::conditions::if_true;
use crate::actions::text::rows::{Row, paragraph, row, visible};
use ichor_core::Parsed;
use ichor_core::cluster::database;
use ichor_core::overview::{Appointment, Assessment, Inventory, Level, Step, sentences};
use ichor_crds::conditions::READY;
use ichor_crds::conditions::{DEAD_ETCD_MEMBERS, DISK_PRESSURE};
use ichor_crds::{
    Approval, DefragmentPolicy, EtcdDatabase, MachineRole, TalosCluster, TalosMachine,
    UpgradePolicy,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// Creates the view of a cluster with these machines. The inventory must have both.
pub fn cluster_view(
    cluster: &TalosCluster,
    machines: &[Parsed<TalosMachine>],
    inventory: &Inventory,
    now: Timestamp,
) -> View {
    let spec = &cluster.spec;
    let status = cluster.status.clone().unwrap_or_default();
    let id = status
        .cluster_id
        .map(|id| format!(", cluster ID {}", visible(&id)));
    let secret = format!("Secret {}", spec.secrets_bundle_ref.name);
    let [talos, kubernetes] = inventory.versions(&cluster.name_any());
    let talos = versions(&talos, &spec.talos_version);
    let kubernetes = versions(&kubernetes, &spec.kubernetes_version);
    let counts = Counts::of(machines);
    let mut rows = vec![
        row("cluster", name_and_creator(cluster)),
        row("endpoint", visible(&spec.endpoint)),
        row(
            "versions",
            visible(&format!("Talos {talos}, Kubernetes {kubernetes}")),
        ),
        row("secrets", secret + &id.unwrap_or_default()),
        row("machines", counts.text()),
    ];
    rows.extend(status.etcd.as_ref().map(etcd));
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
    let defragments = (spec.defragment_policy == Some(DefragmentPolicy::Automatic))
        .then(|| "automatic".to_owned());
    let rollouts: [(_, Vec<_>); 4] = [
        ("defragment", defragments.into_iter().collect()),
        ("upgrades", policy.into_iter().collect()),
        ("windows", windows.collect()),
        ("checks", checks.collect()),
    ];
    let set = rollouts.into_iter().filter(|it| !it.1.is_empty());
    rows.extend(set.map(|(label, all)| Row {
        label,
        values: all.into_iter().collect(),
    }));
    rows.extend(super::authorities::expiry_row(&status.ca_expiry));
    rows.extend(super::authorities::rotation_row(cluster));
    let assessment = inventory.cluster(&cluster.name_any(), now);
    rows.extend(state_rows(
        &assessment,
        &inventory.cluster_standing(&cluster.name_any(), now),
    ));
    rows.extend(other_conditions(&status.conditions, &assessment));
    let name = cluster.name_any();
    let mut items = inventory.items(now);
    items.retain(|item| item.cluster == name);
    for change in inventory.failed_changes(&items, now) {
        rows.push(paragraph(
            "failed",
            &format!("{}\n{}", change.title, change.paragraphs.join("\n")),
        ));
    }
    let is_shown = |advice: &Assessment| {
        status
            .conditions
            .iter()
            .filter(|condition| {
                ![DEAD_ETCD_MEMBERS, DISK_PRESSURE].contains(&condition.type_.as_str())
            })
            .any(|condition| condition.reason == advice.reason)
    };
    let advice = inventory.advice(&cluster.name_any(), now).into_iter();
    rows.extend(
        advice
            .filter(|it| !is_shown(it))
            .map(|it| paragraph("warning", &it.message)),
    );
    let reclaims = items.iter().filter(|item| item.kind == "MachineReclaim");
    rows.push(Row {
        label: "reclaims",
        values: reclaims
            .map(|item| {
                visible(&format!(
                    "{} ({}): {}",
                    item.subject,
                    item.names.concat(),
                    item.assessment.in_words()
                ))
            })
            .collect(),
    });
    let agenda = inventory.agenda.of(&name, now);
    rows.push(Row {
        label: "upcoming",
        values: agenda_lines(&agenda).into_iter().collect(),
    });
    let mut steps = inventory.cluster_steps(&name, now);
    let is_usable =
        if_true(&status.conditions, READY).is_some() && assessment.level != Level::Broken;
    if assessment.level == Level::Working || (steps.is_empty() && is_usable) {
        steps.push(Step::ichor(
            "To list its machines",
            format!("machine list --cluster {name}"),
        ));
    } else if steps.is_empty() {
        steps.push(who_goes_on(assessment.level, &status.conditions));
    }
    let next = sentences(&steps, &cluster.namespace().unwrap_or_default());
    View { rows, next }
}

/// `Sat 2027-01-02 02:00 UTC   Talos upgrade v1.14.3 (talos-upgrade-4f2a91c0)`, for each appointment.
pub fn agenda_lines(agenda: &[Appointment]) -> Vec<String> {
    let width = agenda.iter().map(|entry| entry.when_in_words().len()).max();
    let width = width.unwrap_or_default();
    let line = |(index, it): (usize, &Appointment)| {
        let is_repeated = index > 0 && agenda[index - 1].when == it.when;
        let when = if is_repeated { "" } else { it.when_in_words() };
        let name = it.operation.as_ref().map(|name| format!(" ({name})"));
        let name = name.unwrap_or_default();
        visible(&format!("{when:width$}   {}{name}", it.subject))
    };
    agenda.iter().enumerate().map(line).collect()
}

/// `about 640 MiB of a quota of 2.0 GiB, about 256 MiB in use, alarm NOSPACE`
fn etcd(database: &EtcdDatabase) -> Row {
    let mut parts = vec![database::describe_rounded(database)];
    let alarms = database.alarms.iter();
    parts.extend(alarms.map(|it| format!("alarm {}", it.name())));
    row("etcd", parts.join(", "))
}

/// Returns the versions that machines run, and that of the spec if it differs.
fn versions(running: &[String], wanted: &str) -> String {
    match running {
        [] => format!("{wanted} (spec)"),
        [one] if one == wanted => one.clone(),
        _ => format!("{} (spec: {wanted})", running.join(" and ")),
    }
}

/// Does the same without spaces, for a table: `v1.13.5,v1.13.9(spec:v1.13.9)`
pub fn versions_cell(running: &[String], wanted: &str) -> String {
    let cell = match running {
        [] => format!("{wanted}(spec)"),
        [one] if one == wanted => one.clone(),
        _ => format!("{}(spec:{wanted})", running.join(",")),
    };
    // A machine can report any text as its version.
    cell.replace(' ', "")
}

/// The machines of a cluster by role and approval.
struct Counts {
    control_planes: usize,
    workers: usize,
    pending: usize,
    /// Those whose change needs an acceptance.
    unaccepted: usize,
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
        Self {
            unaccepted: unaccepted.count(),
            control_planes: approved(MachineRole::ControlPlane),
            workers: approved(MachineRole::Worker),
            pending: pending.count(),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actions::view::overview::Assessed as _;
    use ichor_crds::REQUESTED_BY;
    use serde_json::{Value, json};

    fn view(cluster: &TalosCluster, machines: &[Parsed<TalosMachine>]) -> View {
        let now = "2026-12-01T12:00:00Z".parse().expect("a time");
        let mut inventory = Inventory::new(Assessment::new(Level::Working, "Running", ""));
        inventory.set_forbidden("TalosEtcdBackup", true);
        inventory.insert("prod", cluster.digest(now));
        for (at, machine) in machines.iter().enumerate() {
            let mut machine = TalosMachine::clone(machine);
            machine.spec.cluster_ref = Some(ichor_crds::LocalReference::new("prod"));
            inventory.insert(&at.to_string(), machine.digest(now));
        }
        cluster_view(cluster, machines, &inventory, now)
    }

    #[test]
    fn the_versions_that_run_are_shown_with_the_difference() {
        for (running, text, cell) in [
            (&[][..], "v2 (spec)", "v2(spec)"),
            (&["v2"], "v2", "v2"),
            (&["v1"], "v1 (spec: v2)", "v1(spec:v2)"),
            (&["v1", "v2"], "v1 and v2 (spec: v2)", "v1,v2(spec:v2)"),
        ] {
            let running: Vec<_> = running.iter().map(ToString::to_string).collect();
            assert_eq!(versions(&running, "v2"), text);
            assert_eq!(versions_cell(&running, "v2"), cell);
        }
    }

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
        let view = self::view(&cluster(&json!([ready, other])), &machines);
        let want = [
            "  cluster     prod, created by alice",
            "  endpoint    https://10.5.0.10:6443",
            "  versions    Talos v1.14.0 (spec), Kubernetes v1.37.0 (spec)",
            "  secrets     Secret prod-bundle-x7k2p9qd, cluster ID R59LxzvB1go+qenA5oxGZUHE3SYNo9mrLbaHfND3EkI=",
            "  machines    1 control plane, 2 workers, 1 waiting for approval",
            "  state       not known, not checked yet",
            "  ready       no: 0 of 3 machines healthy. Health not known: a, b, c",
            r"  warning     etcd did not \u{1b}start",
            "",
            "  next        To see its hardware: ichor machine show 3",
            "              Open the console of the machine to compare its fingerprint, and approve the",
            "              machine:",
            "                ichor machine approve 3",
        ];
        assert_eq!(view.lines(), want);
    }

    #[test]
    fn etcd_is_shown_with_what_it_needs() {
        for (mib, alarms, want) in [
            (
                64,
                json!([]),
                "about 64 MiB of a quota of 2.0 GiB, less than 64 MiB in use\n",
            ),
            (1792, json!([]), "etcd has reached 87% of its quota"),
            (
                2048,
                json!(["NOSPACE"]),
                "ichor etcd defragment --cluster prod",
            ),
            (
                64,
                json!(["CORRUPT", "NOSPACE"]),
                "no: etcd has the alarm CORRUPT",
            ),
        ] {
            let mut cluster = cluster(&json!([condition("Ready", "True", "Ready", "")]));
            let etcd = json!({"sizeBytes": mib * (1_i64 << 20), "usedBytes": 32 << 20, "quotaBytes": 2_i64 << 30, "alarms": alarms});
            cluster.status.get_or_insert_default().etcd =
                serde_json::from_value(etcd).expect("a database");
            let text = view(&cluster, &[]).lines().join("\n");
            assert!(text.contains(want), "{text}");
        }
    }

    #[test]
    fn a_lost_quorum_is_named_with_its_remedy() {
        let usable = cluster(&json!([condition("Ready", "True", "Ready", "")]));
        for (leaders, is_lost) in [
            ([Some("False"), None, None], true),
            ([Some("False"), Some("True"), Some("True")], false),
            ([None, None, None], false),
        ] {
            let machines = leaders.map(|has_leader| {
                let mut conditions = vec![condition("Ready", "False", "NotRunning", "")];
                conditions.extend(has_leader.map(|status| condition("EtcdHasLeader", status, "Unhealthy", "")));
                let machine = json!({
                    "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": "cp"},
                    "spec": {"approval": "Approved", "role": "controlplane", "identity": {"uuid": "cp"}},
                    "status": {"conditions": conditions},
                });
                Parsed::read(&machine).expect("a machine")
            });
            let text = view(&usable, &machines).lines().join("\n");
            assert_eq!(text.contains("lost its quorum"), is_lost, "{text}");
            assert_eq!(text.contains("ichor backup restore"), is_lost, "{text}");
        }
    }

    #[test]
    fn a_cluster_is_ready_only_if_its_machines_are() {
        let usable = cluster(&json!([condition("Ready", "True", "Ready", "")]));
        for (states, want) in [
            (&[][..], "no: it has no approved machine yet"),
            (&["True", "True"], "yes: every machine is healthy"),
            (
                &["True", "False"],
                "no: 1 of 2 machines healthy. Not healthy: False",
            ),
        ] {
            let machines = states.iter().map(|ready| {
                let mut machine = TalosMachine::clone(&machine(ready, "Approved", "worker"));
                let status = json!({"conditions": [condition("Ready", ready, "x", "")]});
                machine.status = serde_json::from_value(status).expect("a status");
                Parsed::from(machine)
            });
            let lines = view(&usable, &machines.collect::<Vec<_>>()).lines();
            assert!(
                lines.contains(&format!("  ready       {want}")),
                "{lines:?}"
            );
        }
    }

    #[test]
    fn machines_that_are_off_come_before_those_that_wait_for_approval() {
        let off = json!({
            "metadata": {"name": "a"},
            "spec": {"approval": "Approved", "role": "controlplane", "identity": {"uuid": "a"}},
            "status": {"conditions": [
                condition("Ready", "False", "CurrentConfigUnavailable", ""),
                condition("Waiting", "True", "MachineOff", ""),
                condition("PoweredOff", "True", "PoweredOff", ""),
            ]},
        });
        let machines = [
            Parsed::read(&off).expect("a machine"),
            machine("b", "Pending", "worker"),
        ];
        let cluster = cluster(&json!([condition("Ready", "True", "Ready", "")]));
        let text = view(&cluster, &machines).lines().join("\n");
        assert!(text.contains("power them on"), "{text}");
        assert!(!text.contains("ichor machine approve"), "{text}");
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
                "kubectl create secret generic prod-bundle-x7k2p9qd --from-file=bundle=FILE --dry-run=client -o yaml | kubectl apply -f - -n ichor-system",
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
                "kubectl annotate taloscluster prod ichor.maesh.dev/retry=true -n ichor-system",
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
            let view = self::view(&changed(&conditions, fields), &machines);
            assert!(view.next.contains(want), "{conditions}: {}", view.next);
        }
    }
}
