//! Decides whether machines can be downgraded by one minor release of Talos [go-back-one-minor].
//! Admission and the preflight checks share these rules.

use super::authorities;
use super::skew::{Product, Running};
use crate::MachineExt as _;
use crate::common::version::{Minor, is_older};
use crate::config::patch_text::contract_of;
use crate::last_change::{has_deliverable_change, staged_hash};
use ichor_crds::{MachineRole, SettingsRecord, TalosCluster, TalosMachine, UpgradePolicy};
use ichor_machineconfig::talos::releases;

/// A request to downgrade Talos.
#[derive(Clone, Copy, Debug)]
pub struct Downgrade<'a> {
    /// The version of Talos to go back to.
    pub version: &'a str,
    /// The cluster.
    pub cluster: &'a TalosCluster,
    /// All machines of the cluster.
    pub machines: &'a [&'a TalosMachine],
}

impl Downgrade<'_> {
    /// Returns the reasons why the `selected` machines cannot be downgraded, or an empty list if
    /// they can. A reason that applies to several machines names only the first of them.
    pub fn refusals(&self, selected: &[&TalosMachine]) -> Vec<String> {
        let Some(target) = Minor::of(self.version) else {
            return vec![format!("{} is no version of Talos", self.version)];
        };
        let mut refusals = self.cluster_refusals(target);
        let mut reported: Vec<String> = Vec::new();
        for machine in selected {
            let reasons = match Running::of(machine).talos.and_then(Minor::of) {
                None => vec!["has not reported its version of Talos".to_owned()],
                Some(runs) if runs > target => self.machine_refusals(machine, runs, target),
                Some(_) => Vec::new(),
            };
            for reason in reasons {
                if !reported.contains(&reason) {
                    refusals.push(format!("{} {reason}", machine.label()));
                    reported.push(reason);
                }
            }
        }
        refusals
    }

    fn cluster_refusals(&self, target: Minor) -> Vec<String> {
        let spec = &self.cluster.spec;
        let contract = contract_of(spec);
        let is_too_new = Minor::of_release(contract).is_none_or(|contract| contract > target);
        let would_be_upgraded_again = spec.upgrade_policy == Some(UpgradePolicy::Automatic)
            && is_older(self.version, &spec.talos_version);
        let reasons = [
            is_too_new.then(|| {
                format!("Talos {target} cannot read contract {contract} of the cluster")
            }),
            authorities::unsupported_by(self.version, self.cluster).map(|why| {
                let name = self.cluster.metadata.name.as_deref().unwrap_or_default();
format!("{why}: first run ichor cluster rotate-ca {name} --talos --with-pqc=false")
            }),
            would_be_upgraded_again.then(|| {
                format!(
                    "upgradePolicy is automatic, and would upgrade the machines again: first set spec.talosVersion of the TalosCluster to {}",
                    self.version
                )
            }),
        ];
        reasons.into_iter().flatten().collect()
    }

    /// Returns the reasons against the downgrade of one machine. Each is a sentence without its
    /// subject, because the caller puts the machine's name in front.
    fn machine_refusals(&self, machine: &TalosMachine, runs: Minor, target: Minor) -> Vec<String> {
        if runs != target.next() {
            return vec![format!(
                "runs Talos {runs}, and can go back only one minor release"
            )];
        }
        let mut reasons = Vec::new();
        if machine.is_control_plane() {
            reasons.extend(etcd_refusal(runs, target));
        }
        reasons.extend(kubernetes_refusal(machine, target));
        reasons.extend(configuration_refusal(machine, target));
        // Only the running configuration is checked above. A blocked change does not get in the way,
        // because the checks run again if it is staged after all.
        if has_deliverable_change(machine) || staged_hash(machine).is_some() {
            let text = "would get another configuration for its next boot: reboot it first, or revert that change";
            reasons.push(text.to_owned());
        }
        if machine.is_control_plane() {
            reasons.extend(self.worker_refusal(target));
        }
        reasons
    }

    /// Refuses the downgrade of a control plane while a worker has a setting that is too new for
    /// `target`. The setting may need support from the control planes, as `trustdCheckExtKeyUsage`
    /// does.
    fn worker_refusal(&self, target: Minor) -> Option<String> {
        let mut workers = self
            .machines
            .iter()
            .filter(|machine| machine.spec.role == Some(MachineRole::Worker));
        workers.find_map(|worker| {
            let setting = too_new_setting(settings(worker)?, target)?;
            Some(format!(
                "must stay while worker {} has {setting}, which may depend on the control planes: remove that first",
                worker.label()
            ))
        })
    }
}

fn etcd_version(talos: Minor) -> Option<&'static str> {
    Some(releases::of(talos)?.etcd)
}

/// Refuses the downgrade of a control plane unless both releases of Talos are known to ship the
/// same minor release of etcd. Keeping the newer etcd image would not help: the older Talos passes
/// flags that the newer etcd has removed.
fn etcd_refusal(runs: Minor, target: Minor) -> Option<String> {
    let remedy = "only workers can go back, with --role worker";
    match (etcd_version(runs), etcd_version(target)) {
        (Some(running_etcd), Some(target_etcd)) => (running_etcd != target_etcd).then(|| {
            format!(
                "is a control plane, and Talos {target} has etcd {target_etcd}, which does not start on the data of etcd {running_etcd}: {remedy}"
            )
        }),
        (None, _) | (_, None) => Some(format!(
            "is a control plane, and Ichor does not know whether Talos {target} can read the data of etcd from Talos {runs}: {remedy}"
        )),
    }
}

fn kubernetes_refusal(machine: &TalosMachine, target: Minor) -> Option<String> {
    let version = Running::of(machine).version(Product::Kubernetes);
    let Some(runs) = version.and_then(Minor::of) else {
        return Some("has not reported its version of Kubernetes".to_owned());
    };
    let (oldest, newest) = target.kubernetes();
    (!target.runs(runs)).then(|| {
        format!("runs Kubernetes {runs}, but Talos {target} supports only {oldest} to {newest}")
    })
}

fn configuration_refusal(machine: &TalosMachine, target: Minor) -> Option<String> {
    let Some(settings) = settings(machine) else {
        return Some("has not reported the settings in its configuration".to_owned());
    };
    if let Some(setting) = too_new_setting(settings, target) {
        return Some(format!(
            "has {setting}, which Talos {target} cannot read: remove it first"
        ));
    }
    settings.unknown.first().map(|setting| {
        format!(
            "has {setting}, which Ichor does not know, so Talos {target} may not read it: remove it first, with talosctl edit machineconfig"
        )
    })
}

fn settings(machine: &TalosMachine) -> Option<&SettingsRecord> {
    machine.status.as_ref()?.settings.as_deref()
}

/// Returns the newest of the settings, if it needs a newer Talos than `target`.
fn too_new_setting(settings: &SettingsRecord, target: Minor) -> Option<&str> {
    let minimum = Minor::of_release(settings.minimum_talos.as_ref()?);
    let is_too_new = minimum.is_none_or(|minimum| minimum > target);
    is_too_new.then(|| settings.newest.as_deref().unwrap_or("a newer setting"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::machine;
    use serde_json::{Value, json};

    fn merged(mut base: Value, changes: &Value) -> Value {
        for (key, value) in changes.as_object().expect("a map") {
            base[key] = value.clone();
        }
        base
    }

    /// [go-back-one-minor]
    #[test]
    fn a_machine_goes_back_only_if_the_older_talos_can_run_it() {
        let none = || json!({});
        let needs = |release: &str| json!({"settings": {"minimumTalos": release, "newest": "document New"}});
        let automatic =
            |version: &str| json!({"upgradePolicy": "automatic", "talosVersion": version});
        // Columns: the role, the running and the target minor release, the changes to the status of
        // the machine, to the cluster and to the status of another worker, and the refusal.
        #[rustfmt::skip]
        let cases = [
            ("worker", [14, 13], none(), none(), none(), ""),
            ("worker", [13, 13], json!({"settings": null}), none(), none(), ""),
            ("worker", [14, 13], needs("v1.13"), none(), none(), ""),
            ("worker", [15, 13], none(), none(), none(), "a runs Talos v1.15, and can go back only one"),
            ("worker", [14, 13], needs("v1.14"), none(), none(), "a has document New, which Talos v1.13 cannot read"),
            ("worker", [14, 13], json!({"settings": {"unknown": ["machine.x"]}}), none(), none(), "machine.x, which Ichor does not know"),
            ("worker", [14, 13], json!({"settings": null}), none(), none(), "has not reported the settings"),
            ("worker", [14, 13], json!({"kubernetesVersion": null}), none(), none(), "has not reported its version of Kubernetes"),
            ("worker", [14, 13], json!({"kubernetesVersion": "v1.37.0"}), none(), none(), "runs Kubernetes v1.37, but Talos v1.13 supports only"),
            ("controlplane", [14, 13], json!({"talosVersion": null}), none(), none(), "has not reported its version of Talos"),
            ("worker", [14, 13], json!({"reboot": {"configHash": "a"}}), none(), none(), "another configuration for its next boot"),
            ("worker", [14, 13], json!({"staged": {"configHash": "a", "state": "Saved"}}), none(), none(), "another configuration for its next boot"),
            ("worker", [14, 13], json!({"reboot": {"configHash": "a", "blockedBy": "why"}}), none(), none(), ""),
            ("worker", [14, 13], none(), json!({"versionContract": "v1.14"}), none(), "cannot read contract v1.14"),
            ("worker", [14, 13], none(), automatic("v1.14.0"), none(), "first set spec.talosVersion of the TalosCluster to v1.13.5"),
            ("worker", [14, 13], none(), automatic("v1.13.9"), none(), "would upgrade the machines again"),
            ("worker", [14, 13], none(), automatic("v1.13.5"), none(), ""),
            ("controlplane", [14, 13], none(), none(), none(), "etcd 3.6, which does not start on the data of etcd 3.7"),
            ("controlplane", [11, 10], none(), none(), none(), "etcd 3.5, which does not start on the data of etcd 3.6"),
            ("controlplane", [13, 12], none(), none(), none(), ""),
            ("controlplane", [15, 14], none(), none(), none(), ""),
            ("worker", [15, 14], none(), json!({"postQuantumCA": true}), none(), "ML-DSA CA needs Talos v1.15"),
            ("controlplane", [15, 14], none(), none(), needs("v1.15"), "must stay while worker b has document New"),
            ("controlplane", [16, 15], none(), none(), none(), "does not know whether Talos v1.15 can read the data of etcd"),
        ];
        for (role, [runs, target], own, cluster, other, want) in cases {
            let with = |name: &str, role: &str, changes: &Value| {
                let status = json!({"talosVersion": format!("v1.{runs}.1"), "kubernetesVersion": "v1.33.0", "settings": {}});
                let mut machine = machine(name, name, role);
                machine.status = serde_json::from_value(merged(status, changes)).expect("a status");
                machine
            };
            let (first, second) = (with("a", role, &own), with("b", "worker", &other));
            let spec = json!({
                "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.0", "versionContract": "v1.10", "kubernetesVersion": "v1.33.0",
                "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle",
            });
            let spec = serde_json::from_value(merged(spec, &cluster)).expect("a spec");
            let mut object = TalosCluster::new("prod", spec);
            object.status.get_or_insert_default().post_quantum_ca =
                cluster["postQuantumCA"] == true;
            let request = Downgrade {
                version: &format!("v1.{target}.5"),
                cluster: &object,
                machines: &[&first, &second],
            };
            let found = request.refusals(&[&first]);
            assert_eq!(
                found.len(),
                usize::from(!want.is_empty()),
                "{want}: {found:?}"
            );
            assert!(
                found
                    .iter()
                    .all(|why| why.contains(want) && !why.contains("image")),
                "{found:?}"
            );
        }
    }
}
