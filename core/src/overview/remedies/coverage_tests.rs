//! Tests that no reason silently lacks its next step. The reasons are string constants, so the test
//! finds them in the source files that declare them.

use super::operation::FIX_THE_CAUSE;
use super::tests::with;
use crate::overview::inventory::{CLUSTER, MACHINE, RECLAIM};
use crate::overview::operation::State;
use crate::overview::tests::{cluster, condition, inventory, machine, now, other};
use crate::overview::{Assessment, Item, Level, operation_steps};
use serde_json::json;
use std::collections::BTreeSet;

const CONDITIONS: &str = include_str!("../../../../crds/src/conditions.rs");

/// The reasons in one part of the source that have no step. The lists are separated by spaces.
struct WithoutStep {
    /// A module of `conditions.rs`, `types` for its top level, or a file of the overview.
    source: &'static str,
    /// The reasons that need a person, and whose message says what to do or to repair.
    remedy_in_message: &'static str,
    /// The reasons that need no person, or that the overview shows under another reason.
    never_asks: &'static str,
}

const WITHOUT_STEP: [WithoutStep; 12] = [
    WithoutStep {
        source: "types",
        remedy_in_message: "ServersUnreachable SettingsKept SnapshotMissing Stale UnmanagedNodes",
        never_asks: "AwaitingPodNetwork ChangeFailed Cilium Complete EtcdHasLeader EtcdWiped \
            Failed FailedChecks FailedPatches Healthy InstallerFailed MachineOff MachinesNotReady \
            MainsPower NeedsManualAction NeedsReboot Overdue Ready Reconciling Removal Replaces \
            RolloutBlocked Shutdown Stalled StoreInCluster UnsafeToReboot UPSWarning UUIDMismatch \
            Waiting WorkerFirst",
    },
    WithoutStep {
        source: "machine",
        remedy_in_message: "AwaitingBootstrap BundleDiffers ClusterNotFound Conflict ControlPlaneOverCap \
            DrainBlocked ExistingCluster HealthCheckFailed Installing MaintenanceCertificateChanged \
            RecordedNotObserved RestoreDeleted SecretsBundleUnavailable TalosClientNotConfigured \
            UnsupportedTalosVersion ConfigDiffFailed",
        never_asks: "Applied AwaitingControlPlane Bootstrapping ChangePending ClusterLockHeld \
            ClusterShuttingDown ClusterTransitioning Draining DriftCorrected \
            OperationInProgress OutsideMaintenanceWindow Rebooting TalosWarning TryingAPIServer \
            TryingKubelet TryingNetwork",
    },
    WithoutStep {
        source: "cluster",
        remedy_in_message: "BatteryUnreliable ContradictoryFlags DischargingOnMains HandoverPlanned \
            HandoverUnconfirmed LowBatteryTooEarly OnBattery PowerCut RuntimeTooShort RuntimeUnknown \
            UPSSilent",
        never_asks: "CiliumInstalled CiliumNotManaged CiliumPending Declared DeclaredInFiles OnMains \
            OwnedByGit Ready Restoring RolloutFailed RolloutHeld",
    },
    WithoutStep {
        source: "overview/cluster.rs",
        remedy_in_message: "CertificateAuthorityExpired EtcdCorrupt NoPodNetwork UpgradeNeedsMachines",
        never_asks: "",
    },
    WithoutStep {
        source: "overview/controller.rs",
        remedy_in_message: "NotRunning StatusRefused WebhookUnreachable",
        never_asks: "",
    },
    // `operation_steps` matches every state of an operation. These reasons are therefore tested
    // only as the cause of a wait.
    WithoutStep {
        source: "operation",
        remedy_in_message: "AwaitingSnapshot AwaitingUPS",
        never_asks: "ApplyingManifests CleaningUp Completed Copied DataLossUnconfirmed Defragmenting \
            Evacuating FindingUnconfirmed InProgress LeavingEtcd Paused PoweringOff PullFailed Queued \
            Restoring Rotating ShutDown ShutdownIncomplete ShuttingDown StepFailed Upgrading Withdrawn",
    },
    WithoutStep {
        source: "backup",
        remedy_in_message: "ClaimNotMounted InvalidSchedule PortBlocked RetentionFailed SnapshotFailed \
            StoreUnavailable",
        never_asks: "AwaitingEtcd Scheduled Suspended",
    },
    WithoutStep {
        source: "access",
        remedy_in_message: "ClusterNotFound RolesIgnored SecretsBundleUnavailable",
        never_asks: "ApprovalOutdated AwaitingApproval Denied Expired Invalid Issued",
    },
    WithoutStep {
        source: "storage",
        remedy_in_message: "SizeDiffers",
        never_asks: "",
    },
    WithoutStep {
        source: "change",
        remedy_in_message: "",
        never_asks: "Accepted Corrected Lost Retrying Undone Unhealthy",
    },
    WithoutStep {
        source: "restart",
        remedy_in_message: "",
        never_asks: "KubeletExits",
    },
    WithoutStep {
        source: "health",
        remedy_in_message: "",
        never_asks: "DownForOperation Healthy NotKnown NotRunning Unhealthy Unreachable",
    },
];

/// Returns the name and the text of each part of the source that declares reasons.
fn sources() -> Vec<(&'static str, &'static str)> {
    let mut modules = CONDITIONS.split("\npub mod ");
    let mut all = vec![
        ("types", modules.next().expect("the top level")),
        ("overview/cluster.rs", include_str!("../cluster.rs")),
        ("overview/controller.rs", include_str!("../controller.rs")),
        ("overview/machine.rs", include_str!("../machine.rs")),
    ];
    all.extend(modules.map(|module| module.split_once(' ').expect("a name")));
    all
}

fn reasons(source: &str) -> impl Iterator<Item = &str> {
    source
        .split(": &str =")
        .skip(1)
        .filter_map(|rest| rest.split('"').nth(1))
        .filter(|value| value.starts_with(char::is_uppercase))
}

fn has_step(source: &str, reason: &str) -> bool {
    match source {
        "types" => {
            cluster_has_step(reason, reason) || machine_has_step(reason) || wait_has_step(reason)
        }
        "cluster" | "overview/cluster.rs" => cluster_has_step(reason, reason),
        "controller" => cluster_has_step("ControllerWarning", reason),
        "restart" => cluster_has_step("KeepsRestarting", reason),
        "volume" => cluster_has_step("VolumeFailed", reason),
        "machine" | "overview/machine.rs" => machine_has_step(reason),
        "operation" => wait_has_step(reason),
        "reclaim" => !inventory(cluster(), &[])
            .steps(&item(RECLAIM, "x", reason), now())
            .is_empty(),
        _ => false,
    }
}

fn item(kind: &'static str, name: &str, reason: &str) -> Item {
    Item {
        names: vec![name.to_owned()],
        assessment: Assessment::new(Level::Broken, reason, "why"),
        ..other(kind, Level::Broken)
    }
}

/// Asks a cluster that has everything that a row may refer to. For a warning about a machine, the
/// reason of the cluster's item is the type of the machine's condition.
fn cluster_has_step(item_reason: &str, warning_reason: &str) -> bool {
    let dead = json!({"members": [], "voters": 3, "listedBy": "10.5.0.2"}).to_string();
    let prod = with(
        cluster(),
        &[
            condition("DiskPressure", "True", "DiskPressure", "a"),
            condition("DeadEtcdMembers", "True", "DeadEtcdMembers", &dead),
        ],
    );
    let mut member = with(
        machine("a", "Converged"),
        &[condition(item_reason, "True", warning_reason, "why")],
    );
    member["spec"]["paused"] = true.into();
    member["status"]["talosVersion"] = "v1.13.9".into();
    let mut all = inventory(prod, &[member]);
    all.set_orphans("prod", vec!["10.5.0.7".to_owned()]);
    !all.steps(&item(CLUSTER, "prod", item_reason), now())
        .is_empty()
}

fn machine_has_step(reason: &str) -> bool {
    let mut member = with(
        machine("a", reason),
        &[condition("NeedsReboot", "True", "NeedsReboot", "why")],
    );
    // The controller writes these reasons together with an acceptance.
    member["status"]["awaitingAcceptance"] = match reason {
        "AwaitingAcceptance" => json!([{"setting": "endpoint", "value": "x"}]),
        "ChangeUndone" => json!([{"setting": "tryAgain", "value": "1"}]),
        _ => json!([]),
    };
    let all = inventory(cluster(), &[member]);
    let assessed = Item {
        assessment: all.machine("a", now()),
        ..item(MACHINE, "a", reason)
    };
    !all.steps(&assessed, now()).is_empty()
}

fn wait_has_step(cause: &str) -> bool {
    let operation = serde_json::from_value(json!({
        "metadata": {"name": "x"}, "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "rollingReboot": {}},
        "status": {"phase": "Paused", "conditions": [condition("NeedsManualAction", "True", cause, "why")]},
    }))
    .expect("an operation");
    operation_steps(State::Working, &operation)
        .iter()
        .any(|step| !step.text.starts_with(FIX_THE_CAUSE))
}

#[test]
fn each_reason_has_a_step_or_is_listed_without_one() {
    let mut faults = Vec::new();
    for (source, text) in sources() {
        assert!(reasons(text).next().is_some(), "{source} has no reasons");
        let found: BTreeSet<_> = reasons(text)
            .filter(|reason| !has_step(source, reason))
            .collect();
        let listed: BTreeSet<_> = WITHOUT_STEP
            .iter()
            .filter(|entry| entry.source == source)
            .flat_map(|entry| [entry.remedy_in_message, entry.never_asks])
            .flat_map(str::split_whitespace)
            .collect();
        for reason in found.difference(&listed) {
            faults.push(format!(
                "{source}: give {reason} a step, or list it in WITHOUT_STEP"
            ));
        }
        for reason in listed.difference(&found) {
            faults.push(format!("{source}: remove {reason} from WITHOUT_STEP"));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
