//! The view of a TalosMachine.

use super::{
    State, TRYING, View, WAITING, health_row, other_conditions, state_rows, stopped, unreported,
};
use crate::actions::conditions::if_true;
use crate::actions::inspection::role_name;
use crate::actions::rows::{self, list, row, visible};
use crate::actions::text::{ichor_command, machine_words};
use ichor_core::config::image::Schematic;
use ichor_core::machines::change::{ChangeState, Failure};
use ichor_core::machines::is_locked_out;
use ichor_core::operations::steps::IF_IT_HANGS;
use ichor_core::overview::{Inventory, Level, SpecMatch};
use ichor_crds::conditions::operation::STEP_FAILED;
use ichor_crds::conditions::{HEALTHY, VERSIONS_DIFFER, machine as reasons};
use ichor_crds::{Approval, BootImage, MachineRole, TalosMachine};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// The next step for a machine that fails its health check.
const NEEDS_REPAIR: &str = "It needs repair, and Ichor keeps checking it.";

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
    rows.extend(health_row(conditions, assessment));
    rows.extend(other_conditions(conditions));
    let next = match assessment.level {
        _ if let Some(operation) = inventory.waiting_wipe(&name, now) => {
            before_power_on(machine, operation)
        }
        Level::Broken
            if State::of(conditions) == State::Trying(reasons::UNHEALTHY)
                && ChangeState::of(machine).failure().is_none() =>
        {
            NEEDS_REPAIR.to_owned()
        }
        Level::NotKnown => stopped(&machine.namespace().unwrap_or_default()),
        Level::PoweredOff => "To use it again, power it on.".to_owned(),
        Level::Working if assessment.reason == STEP_FAILED => format!(
            "To see why the operation has failed, and how to go on: {}",
            ichor_command("operation list", &machine.namespace().unwrap_or_default())
        ),
        _ => next(machine, State::of(conditions), inventory.spec_match(&name)),
    };
    View { rows, next }
}

/// The next step for a machine that is down, while an operation waits to wipe it.
pub(super) fn before_power_on(machine: &TalosMachine, operation: &str) -> String {
    let cancel = ichor_command(
        &format!("operation cancel {operation}"),
        &machine.namespace().unwrap_or_default(),
    );
    format!(
        "An operation waits to wipe {}. To keep the machine, cancel that before you power it on: {cancel}",
        visible(&machine.label())
    )
}

/// Replaces the rows of a view with those that were read from the machine. Its logs can then be read, too, so the next step may name them.
pub fn with_vitals(view: View, vitals: View, machine: &TalosMachine) -> View {
    let is_healthy = machine
        .status
        .iter()
        .any(|status| if_true(&status.conditions, HEALTHY).is_some());
    let next = if !vitals.next.is_empty() {
        vitals.next
    } else if [TRYING, NEEDS_REPAIR].contains(&view.next.as_str()) && !is_healthy {
        let logs = format!("machine logs {} --tail 50", visible(&machine.label()));
        let command = ichor_command(&logs, &machine.namespace().unwrap_or_default());
        let api_server = if machine.spec.role == Some(MachineRole::ControlPlane) {
            " The log of its API server needs talosctl (docs/guides/own-cluster-down.md)."
        } else {
            ""
        };
        format!(
            "{}{api_server} To see what the machine logs: {command}",
            view.next
        )
    } else {
        view.next
    };
    View { next, ..vitals }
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

/// Whether an upgrade may have installed another Talos on the boot on which the machine was last seen.
fn boots_new_talos(machine: &TalosMachine) -> bool {
    machine.status.as_ref().is_some_and(|status| {
        let installation = status.installation.as_deref();
        installation.is_some_and(|it| it.boot_id == status.boot_id && it.failed.is_none())
    })
}

/// Describes what an image adds to Talos. Only its schematic names an overlay and kernel arguments.
fn image(runs: &BootImage, is_outdated: bool) -> Vec<rows::Row> {
    let schematic = runs
        .definition
        .as_deref()
        .and_then(|it| Schematic::parse(it).ok());
    let schematic = schematic.unwrap_or_default();
    // Talos lists the index of kernel modules as an extension.
    let extensions = runs.extensions.iter().filter(|it| *it != "modules.dep");
    let mut extensions: Vec<_> = extensions.map(String::as_str).collect();
    if extensions.is_empty() {
        extensions.push(if is_outdated {
            "none yet"
        } else {
            "none; to add one, list it in spec.schematic of the cluster, and upgrade"
        });
    }
    let all: [(_, Vec<_>); 3] = [
        ("extensions", extensions),
        ("overlay", schematic.overlay().into_iter().collect()),
        (
            "kernel",
            schematic
                .kernel_arguments()
                .iter()
                .map(String::as_str)
                .collect(),
        ),
    ];
    let present = all.into_iter().filter(|(_, names)| !names.is_empty());
    present
        .map(|(label, names)| list(label, names.into_iter().map(visible)))
        .collect()
}

fn next(machine: &TalosMachine, state: State<'_>, spec_match: SpecMatch) -> String {
    let namespace = machine.namespace().unwrap_or_default();
    let label = visible(&machine_words(machine));
    let command = |arguments: &str| ichor_command(arguments, &namespace);
    let approve = |flags: &str| command(&format!("machine approve {label} {flags}"));
    let cluster = machine.spec.cluster_ref.as_ref();
    let cluster = cluster.map_or("NAME", |cluster| cluster.name.as_str());
    let status = machine.status.as_ref();
    let awaits_acceptance = status.is_some_and(|it| !it.awaiting_acceptance.is_empty());
    match state {
        _ if machine.spec.approval == Approval::Pending => format!(
            "Open the console of the machine to compare its fingerprint, and approve the machine as worker or controlplane: {}",
            approve("--role worker")
        ),
        _ if machine.spec.approval == Approval::Rejected => format!(
            "Ichor does nothing with this machine. To approve it after all: {}",
            approve("--role worker")
        ),
        _ if is_locked_out(machine) => "Follow the message. If there is no other machine, repair the firewall with talosctl (docs/guides/own-cluster-down.md).".to_owned(),
        State::Unknown => unreported(&namespace),
        State::Ready => next_when_ready(machine, cluster, spec_match),
        State::Trying(reasons::CLUSTER_TRANSITIONING) if awaits_acceptance => "Revert or correct the change that has failed.".to_owned(),
        _ if matches!(ChangeState::of(machine), ChangeState::Failed(Failure::Unhealthy | Failure::Lost)) => {
            "Its last change has failed. Revert or correct it. If the machine is unreachable, look at its console.".to_owned()
        }
        State::Trying(reasons::INSTALL_DISK_REFUSED) => format!(
            "{TRYING} To install Talos on another disk: {}",
            approve("--disk DISK")
        ),
        State::Waiting(reasons::BOOTSTRAP_LOST) => {
            format!(
                "To see how to request another bootstrap: {}",
                command(&format!("cluster show {cluster}"))
            )
        }
        State::Waiting(reasons::PAUSED) => {
            "To continue, remove spec.paused from the machine or its cluster.".to_owned()
        }
        State::Waiting(_) if awaits_acceptance => format!(
            "Revert the change, or show and accept it: {}",
            command(&format!("cluster accept {cluster}"))
        ),
        State::Waiting(reasons::REBOOT_REQUIRED) => {
            format!(
                "To reboot it: {}",
                command(&format!("machine reboot {label}"))
            )
        }
        State::Trying(reasons::RENDER_FAILED | reasons::DRY_RUN_FAILED) => {
            format!(
                "Correct the setting in the message. To see what Ichor would change: {}",
                command(&format!("config diff {label}"))
            )
        }
        State::Trying(reasons::INSTALLING) => {
            "Wait for the installation. If the message names an error, follow its advice."
                .to_owned()
        }
        State::Trying(reasons::CURRENT_CONFIG_UNAVAILABLE) if boots_new_talos(machine) => {
            format!("It has been unreachable since it installed another Talos. {IF_IT_HANGS}.")
        }
        State::Trying(reasons::CURRENT_CONFIG_UNAVAILABLE) => {
            format!("If the machine is off, for example after a shutdown, power it on. {TRYING}")
        }
        State::Trying(_) => TRYING.to_owned(),
        State::Waiting(_) => WAITING.to_owned(),
    }
}

fn next_when_ready(machine: &TalosMachine, cluster: &str, spec_match: SpecMatch) -> String {
    let command =
        |arguments: String| ichor_command(&arguments, &machine.namespace().unwrap_or_default());
    match spec_match {
        SpecMatch::OtherVersions => format!(
            "It runs another version than its TalosCluster has. Upgrade it, or correct the spec. To see the difference: {}",
            command(format!("cluster show {cluster}"))
        ),
        SpecMatch::OtherImage => {
            let version = machine
                .status
                .as_ref()
                .and_then(|status| status.talos_version.as_deref());
            let version = visible(version.unwrap_or("VERSION"));
            format!(
                "To see what an upgrade would install: {}",
                command(format!(
                    "upgrade talos {version} --cluster {cluster} --dry-run"
                ))
            )
        }
        SpecMatch::ClusterNotRead => format!(
            "TalosCluster {cluster} cannot be read, so it is not known whether the machine needs an upgrade. To see why: {}",
            command(format!("cluster show {cluster}"))
        ),
        SpecMatch::VersionsNotRead => {
            let text = "Its version of Talos or Kubernetes is not known, so it may need an upgrade. Ichor reads the version of Kubernetes from the tag of the kubelet image in its configuration.";
            text.to_owned()
        }
        SpecMatch::BeingChecked => "Wait until Ichor has checked its configuration.".to_owned(),
        SpecMatch::OnlyWatched | SpecMatch::Same => {
            "Nothing to do. The machine is protected from reclaims.".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actions::overview::{Assessed as _, alone};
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
        machine_view(machine, &alone(machine), Timestamp::MAX)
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
            "              machine as worker or controlplane:",
            "                ichor machine approve 4c4c4544-0042-3510-8052-b4c04f463133 --role worker",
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
        assert_eq!(view(&sick).next, NEEDS_REPAIR);
        for (cause, want) in [
            ("", "logs: ichor machine logs worker-7 --tail 50"),
            ("To see why kubelet fails", "To see why kubelet fails"),
        ] {
            let vitals = View {
                rows: Vec::new(),
                next: cause.to_owned(),
            };
            let next = with_vitals(view(&sick), vitals, &sick).next;
            assert!(next.ends_with(want), "{next}");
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
        let mut inventory = alone(&cordoned);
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
                "TalosCluster prod cannot be read",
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
                json!([not_ready("RebootRequired"), stalled]),
                "ichor machine reboot 4c4c4544-0042-3510-8052-b4c04f463133",
            ),
        ] {
            let mut machine = machine(approval, &json!({"conditions": conditions}));
            machine.spec.cluster_ref = Some(LocalReference::new("prod"));
            let view = view(&machine);
            assert!(view.next.contains(want), "{conditions}: {}", view.next);
        }
    }
}
