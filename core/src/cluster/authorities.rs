//! Decides which versions of Talos fit the CAs of a cluster [cas-fit-talos].

use crate::MachineExt as _;
use crate::common::text::listed;
use crate::common::version::Feature;
use crate::config::configuration::{Rendered, install_image};
use crate::config::image::{Installer, installed_version};
use ichor_crds::{ClusterCa, Hardware, TalosCluster, TalosMachine};
use ichor_machineconfig::Config;

/// Returns why this version of Talos cannot be part of the cluster. Ichor could not reach a machine that
/// cannot read its CA.
pub fn unsupported_by(version: &str, cluster: &TalosCluster) -> Option<String> {
    post_quantum_problem(version).filter(|_| has_post_quantum_ca(cluster))
}

/// Whether each machine of the cluster needs ML-DSA.
pub fn has_post_quantum_ca(cluster: &TalosCluster) -> bool {
    let status = cluster.status.as_ref();
    status.is_some_and(|status| status.post_quantum_ca)
}

/// Returns why the Talos that a `first` configuration installs cannot use an ML-DSA CA.
pub fn installer_problem(first: &Rendered, hardware: &Hardware) -> Option<String> {
    let config = Config::parse(first.text()).ok()?;
    let version = installed_version(install_image(&config)?, hardware)?;
    let why =
        post_quantum_problem(version).filter(|_| Feature::PostQuantumCa.is_missing_in(version))?;
    Some(format!(
        "{why}, but the installer has {version}; name a newer one"
    ))
}

/// Returns why this version of Talos cannot use an ML-DSA CA.
pub fn post_quantum_problem(version: &str) -> Option<String> {
    let feature = Feature::PostQuantumCa;
    (!feature.is_in(version)).then(|| {
        format!(
            "the cluster's ML-DSA CA needs Talos {} or later",
            feature.since()
        )
    })
}

/// Returns why the approved `machines` cannot get a new CA: one of them has an older or an unknown Talos.
pub fn rotation_refusal(
    ca: ClusterCa,
    is_post_quantum: bool,
    machines: &[TalosMachine],
) -> Option<String> {
    let (feature, subject, holder) = match ca {
        ClusterCa::Talos if is_post_quantum => (Feature::PostQuantumCa, "an ML-DSA CA", "machine"),
        ClusterCa::Talos | ClusterCa::Kubernetes => return None,
        ClusterCa::Etcd => (
            Feature::EtcdDocuments,
            "a rotation of the etcd CA",
            "control plane",
        ),
    };
    let older: Vec<_> = machines
        .iter()
        .filter(|machine| ca != ClusterCa::Etcd || machine.is_control_plane())
        .filter_map(|machine| {
            let next = next_version(machine).filter(|next| feature.is_missing_in(next));
            let version = next.or(machine.talos_version()).unwrap_or("unknown");
            (!feature.is_in(version)).then(|| format!("{} ({version})", machine.label()))
        })
        .collect();
    (!older.is_empty()).then(|| {
        format!(
            "{subject} needs Talos {} or later on each {holder}. First upgrade or remove {}",
            feature.since(),
            listed(&older)
        )
    })
}

/// Returns the version that a machine has installed on this boot, and so gets with its next one.
fn next_version(machine: &TalosMachine) -> Option<&str> {
    let status = machine.status.as_ref()?;
    let installed = status.installation.as_deref()?;
    Installer::parse(&installed.image)
        .tag
        .filter(|_| installed.boot_id == status.boot_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::machine;
    use ClusterCa::{Etcd, Kubernetes, Talos};
    use serde_json::json;

    #[test]
    fn an_older_talos_that_is_installed_or_about_to_be_counts() {
        let mut machine = machine("a", "a", "worker");
        for (boot, is_refused) in [("this", true), ("earlier", false)] {
            let status = json!({"talosVersion": "v1.15.0", "bootID": "this", "installation": {"image": "i:v1.14.9", "bootID": boot}});
            machine.status = serde_json::from_value(status).expect("a status");
            let refusal = rotation_refusal(Talos, true, std::slice::from_ref(&machine));
            assert_eq!(refusal.is_some(), is_refused, "{boot}");
        }
        for (tag, is_installing, is_refused) in [
            ("v1.14.9", true, true),
            ("v1.14.9", false, false),
            ("v1.15.0", true, false),
        ] {
            let first = Rendered::of_text(format!("machine: {{install: {{image: 'i:{tag}'}}}}"));
            let hardware = Hardware {
                boot_image: is_installing.then(Default::default),
                ..Hardware::default()
            };
            assert_eq!(
                installer_problem(&first, &hardware).is_some(),
                is_refused,
                "{tag}"
            );
        }
    }

    #[test]
    fn a_new_ca_needs_a_talos_that_is_known_to_support_it() {
        let (old, new) = (Some("v1.14.9"), Some("v1.15.0"));
        for (ca, is_post_quantum, control_plane, worker, want) in [
            (Talos, true, new, new, ""),
            (Talos, true, new, old, "worker (v1.14.9)"),
            (Talos, true, None, new, "controlplane (unknown)"),
            (Talos, false, old, None, ""),
            (Kubernetes, false, old, None, ""),
            (Etcd, false, new, old, ""),
            (Etcd, false, old, new, "controlplane (v1.14.9)"),
        ] {
            let machines =
                [("controlplane", control_plane), ("worker", worker)].map(|(role, runs)| {
                    let mut machine = machine(role, role, role);
                    machine.status.get_or_insert_default().talos_version = runs.map(str::to_owned);
                    machine
                });
            let refusal = rotation_refusal(ca, is_post_quantum, &machines).unwrap_or_default();
            assert_eq!(refusal.is_empty(), want.is_empty(), "{ca}: {refusal}");
            assert!(refusal.ends_with(want), "{ca}: {refusal}");
        }
    }
}
