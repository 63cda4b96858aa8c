//! The view of a TalosMachine.

use super::{View, health_row, other_conditions, state_rows, who_goes_on};
use crate::actions::api::conditions::if_true;
use crate::actions::machine::inspection::role_name;
use crate::actions::text::rows::{self, list, row, visible};
use ichor_core::config::image::Schematic;
use ichor_core::last_change::{reboot_record, staged_record};
use ichor_core::overview::{Inventory, Level, Step, cause_log, sentences};
use ichor_crds::conditions::{VERSIONS_DIFFER, machine::UNHEALTHY};
use ichor_crds::{Approval, BootImage, MachineRole, TalosMachine};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// Creates the view of a machine that is in the inventory.
pub fn machine_view(machine: &TalosMachine, inventory: &Inventory, now: Timestamp) -> View {
    let name = machine.name_any();
    let assessment = &inventory.machine(&name, now);
    let conditions = machine.status.as_ref().map_or(&[][..], |it| &it.conditions);
    let mut rows = machine_rows(machine);
    rows.extend(disks(machine));
    rows.extend(state_rows(
        assessment,
        &inventory.machine_standing(&name, now),
    ));
    rows.extend(health_row(
        conditions,
        assessment,
        inventory.outage_step(&name),
    ));
    rows.extend(other_conditions(conditions, assessment));
    rows.extend(change_rows(machine));
    rows.extend(super::history::last_change_row(machine));
    rows.extend(
        inventory
            .node_warning(&name)
            .map(|text| rows::paragraph("warning", &text)),
    );
    let next = next(machine, inventory, now, None);
    View { rows, next }
}

/// Names the change on the disk, and the one that waits for a reboot. Its ID is the value of the acceptance `stage`.
fn change_rows(machine: &TalosMachine) -> Vec<rows::Row> {
    let describe =
        |label, id: &str, effect| rows::paragraph(label, &format!("change {id}; {effect}"));
    let staged = staged_record(machine);
    let pending = reboot_record(machine).and_then(|record| Some((record.change.as_ref()?, record)));
    let mut lines = Vec::new();
    if let Some(staged) = staged {
        let same =
            pending.filter(|(_, record)| record.config_hash.as_ref() == Some(&staged.config_hash));
        let id = same.map(|(id, _)| id).or(staged.change.as_ref());
        lines.push(describe(
            "staged",
            id.unwrap_or(&staged.config_hash),
            "any boot activates it",
        ));
        if same.is_some() {
            return lines;
        }
    }
    if let Some((id, record)) = pending {
        let effect = match record.blocked_by {
            Some(_) => "it is blocked, so no reboot activates it",
            None => "only a reboot by Ichor activates it",
        };
        lines.push(describe("pending", id, effect));
    }
    lines
}

/// Returns what to do about a machine whose vitals were read. Its logs can then be read, too. `failing` is the step for a service that fails.
pub fn next_with_logs(
    machine: &TalosMachine,
    inventory: &Inventory,
    now: Timestamp,
    failing: Option<Step>,
) -> String {
    let name = machine.name_any();
    let is_sick = inventory.machine(&name, now).level == Level::Broken
        && inventory.is_healthy(&name, now) != Some(true);
    let text = if machine.spec.role == Some(MachineRole::ControlPlane) {
        "The log of its API server needs talosctl (docs/guides/own-cluster-down.md). To see what the machine logs"
    } else {
        "To see what the machine logs"
    };
    let log = cause_log(machine).map(|log| format!(" {log}"));
    let logs = Step::ichor(
        text,
        format!(
            "machine logs {}{} --tail 50",
            inventory.machine_arguments(&name),
            log.unwrap_or_default()
        ),
    );
    next(machine, inventory, now, failing.or(is_sick.then_some(logs)))
}

fn next(
    machine: &TalosMachine,
    inventory: &Inventory,
    now: Timestamp,
    last: Option<Step>,
) -> String {
    let name = machine.name_any();
    let mut steps = inventory.machine_steps(&name, now);
    steps.extend(last);
    if steps.is_empty() {
        let state = inventory.machine(&name, now);
        let conditions = machine
            .status
            .as_ref()
            .map_or(&[][..], |status| &status.conditions);
        steps.push(if state.level == Level::Working {
            Step::say("Nothing to do. The machine is protected from reclaims")
        } else if state.reason == UNHEALTHY {
            Step::say("It needs repair, and Ichor keeps checking it")
        } else {
            who_goes_on(state.level, conditions)
        });
    }
    sentences(&steps, &machine.namespace().unwrap_or_default())
}

/// Says which machine this is, and what it runs.
pub fn machine_rows(machine: &TalosMachine) -> Vec<rows::Row> {
    let spec = &machine.spec;
    let status = machine.status.clone().unwrap_or_default();
    let role = spec.role.map_or("no role", role_name);
    let cluster = spec.cluster_ref.as_ref();
    let cluster = cluster.map_or_else(
        || "no cluster".to_owned(),
        |cluster| format!("cluster {}", cluster.name),
    );
    let approval = match spec.approval {
        Approval::Pending => "waiting",
        Approval::Approved => "approved",
        Approval::Rejected => "rejected",
    };
    let or_unknown = |text: Option<&str>| text.map_or_else(|| "unknown".to_owned(), visible);
    let mut rows = vec![
        rows::machine(machine),
        row("hostname", or_unknown(machine.hostname())),
        row("role", format!("{role}, {cluster}")),
        row("address", or_unknown(machine.dial_endpoint())),
        row("approval", approval.to_owned()),
    ];
    let version = status
        .talos_version
        .as_deref()
        .filter(|_| spec.approval == Approval::Approved);
    rows.extend(version.map(|it| row("talos", visible(it))));
    if let Some(runs) = status.running_image.as_deref() {
        rows.extend(image(runs, has_other_image(machine)));
    }
    if let Some(settings) = status.settings.as_ref().filter(|it| !it.unknown.is_empty()) {
        let paths = settings.unknown.iter();
        rows.push(list(
            "unknown",
            paths.map(|path| format!("{} (kept)", visible(path))),
        ));
    }
    rows.extend(
        spec.upgrade_hold
            .as_deref()
            .map(|it| row("on hold", visible(it))),
    );
    rows
}

fn disks(machine: &TalosMachine) -> Option<rows::Row> {
    let all = &machine.status.as_ref()?.hardware.as_ref()?.disks;
    let disks = all.iter();
    let disks = disks.map(|disk| rows::volume(&disk.path, disk.size, disk.model.as_deref()));
    (!all.is_empty()).then(|| list("disks", disks))
}

/// Whether the specs have another image than the machine runs.
fn has_other_image(machine: &TalosMachine) -> bool {
    let mut statuses = machine.status.iter();
    statuses.any(|it| if_true(&it.conditions, VERSIONS_DIFFER).is_some())
}

/// The parts that an image adds to Talos. The texts come from the machine, and are not escaped.
#[derive(Debug)]
pub struct ImageContent {
    /// The names of the system extensions.
    pub extensions: Vec<String>,
    /// The name of the overlay.
    pub overlay: Option<String>,
    /// The extra kernel arguments.
    pub kernel_arguments: Vec<String>,
}

impl ImageContent {
    /// Reads the content of an image. Only the schematic names the overlay and the kernel
    /// arguments, so both are empty if the image has no readable schematic.
    pub fn of(image: &BootImage) -> Self {
        let schematic = image
            .definition
            .as_deref()
            .and_then(|definition| Schematic::parse(definition).ok())
            .unwrap_or_default();
        // Talos lists the index of kernel modules as an extension.
        let extensions = image
            .extensions
            .iter()
            .filter(|name| *name != "modules.dep");
        Self {
            extensions: extensions.cloned().collect(),
            overlay: schematic.overlay().map(str::to_owned),
            kernel_arguments: schematic.kernel_arguments().to_vec(),
        }
    }
}

/// Returns the rows for the extensions, the overlay and the kernel arguments of an image.
fn image(runs: &BootImage, is_outdated: bool) -> Vec<rows::Row> {
    let mut content = ImageContent::of(runs);
    if content.extensions.is_empty() {
        let placeholder = if is_outdated {
            "none yet"
        } else {
            "none; to add one, list it in spec.schematic of the cluster, and upgrade"
        };
        content.extensions.push(placeholder.to_owned());
    }
    let parts: [(_, Vec<String>); 3] = [
        ("extensions", content.extensions),
        ("overlay", content.overlay.into_iter().collect()),
        ("kernel", content.kernel_arguments),
    ];
    parts
        .into_iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(label, names)| list(label, names.iter().map(String::as_str).map(visible)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actions::view::overview::{Assessed as _, inventory_with_only};
    use ichor_crds::{LocalReference, TalosOperation};
    use serde_json::{Value, json};

    fn machine(approval: &str, status: &Value) -> TalosMachine {
        let name = "4c4c4544-0042-3510-8052-b4c04f463133";
        serde_json::from_value(json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
            "metadata": {"name": name, "namespace": "ichor-system"},
            "spec": {"approval": approval, "identity": {"uuid": name, "serial": "5B5RF13"}, "endpoint": "10.5.0.7"},
            "status": status,
        }))
        .expect("a machine")
    }

    fn view(machine: &TalosMachine) -> View {
        machine_view(machine, &inventory_with_only(machine), Timestamp::MAX)
    }

    #[test]
    fn a_change_is_shown_with_its_id_and_with_what_activates_it() {
        let stage = |hash| json!({"configHash": hash, "state": "Saved", "change": "c0"});
        let pending = json!({"configHash": "a", "change": "c1"});
        let blocked = json!({"change": "c1", "blockedBy": "why"});
        let waits = ("pending", "c1; only a reboot by Ichor activates it");
        let is_blocked = ("pending", "c1; it is blocked, so no reboot activates it");
        let earlier = ("staged", "c0; any boot activates it");
        for (reboot, staged, want) in [
            (&pending, Value::Null, vec![waits]),
            (&blocked, Value::Null, vec![is_blocked]),
            (
                &pending,
                stage("a"),
                vec![("staged", "c1; any boot activates it")],
            ),
            (&pending, stage("b"), vec![earlier, waits]),
            (&Value::Null, stage("b"), vec![earlier]),
        ] {
            let status = json!({"format": 1, "reboot": reboot, "staged": staged});
            let found: Vec<_> = change_rows(&machine("Approved", &status))
                .into_iter()
                .map(|row| (row.label, row.values))
                .collect();
            let want: Vec<_> = want
                .into_iter()
                .map(|(label, text)| (label, rows::Values::Text(format!("change {text}"))))
                .collect();
            assert_eq!(found, want);
        }
    }

    #[test]
    fn a_pending_machine_is_described_for_its_approval() {
        let status = json!({"hardware": {
            "manufacturer": "Dell", "product": "PowerEdge R640",
            "disks": [{"path": "/dev/sda", "size": 1_920_383_410_176_i64, "model": "PM1643a"}, {"path": "/dev/sdb"}],
        }});
        let want = [
            "  machine     4c4c4544-0042-3510-8052-b4c04f463133   Dell PowerEdge R640, serial 5B5RF13",
            "  hostname    unknown",
            "  role        no role, no cluster",
            "  address     10.5.0.7",
            "  approval    waiting",
            "  disks       /dev/sda (1.9 TB, PM1643a), /dev/sdb",
            "  state       unconfigured, needs approval",
            "  ready       no",
            "",
            "  next        Open the console of the machine to compare its fingerprint, and approve the",
            "              machine:",
            "                ichor machine approve 4c4c4544-0042-3510-8052-b4c04f463133 --role controlplane",
        ];
        assert_eq!(view(&machine("Pending", &status)).lines(), want);
    }

    #[test]
    fn the_logs_are_advised_only_to_somebody_who_has_read_the_machine() {
        let ready = json!({"type": "Ready", "status": "False", "reason": "Unhealthy", "message": "",
            "lastTransitionTime": "2026-12-01T00:00:00Z"});
        let sick = machine(
            "Approved",
            &json!({"conditions": [ready], "nodeName": "worker-7"}),
        );
        assert!(view(&sick).next.starts_with("It needs repair"));
        let failing = Step::say("To see why kubelet fails");
        for (failing, want) in [
            (None, "logs: ichor machine logs"),
            (Some(failing), "kubelet fails"),
        ] {
            let next = next_with_logs(&sick, &inventory_with_only(&sick), Timestamp::MAX, failing);
            assert!(next.contains(want), "{next}");
        }
    }

    #[test]
    fn a_machine_that_is_silent_since_an_upgrade_is_not_told_to_power_on() {
        let ready = json!({"type": "Ready", "status": "False", "reason": "CurrentConfigUnavailable", "message": "",
            "lastTransitionTime": "2026-12-01T00:00:00Z"});
        for (installed_on, want) in [("boot-1", "talosctl rollback"), ("boot-0", "power it on")] {
            let installation = json!({"image": "installer:v1.14.3", "bootID": installed_on});
            let status =
                json!({"conditions": [ready], "bootID": "boot-1", "installation": installation});
            let next = view(&machine("Approved", &status)).next;
            assert!(next.contains(want), "{next}");
        }
    }

    #[test]
    fn a_cordoned_machine_leads_to_its_failed_operation() {
        let ready = json!({"type": "Ready", "status": "True", "reason": "x", "message": "", "lastTransitionTime": "2026-12-01T00:00:00Z"});
        let cordoned = machine("Approved", &json!({"conditions": [ready]}));
        let failed = json!({
            "metadata": {"name": "x"}, "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot"},
            "status": {"phase": "Paused", "failureReason": "why", "machines": [{"name": cordoned.name_any(), "phase": "InProgress", "cordoned": true}]},
        });
        let failed: TalosOperation = serde_json::from_value(failed).expect("an operation");
        let mut inventory = inventory_with_only(&cordoned);
        inventory.insert("x", failed.digest(Timestamp::MAX));
        let next = machine_view(&cordoned, &inventory, Timestamp::MAX).next;
        assert!(next.ends_with("ichor operation list"), "{next}");
    }

    #[test]
    fn the_next_step_depends_on_approval_and_state() {
        let condition = |kind: &str, status: &str, reason: &str| json!({"type": kind, "status": status, "reason": reason, "message": "", "lastTransitionTime": "2026-12-01T00:00:00Z"});
        let not_ready = |reason: &str| condition("Ready", "False", reason);
        let stalled = condition("Stalled", "True", "x");
        for (approval, conditions, want) in [
            ("Rejected", json!([]), "approve it after all"),
            (
                "Approved",
                json!([]),
                "whether the controller runs: kubectl get pods -n ichor-system",
            ),
            (
                "Approved",
                json!([condition("Ready", "True", "x")]),
                "Its TalosCluster cannot be read",
            ),
            (
                "Approved",
                json!([
                    condition("Ready", "True", "x"),
                    condition("VersionsDiffer", "True", "x")
                ]),
                "ichor upgrade talos VERSION --cluster prod --dry-run",
            ),
            (
                "Approved",
                json!([not_ready("Paused"), stalled]),
                "remove spec.paused",
            ),
            ("Approved", json!([not_ready("x")]), "tries again by itself"),
            (
                "Approved",
                json!([not_ready("InstallDiskRefused")]),
                "--disk DISK",
            ),
            (
                "Approved",
                json!([not_ready("DryRunFailed")]),
                "ichor config diff",
            ),
            (
                "Approved",
                json!([not_ready("CurrentConfigUnavailable")]),
                "power it on",
            ),
            ("Approved", json!([not_ready("x"), stalled]), "waits until"),
            (
                "Approved",
                json!([not_ready("BootstrapLost"), stalled]),
                "ichor cluster show prod",
            ),
            (
                "Approved",
                json!([
                    not_ready("RebootRequired"),
                    stalled,
                    condition("NeedsReboot", "True", "x")
                ]),
                "ichor cluster reboot prod --required",
            ),
        ] {
            let mut machine = machine(approval, &json!({"conditions": conditions}));
            machine.spec.cluster_ref = Some(LocalReference::new("prod"));
            let view = view(&machine);
            assert!(view.next.contains(want), "{conditions}: {}", view.next);
        }
    }
}
