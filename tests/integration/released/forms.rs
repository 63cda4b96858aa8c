//! The recordings have the stored forms that they were made for. `stored` continues their work, which proves nothing about a form that
//! is missing.

use super::data;
use anyhow::{Result, ensure};
use serde_json::Value;

/// A case, the kind of one of its objects, the path of a field, and a part of that field's JSON. In a list, a part of the path is an
/// index, or the type of a condition.
type Form = (&'static str, &'static str, &'static str, &'static str);

/// The kind of the first line of a recording, which describes the machines.
const HEADER: &str = "";

#[rustfmt::skip]
const OF_0_12_0: &[Form] = &[
    ("undeclared", HEADER, "machines.worker.talos", "v1.15.0"),
    ("undeclared", HEADER, "machines.worker.config", "logLevel: warn"),
    ("undeclared", HEADER, "machines.worker.config", "reserved: {memory: 512Mi}"),
    ("undeclared", HEADER, "machines.worker.config", "searchDomains: {domains: []}"),
    ("undeclared", "TalosMachine", "status.settings.unknown", "ResolverConfig: hostDNS.logLevel"),
    ("undeclared", "TalosMachine", "status.settings.unknown", "WorkloadResourceConfig: reserved"),
    ("unsent", "TalosConfigPatch", "spec.patch", "searchDomains: {domains: []}"),
    ("etcd", "TalosMachine", "status.reboot.parts", "cluster.etcd.extraArgs"),
    ("password", "TalosMachine", "status.reboot.parts", "RegistryAuthConfig: password"),
    ("unusable", "TalosMachine", "status.failedChange.verdict", "Unhealthy"),
    ("rollout", "TalosMachine", "status.staged.purpose", "Reboot"),
];

#[rustfmt::skip]
const OF_0_11_0: &[Form] = &[
    ("degraded", "TalosOperation", "status.machines.0.warned", "true"),
    ("degraded", "TalosOperation", "status.storageBaseline.0", "CephCluster default/rook reports OSD_DOWN (1)"),
    ("degraded", "TalosOperation", "status.machines.0.step", "reboot"),
    ("degraded", "TalosCluster", "status.conditions.DiskPressure.message", "degraded-0fd02474-cp"),
    ("degraded", "TalosMachine", "status.conditions.PoweredOff.status", "True"),
    ("trial", "TalosMachine", "status.trial", "{"),
    ("unresolved", "TalosMachine", "status.unprovenChange.stagedOn", "bootID"),
    ("unresolved", "TalosMachine", "status.conditions.HadNoNameServer.status", "True"),
    ("unresolved", "TalosMachine", "status.conditions.ControllerWarning.reason", "SettingNotApplied"),
    ("unsafe", "TalosMachine", "status.conditions.ChangeFailed.status", "True"),
    ("unsafe", "TalosMachine", "status.conditions.FailedChecks.message", "k8s.KubeletSpecController"),
    ("unsafe", "TalosMachine", "status.conditions.UnsafeToReboot.status", "True"),
    ("unbootable", "TalosMachine", "status.conditions.InstallerFailed.status", "True"),
    // Of the messages that the migration reads, release 0.11.0 writes only these two.
    ("unbootable", "TalosMachine", "status.conditions.Ready.message", "The disk may not boot"),
    ("withdrawn", "TalosOperation", "status.conditions.Complete.message", "the upgrade has stopped, because the TalosCluster no longer asks for it"),
    // Later releases refuse a request that adds one of these.
    ("harmful", "TalosConfigPatch", "spec.patch", "clusterDNS: [10.96.0]"),
    ("harmful", "TalosConfigPatch", "spec.patch", "provider: luks,"),
    ("harmful", "TalosConfigPatch", "spec.patch", "ntp://pool.example"),
    ("harmful", "TalosStorage", "metadata.annotations", r#"\"encryption\":null"#),
    ("withdrawn", "TalosConfigPatch", "spec.patch", "https://first.example"),
    ("withdrawn", "TalosConfigPatch", "spec.patch", "https://second.example"),
];

#[test]
fn release_0_11_0_has_stored_each_form() -> Result<()> {
    check_forms("0fd02474", OF_0_11_0)
}

#[test]
fn release_0_12_0_has_stored_each_form() -> Result<()> {
    check_forms("49408077", OF_0_12_0)
}

fn check_forms(commit: &str, forms: &[Form]) -> Result<()> {
    let mut missing = Vec::new();
    for form @ (case, kind, path, part) in forms {
        let is_stored = objects(commit, case, kind)?
            .iter()
            .filter_map(|object| field(object, path))
            .any(|value| value.to_string().contains(part));
        if !is_stored {
            missing.push(form);
        }
    }
    ensure!(missing.is_empty(), "no recording has {missing:#?}");
    Ok(())
}

#[test]
fn release_0_11_0_has_stored_a_backup_without_encryption() -> Result<()> {
    let backups = objects("0fd02474", "harmful", "TalosEtcdBackup")?;
    let is_plain = |backup: &Value| backup["spec"].get("encryption").is_none();
    ensure!(backups.iter().any(is_plain), "{backups:?}");
    Ok(())
}

fn objects(commit: &str, case: &str, kind: &str) -> Result<Vec<Value>> {
    let text = std::fs::read_to_string(data(&format!("stored/{commit}/{case}.jsonl")))?;
    let mut objects: Vec<Value> = text
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?;
    objects.retain(|object| object["kind"].as_str().unwrap_or(HEADER) == kind);
    Ok(objects)
}

fn field<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(object, |value, key| {
        match (value.as_array(), key.parse::<usize>()) {
            (Some(items), Ok(index)) => items.get(index),
            (Some(items), Err(_)) => items.iter().find(|item| item["type"] == key),
            (None, _) => value.get(key),
        }
    })
}
