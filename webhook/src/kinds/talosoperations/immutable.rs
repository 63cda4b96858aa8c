//! Only `paused` can change after creation [immutable-until-gone].

use super::Facts;
use crate::field::FieldError;
use ichor_crds::{OperationKind, TalosOperationSpec};

pub(super) fn only_paused_changes(facts: &Facts) -> Vec<FieldError> {
    let Some((spec, old)) = facts.change_of_spec() else {
        return Vec::new();
    };
    // Destructured, so that a new field cannot be forgotten here.
    let TalosOperationSpec {
        cluster_ref,
        kind,
        paused: _,
        talos_upgrade,
        kubernetes_upgrade,
        cilium_upgrade,
        etcd_restore,
        replace_control_plane,
        node,
        rolling_reboot,
        apply_manifests,
    } = spec;
    [
        ("spec.clusterRef", *cluster_ref == old.cluster_ref),
        ("spec.kind", *kind == old.kind),
        ("spec.talosUpgrade", *talos_upgrade == old.talos_upgrade),
        (
            "spec.kubernetesUpgrade",
            *kubernetes_upgrade == old.kubernetes_upgrade,
        ),
        ("spec.ciliumUpgrade", *cilium_upgrade == old.cilium_upgrade),
        ("spec.etcdRestore", *etcd_restore == old.etcd_restore),
        (
            "spec.replaceControlPlane",
            *replace_control_plane == old.replace_control_plane,
        ),
        ("spec.node", *node == old.node),
        ("spec.rollingReboot", *rolling_reboot == old.rolling_reboot),
        (
            "spec.applyManifests",
            *apply_manifests == old.apply_manifests,
        ),
    ]
    .into_iter()
    .filter(|(_, same)| !same)
    .map(|(path, _)| {
        let why = "cannot be set, cleared or changed after creation; create another TalosOperation";
        FieldError::forbidden(path, why)
    })
    .collect()
}

/// An etcd restore cannot be paused after it has started, but it can be resumed (record 0095, first amendment).
pub(super) fn started_restore_cannot_pause(facts: &Facts) -> Vec<FieldError> {
    let (Some((spec, old)), Some(status)) = (facts.change_of_spec(), facts.status()) else {
        return Vec::new();
    };
    let pauses = spec.paused == Some(true) && old.paused != Some(true);
    if old.kind != OperationKind::EtcdRestore || !status.has_started() || !pauses {
        return Vec::new();
    }
    let why = "an etcd restore cannot be paused after it has started; it pauses by itself when a step fails";
    vec![FieldError::forbidden("spec.paused", why)]
}
