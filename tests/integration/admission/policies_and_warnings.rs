//! The lists of policies and warnings in `docs/reference/admission.md`. Tests compare them with the manifests and the sources.

use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

struct Policy {
    name: &'static str,
    /// The rule.
    rule: &'static str,
    /// The message of a refusal.
    message: &'static str,
}

const POLICIES: &[Policy] = &[
    Policy {
        name: "ichor-reclaim",
        rule: "creating a MachineReclaim, changing its spec, or starting one that was restored from a backup or an export requires verb `reclaim`; the wipe can be confirmed only after Ichor has inspected the machine",
        message: "requires verb \"reclaim\" on machinereclaims.ichor.maesh.dev",
    },
    Policy {
        name: "ichor-approve",
        rule: "verb `approve` is required to approve a TalosMachine, revoke its approval, set its annotation `abandon`, or change its labels or the fields that an approver checks, such as role and network. Revoking an approval requires the annotation `abandon`, and a machine with that annotation cannot be approved",
        message: "requires verb \"approve\" on talosmachines.ichor.maesh.dev (granted by role ichor-approver)",
    },
    Policy {
        name: "ichor-storages",
        rule: "creating a TalosStorage or changing its spec requires verb `approve` on talosmachines",
        message: "cannot create or change TalosStorages in namespace",
    },
    Policy {
        name: "ichor-abandon",
        rule: "setting the annotation `abandon` or `retry` on a TalosCluster, or its field `accept`, `manage` or `powerCut`, requires verb `approve` on talosclusters",
        message: "requires verb \"approve\" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)",
    },
    Policy {
        name: "ichor-owner-references",
        rule: "adding an owner reference to an object requires verb `delete` on it, because the garbage collector deletes objects with their owners",
        message: "cannot set metadata.ownerReferences (the garbage collector deletes an object with its owners) in namespace",
    },
    Policy {
        name: "ichor-deletions",
        rule: "an approved TalosMachine cannot be deleted unless it has the annotation `abandon` or its namespace is being deleted; the garbage collector cannot delete a TalosCluster",
        message: "is an approved machine of cluster",
    },
    Policy {
        name: "ichor-restore-deletions",
        rule: "deleting an unfinished etcd restore that has passed its first stage, `check`, requires verb `wipe` on talosmachines, unless the namespace is being deleted",
        message: "cannot delete a restore that has begun to wipe etcd",
    },
    Policy {
        name: "ichor-restore-warning",
        rule: "deleting an unfinished etcd restore that has begun to wipe etcd causes a warning; this policy refuses nothing",
        message: "this restore has begun to wipe etcd, and deleting it does not undo that",
    },
    Policy {
        name: "ichor-repeat-warning",
        rule: "deleting a TalosOperation of kind reset, remove, replaceControlPlane, etcdRestore, powerOff or shutdown causes a warning if it comes from an applied file, because the next apply would create it again; this policy refuses nothing",
        message: "this request comes from an applied file. Remove that file, too",
    },
    Policy {
        name: "ichor-bundles",
        rule: "the secrets bundle of a TalosCluster cannot be deleted unless the cluster has the annotation `abandon` or is not ready, or the namespace is being deleted. The Secret of a rotated CA is protected in the same way, even while the cluster is not ready",
        message: "and cannot be deleted",
    },
    Policy {
        name: "ichor-access",
        rule: "approving or denying a TalosAccessRequest requires verb `approve` and a person other than the requester",
        message: "requires verb \"approve\" on talosaccessrequests.ichor.maesh.dev (granted by role ichor-approver)",
    },
    Policy {
        name: "ichor-inspect",
        rule: "creating a TalosAccessRequest with `inspect` requires verb `inspect` on its TalosCluster",
        message: "requires verb \"inspect\" on talosclusters.ichor.maesh.dev (granted by role ichor-inspector)",
    },
    Policy {
        name: "ichor-wipe",
        rule: "verb `wipe` on talosmachines is required to create, confirm or resume a TalosOperation of kind reset, remove, replaceControlPlane, etcdRestore or caRotation, or to start one that was restored from a backup or an export. The verb is not needed to resume an etcd restore that has reached its stage `recover`, or a CA rotation after all machines trust the new CA",
        message: "requires verb \"wipe\" on talosmachines.ichor.maesh.dev (granted by role ichor-admin)",
    },
    Policy {
        name: "ichor-copies",
        rule: "a TalosOperation or MachineReclaim from a backup or an export must have the annotation `copied`, which keeps it from running again. Only admission can set the annotation. Removing it from a TalosOperation requires verb `update`, unless `ichor-wipe` covers the operation's kind",
        message: "cannot start copied operations in namespace",
    },
    Policy {
        name: "ichor-used-secrets",
        rule: "to refer to a Secret with a talosconfig, a secrets bundle, bucket credentials or the key of a snapshot, the caller needs verb `get` on that Secret",
        message: "which Ichor would read for them: requires verb \"get\" on secrets",
    },
    Policy {
        name: "ichor-owners",
        rule: "changing the spec of a TalosEtcdBackup, or anything in a TalosCluster except discovery.addresses, requires verb `update`; verb `patch` is not enough",
        message: "beyond spec.discovery.addresses: requires verb \"update\" on it (granted by role ichor-admin)",
    },
    Policy {
        name: "ichor-images",
        rule: "setting `image` or `downgrade` in a TalosOperation that upgrades Talos requires verb `update` on the TalosCluster",
        message: "cannot set spec.talosUpgrade.image: requires verb \"update\" on talosclusters.ichor.maesh.dev",
    },
    Policy {
        name: "ichor-windows",
        rule: "setting `ignoreMaintenanceWindows` in a TalosOperation requires verb `update` on the TalosCluster",
        message: "cannot run a rollout outside its maintenance window: requires verb \"update\" on talosclusters.ichor.maesh.dev",
    },
    Policy {
        name: "ichor-machine-images",
        rule: "changing the installer image of a TalosMachine requires verb `update` on the TalosCluster",
        message: "cannot change spec.install.image of machines in namespace",
    },
    Policy {
        name: "ichor-secrets",
        rule: "in Ichor's namespace, a user without verb `update` on Secrets can create only talosconfig Secrets whose names start with `reclaim-talosconfig-`",
        message: "can create only Secrets of type ichor.maesh.dev/talosconfig",
    },
    Policy {
        name: "ichor-status-writers",
        rule: "only the controller's account can write a status",
        message: "only the controller (service account ichor-controller in namespace ichor-system) writes it",
    },
    Policy {
        name: "ichor-requesters",
        rule: "only admission can set the annotations requested-by, requested-by-uid, requested-at, edited-by, edited-at, decided-by, decided-at, decision-id and request-id",
        message: "is set by admission and cannot be set or changed by hand",
    },
];

/// The warning about copies of requests.
const COPIED: &str = "this is a copy from a backup or an export, so Ichor does not carry it out. To start it: kubectl annotate … NAME -n … …-";

/// The warnings about fields without content.
const WIDE_TARGET: &str = "…, so it matches every machine…";
const BLANK: &str = "… is empty, so …; fill it in, or remove it if you mean that";

/// Kind, function of the warning, condition, and message, where … marks variable parts.
pub const WARNINGS: &[(&str, &str, &str, &str)] = &[
    (
        "MachineReclaim",
        "force",
        "spec.force, which wipes even if etcd would lose quorum, is set without spec.confirmClusterName",
        "spec.force has no effect until spec.confirmClusterName is set to the name of the cluster",
    ),
    (
        "MachineReclaim",
        "confirm_cluster_name",
        "spec.confirmClusterName is set without spec.force, or is not the cluster's name",
        "spec.confirmClusterName has no effect without spec.force",
    ),
    (
        "MachineReclaim",
        "force_ungraceful",
        "spec.forceUngraceful, which wipes without a drain and without leaving etcd, is set for a control plane",
        "spec.forceUngraceful: the machine does not leave etcd; its member … stays and must be removed by hand",
    ),
    (
        "MachineReclaim",
        "confirm_uuid",
        "confirmUUID is not the UUID of the inspected machine",
        "spec.confirmUUID … does not match the UUID of the machine, …: nothing is wiped",
    ),
    (
        "MachineReclaim",
        "ended",
        "a change of a finished request",
        "this request is finished (…), so the change has no effect; create another MachineReclaim",
    ),
    (
        "MachineReclaim",
        "copied",
        "the object is recreated from a backup or an export",
        COPIED,
    ),
    (
        "TalosMachine",
        "fingerprint",
        "approval with a fingerprint that does not match the machine",
        "spec.maintenanceFingerprint does not match the current fingerprint of the machine: no configuration is sent until it does. Compare it with the machine's console again",
    ),
    (
        "TalosMachine",
        "shared_uuid",
        "approval of a machine with a vendor's default UUID",
        "the UUID … is a vendor default that many boards share: another machine may have it too",
    ),
    (
        "TalosMachine",
        "abandoned",
        "the annotation abandon",
        "…=true: after this TalosMachine is deleted, the machine keeps running with its configuration and keys until ichor machine reclaim wipes it",
    ),
    (
        "TalosMachine",
        "findings",
        "the machine's configuration has a problem from before this request, or from an existing patch",
        "… (and … more)",
    ),
    (
        "TalosMachine",
        "overlay",
        "a new installer image would change the overlay (the support for a single-board computer) of a machine",
        "…. An upgrade waits until you confirm this",
    ),
    (
        "TalosMachine",
        "installer",
        "the installer image is not published for this Talos version",
        "…: … is not published for Talos … and later; remove it, so that each machine gets its own image from the Image Factory",
    ),
    (
        "TalosMachine",
        "cluster_missing",
        "a cluster that does not exist yet",
        "spec.clusterRef.name: TalosCluster … does not exist yet in namespace …; this … waits for it",
    ),
    (
        "TalosOperation",
        "wide_target",
        "`target: {}` in an applied file, or an empty field in the target of an operation from a backup or an export",
        WIDE_TARGET,
    ),
    (
        "TalosOperation",
        "waits",
        "another operation on the cluster is not finished",
        "operation \"…\" (…) on this cluster is not finished (phase \"…\")",
    ),
    (
        "TalosOperation",
        "unreachable",
        "the removal of a machine that is marked as unreachable",
        "spec.node.unreachable: power the machine off first, because Kubernetes starts its Pods elsewhere. It is not wiped: its disk still contains the keys of the cluster",
    ),
    (
        "TalosOperation",
        "quorum",
        "the reboot of one of two control planes",
        "the cluster has two control planes, so etcd has no quorum and the Kubernetes API is down while one of them reboots",
    ),
    (
        "TalosOperation",
        "snapshot",
        "the snapshot to restore is not listed in the backup's status, or belongs to another cluster",
        "status.snapshots of the TalosEtcdBackup does not list …: the restore pauses if the destination does not have it",
    ),
    (
        "TalosOperation",
        "retry",
        "the annotation retry in an applied file; for a wipe or a restore it is refused, unless the object comes from a backup or an export",
        "… is set in an applied file, so every apply runs a failed step again. Remove it from the file and use: kubectl annotate talosoperation NAME -n … …=true",
    ),
    (
        "TalosOperation",
        "retry_value",
        "the annotation retry, which repeats a failed step, has a value other than true",
        "… is ignored; only \"…\" starts a retry",
    ),
    (
        "TalosOperation",
        "copied",
        "the object is recreated from a backup or an export; an applied request that [may have run before](gitops.md#requests-in-files) gets a similar warning",
        COPIED,
    ),
    (
        "TalosOperation",
        "applied",
        "a power-off or shutdown is created with kubectl apply",
        "this request comes from an applied file. If its object is deleted, the next apply runs it again. Remove the file afterwards, or use kubectl create",
    ),
    (
        "TalosOperation",
        "installer",
        "the installer image is not published for this Talos version",
        "…: … is not published for Talos … and later; remove it, so that each machine gets its own image from the Image Factory",
    ),
    (
        "TalosCluster",
        "contract",
        "a changed versionContract",
        "spec.versionContract changes from … to …: the configuration of every machine is rendered again",
    ),
    (
        "TalosCluster",
        "malformed",
        "the secrets bundle of an existing cluster has a malformed token or key",
        "…: … of the secrets bundle is not …",
    ),
    (
        "TalosCluster",
        "unaccepted_endpoint",
        "the endpoint of a cluster with machines changes, and spec.accept does not list the new endpoint",
        "spec.endpoint changes, and with it the issuer of service account tokens. Machines wait until you accept this: ichor cluster accept …",
    ),
    (
        "TalosCluster",
        "misspelt_acceptance",
        "an entry of spec.accept names a setting that Ichor does not know as a risky change",
        "spec.accept: no change has the setting …; did you mean …?",
    ),
    (
        "TalosCluster",
        "patches",
        "existing patches are invalid with a new cluster or a new versionContract",
        "TalosConfigPatch … is invalid with the new contract: …",
    ),
    (
        "TalosCluster",
        "blank_protection",
        "`maintenanceWindows` or `healthChecks` without items",
        BLANK,
    ),
    (
        "TalosCluster",
        "abandoned",
        "the annotation abandon",
        "…=true: after this cluster is deleted, its machines keep running unmanaged",
    ),
    (
        "TalosCluster",
        "retry",
        "a backup or an export with the annotation retry is applied; any other applied file with it is refused",
        "… is set in an applied file, so every apply may request another bootstrap of etcd. Remove it from the file and use: kubectl annotate taloscluster NAME -n … …=true",
    ),
    (
        "TalosCluster",
        "discover_now",
        "the annotation discover-now in an applied file",
        "… is set in an applied file, so every apply starts a discovery. Remove it from the file and use: ichor machine discover --cluster NAME",
    ),
    (
        "TalosCluster",
        "not_upgraded",
        "the spec has a newer version than the machines run",
        "… is now …, but machines run …; to upgrade them, use …, or set upgradePolicy: automatic",
    ),
    (
        "TalosCluster",
        "default_port",
        "an endpoint without a port",
        "spec.endpoint has no port, so it means port 443, but control planes listen on port 6443: add :6443, or :443 for a load balancer",
    ),
    (
        "TalosCluster",
        "unfit_for_next_contract",
        "the pod or service networks are valid now, but a newer contract would reject them",
        "spec.network: this cluster can never get contract …, under which Talos rejects …",
    ),
    (
        "TalosCluster",
        "overlays",
        "a new installer image would change the overlay (the support for a single-board computer) of a machine",
        "…. An upgrade waits until you confirm this",
    ),
    (
        "TalosCluster",
        "installer",
        "the installer image is not published for this Talos version",
        "…: … is not published for Talos … and later; remove it, so that each machine gets its own image from the Image Factory",
    ),
    (
        "TalosCluster",
        "missing",
        "a secrets bundle that does not exist yet",
        "…: Secret … does not exist yet; this object has no effect until it exists with …",
    ),
    (
        "TalosConfigPatch",
        "existing_cluster",
        "on create, and on every change of the spec, unless the cluster has bootstrap: true or manage: true",
        "a TalosConfigPatch has no effect in an existing cluster: it changes machines only if their TalosCluster has bootstrap: true or manage: true",
    ),
    (
        "TalosConfigPatch",
        "wide_target",
        "`target: {}` in an applied file, an empty field in the target of an existing or restored object, or an update that removes the target's list of machines",
        WIDE_TARGET,
    ),
    (
        "TalosConfigPatch",
        "still_broken",
        "a change of a patch that was already invalid",
        "the stored patch was already invalid and still is: …",
    ),
    (
        "TalosConfigPatch",
        "waits_for_contract",
        "the patch's spec.contract differs from the cluster's versionContract",
        "the patch waits: …",
    ),
    (
        "TalosConfigPatch",
        "missing",
        "the Secret in spec.secretRef does not exist yet, or lacks the key that should hold the patch",
        "spec.secretRef: …. Until then, the target machines get no configuration",
    ),
    (
        "TalosConfigPatch",
        "api_access",
        "the patch gives Pods access to the Talos API",
        "the patch decides which Pods may use the Talos API: everybody who can create a Pod in an allowed namespace can get the allowed roles on all machines of the cluster",
    ),
    (
        "TalosConfigPatch",
        "worker_taint",
        "the patch sets a taint on workers",
        "a worker gets the taint … only if it joins with Talos v1.14 or later. On other workers, set it with kubectl taint node or spec.taints of the TalosMachine: until then, Talos cannot update their labels",
    ),
    (
        "TalosConfigPatch",
        "kubelet_taints",
        "the patch sets the kubelet's registerWithTaints or register-with-taints",
        "the kubelet sets registerWithTaints only when it registers its Node, so Nodes that have joined keep their taints. For those, use spec.taints of the TalosMachine or kubectl taint node",
    ),
    (
        "TalosConfigPatch",
        "empty_item",
        "a YAML list in the patch has an empty item",
        "…has an empty list item in line …, as after the substitution of a variable that is not set; give it a value, or remove the line",
    ),
    (
        "TalosConfigPatch",
        "findings",
        "the patch closes the port of the Talos API, deletes a setting that does not exist, gives several machines one address on a link that may be isolated, needs a setting that another object may still add, has a value that Talos will reject, or has a [doubtful setting](patches.md) of the kubelet, a registry mirror or a file; or the configuration already had a problem",
        "… (and … more)",
    ),
    (
        "TalosConfigPatch",
        "installer",
        "the installer image is not published for this Talos version",
        "…: … is not published for Talos … and later; remove it, so that each machine gets its own image from the Image Factory",
    ),
    (
        "TalosConfigPatch",
        "value",
        "a [value that Talos accepts and then ignores](patches.md#ignored-values)",
        "… has a value that Talos accepts, but …; each must be …",
    ),
    (
        "TalosConfigPatch",
        "schematic",
        "the patch sets an installer image whose schematic differs from the schematic in the TalosCluster or TalosMachine or, if they specify none, from the schematic that a machine runs",
        "upgrades ignore the schematic of the installer in this patch; remove the image, and choose extensions in spec.schematic of the TalosCluster or spec.install.schematic of the TalosMachine",
    ),
    (
        "TalosConfigPatch",
        "cluster_missing",
        "a cluster that does not exist yet",
        "spec.clusterRef.name: TalosCluster … does not exist yet in namespace …; this … waits for it",
    ),
    (
        "TalosAccessRequest",
        "admin",
        "role os:admin",
        "os:admin can wipe nodes and read every Secret, and cannot be revoked for …; os:reader is enough to inspect, os:operator to reboot",
    ),
    (
        "TalosAccessRequest",
        "cluster_missing",
        "a cluster that does not exist yet",
        "spec.clusterRef.name: TalosCluster … does not exist yet in namespace …; this … waits for it",
    ),
    (
        "TalosEtcdBackup",
        "unencrypted",
        "an existing or restored backup has neither `encryption` nor `noEncryption`",
        "spec.encryption is not set: anyone who can read the destination can read every Secret of the cluster. Set it, or spec.noEncryption: true",
    ),
    (
        "TalosEtcdBackup",
        "example_key",
        "an existing or restored backup has the recipient from the documentation of age; a new one is refused",
        "has the key of an example, with which you cannot restore a snapshot; replace it with the output of age-keygen -y IDENTITY",
    ),
    (
        "TalosEtcdBackup",
        "backup_now",
        "a backup or an export with the annotation backup-now is applied; any other applied file with it is refused",
        "… is set in an applied file, so every apply takes a snapshot. Remove it from the file and use",
    ),
    (
        "TalosEtcdBackup",
        "often",
        "snapshots every few minutes",
        "spec.schedule … takes a snapshot every …m; each one reads all of etcd, and the next one waits for it",
    ),
    (
        "TalosEtcdBackup",
        "credentials_missing",
        "the Secret with the S3 credentials does not exist yet",
        "…: Secret … does not exist yet; this object has no effect until it exists with …",
    ),
    (
        "TalosEtcdBackup",
        "cluster_missing",
        "a cluster that does not exist yet",
        "spec.clusterRef.name: TalosCluster … does not exist yet in namespace …; this … waits for it",
    ),
    (
        "TalosStorage",
        "existing_cluster",
        "on create, and on every change of the spec, unless the cluster has bootstrap: true or manage: true",
        "a TalosStorage has no effect in an existing cluster: machines get volumes only if their TalosCluster has bootstrap: true or manage: true",
    ),
    (
        "TalosStorage",
        "wide_target",
        "`target: {}` in an applied file, an empty field in the target of an existing or restored object, or an update that removes the target's list of machines",
        WIDE_TARGET,
    ),
    (
        "TalosStorage",
        "blank_protection",
        "`encryption:` without a value in an existing or restored volume; a new one is refused",
        BLANK,
    ),
    (
        "TalosStorage",
        "system_disk",
        "a volume's diskSelector does not mention system_disk",
        "volume … may be created on the system disk; add !system_disk to its diskSelector to prevent this",
    ),
    (
        "TalosStorage",
        "removed_volume",
        "a volume is removed from spec.volumes",
        "volume … is removed from the list but not wiped: its data stays on the disks",
    ),
    (
        "TalosStorage",
        "moved_volume",
        "a changed `diskSelector`",
        "Talos does not move a volume: the new diskSelector of … applies only to machines that do not have the volume yet",
    ),
    (
        "TalosStorage",
        "shrunk_volume",
        "a smaller `maxSize`",
        "Talos does not shrink a volume: the smaller maxSize of … applies only to machines that do not have the volume yet",
    ),
    (
        "TalosStorage",
        "possible_name_conflict",
        "another TalosStorage has a volume with the same name, and its target may match the same machines",
        "TalosStorage … also has a volume …; make sure that no machine matches both",
    ),
    (
        "TalosStorage",
        "findings",
        "a machine's configuration cannot be rendered with this TalosStorage, or already had a problem",
        "… (and … more)",
    ),
    (
        "TalosStorage",
        "cluster_missing",
        "a cluster that does not exist yet",
        "spec.clusterRef.name: TalosCluster … does not exist yet in namespace …; this … waits for it",
    ),
];

/// Returns the sections of the document about policies and warnings.
pub fn text() -> String {
    let policies = POLICIES.iter().map(|policy| {
        let Policy {
            name,
            rule,
            message,
        } = policy;
        format!("| `{name}` | {rule} | {message} |\n")
    });
    let warnings = WARNINGS
        .iter()
        .map(|(kind, _, when, message)| format!("| {kind} | {when} | {message} |\n"));
    let (policies, warnings): (String, String) = (policies.collect(), warnings.collect());
    format!(
        "
## Policies

The manifests also contain ValidatingAdmissionPolicies. The API server evaluates them before it calls the webhook, and also when the
webhook is not running or not installed. The API server checks the RBAC verbs itself.

| policy | rule | message |
|---|---|---|
{policies}
## Warnings

Valid requests that are probably mistakes are accepted, and kubectl prints a warning; … marks variable parts. Objects may also be
created before their cluster or their Secret, so that a folder can be applied in any order. They wait until both exist.
Reclaims and operations require that their cluster and their Secrets exist.

An object's conditions say what it waits for. A TalosCluster reports a missing secrets bundle (`SecretsBundleUnavailable`), and a TalosConfigPatch
reports a missing cluster (`ClusterNotFound`). All other kinds report both.

| kind | when | warning |
|---|---|---|
{warnings}"
    )
}

/// Adds the paths of all files below a folder.
pub fn files(folder: &Path, found: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files(&path, found)?;
        } else {
            found.push(path);
        }
    }
    Ok(())
}

#[test]
fn the_document_lists_every_policy() -> Result<()> {
    let folder = ichor_ground::paths::workspace().join("manifests/base/admission");
    let mut found = Vec::new();
    files(&folder, &mut found)?;
    let mut there = BTreeSet::new();
    for file in found {
        let text = fs::read_to_string(file)?;
        let policies = text
            .split("\n---\n")
            .filter(|text| text.contains("kind: ValidatingAdmissionPolicy\n"));
        for policy in policies {
            let name = policy
                .split("\n  name: ")
                .nth(1)
                .and_then(|rest| rest.lines().next());
            let name = name.context("a policy without a name")?.to_owned();
            let listed = POLICIES.iter().find(|one| one.name == name);
            let message = listed
                .with_context(|| format!("{name} is not in POLICIES"))?
                .message;
            ensure!(
                policy.contains(message),
                "{name} lacks the message {message:?}"
            );
            there.insert(name);
        }
    }
    ensure!(there.len() == POLICIES.len(), "only {there:?}");
    Ok(())
}

#[test]
fn the_document_lists_every_warning() -> Result<()> {
    let sources = ichor_ground::paths::workspace().join("webhook/src");
    let mut listed = 0;
    for entry in fs::read_dir(sources.join("kinds"))? {
        let folder = entry?.path();
        let Ok(text) = fs::read_to_string(folder.join("mod.rs")) else {
            continue;
        };
        let Some((_, after)) = text.split_once("const WARNINGS: &'static [WarningRule<Self>] =")
        else {
            continue;
        };
        let (_, kind) = text
            .split_once("const KIND: &'static str = \"")
            .context("a kind")?;
        let kind = kind.split('"').next().unwrap_or_default();
        let names = after
            .split([']', '['])
            .nth(1)
            .unwrap_or_default()
            .split(',')
            .map(str::trim);
        let names: BTreeSet<&str> = names
            .filter_map(|path| path.rsplit("::").next())
            .filter(|name| !name.is_empty())
            .collect();
        let own: BTreeSet<&str> = WARNINGS
            .iter()
            .filter(|row| row.0 == kind)
            .map(|row| row.1)
            .collect();
        ensure!(
            names == own,
            "{kind} has {names:?}, and the document lists {own:?}"
        );
        listed += own.len();
        let mut found = Vec::new();
        files(&folder, &mut found)?;
        // Several kinds share some messages.
        found.push(sources.join("rules/blank.rs"));
        found.push(sources.join("rules/common.rs"));
        found.push(sources.join("rules/copies.rs"));
        found.push(sources.join("rules/installer_image.rs"));
        found.push(sources.join("rules/rendered.rs"));
        found.push(sources.join("../../certs/src/bundle/values.rs"));
        found.push(sources.join("../../core/src/cluster/warnings.rs"));
        found.push(sources.join("../../core/src/config/ignored.rs"));
        found.push(sources.join("../../core/src/config/patch_text.rs"));
        let all: Result<Vec<String>, _> = found.iter().map(fs::read_to_string).collect();
        let all = all?.concat().replace("\\\"", "\"");
        for (_, name, _, message) in WARNINGS.iter().filter(|row| row.0 == kind) {
            // The path of a warning is apart from its text.
            let mut parts = message.split('…').flat_map(|part| part.split(": "));
            let missing = parts.find(|part| !all.contains(part));
            ensure!(
                missing.is_none(),
                "{kind}, {name}: {missing:?} is not in the sources"
            );
        }
    }
    ensure!(
        listed == WARNINGS.len(),
        "only {listed} warnings were compared"
    );
    Ok(())
}
