//! Decides which versions of Talos fit the CAs of a cluster [cas-fit-talos].

use crate::MachineExt as _;
use crate::common::text::listed;
use crate::common::version::Feature;
use ichor_crds::{ClusterCa, TalosCluster, TalosMachine};

/// Returns why this version of Talos cannot be part of the cluster. Ichor could not reach a machine that
/// cannot read its CA.
pub fn unsupported_by(version: &str, cluster: &TalosCluster) -> Option<String> {
    let is_post_quantum = cluster
        .status
        .as_ref()
        .is_some_and(|status| status.post_quantum_ca);
    post_quantum_problem(version).filter(|_| is_post_quantum)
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
            let version = machine.talos_version().unwrap_or("unknown");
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tests::machine;
    use ClusterCa::{Etcd, Kubernetes, Talos};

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
