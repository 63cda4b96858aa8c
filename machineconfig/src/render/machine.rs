//! The host name, labels, taints and volumes of a machine.

use super::RenderError;
use super::draft::Draft;
use crate::talos::features::Feature;
use crate::talos::schema::MAIN;
use ichor_crds::{Taint, TalosMachineSpec, UserVolume, VolumeKey, kubelet_may_set};
use serde_json::{Map, json};

pub(super) fn fill(draft: &mut Draft, machine: &TalosMachineSpec) -> Result<(), RenderError> {
    if let Some(hostname) = &machine.hostname {
        if draft.is_network_in_main() {
            draft.set(MAIN, "/machine/network", "hostname", hostname.as_str());
        } else if let Some(fields) = draft.fields("HostnameConfig", "") {
            fields.remove("auto");
            fields.insert("hostname".to_owned(), hostname.as_str().into());
        }
    }
    // On a worker, one label that its kubelet may not set (NodeRestriction) would keep it from setting the others.
    let control_plane = draft.control_plane;
    let labels = machine.labels.iter();
    let labels = labels.filter(|(key, _)| control_plane || kubelet_may_set(key));
    let labels = labels.map(|(key, value)| (key.clone(), value.as_str().into()));
    let place = if draft.is_kubernetes_in_main() {
        (MAIN, "/machine", "nodeLabels")
    } else {
        ("KubeNodeConfig", "", "labels")
    };
    draft.extend(place, labels);
    taints(draft, &machine.taints)
}

/// On workers, the kubelet sets the taints when it registers its Node, because it may not change them later
/// (NodeRestriction). On control planes, Talos keeps them up to date.
fn taints(draft: &mut Draft, taints: &[Taint]) -> Result<(), RenderError> {
    if !draft.control_plane {
        let place = if draft.is_kubernetes_in_main() {
            (MAIN, "/machine/kubelet", "extraConfig")
        } else {
            ("KubeletConfig", "", "config")
        };
        let taints: Vec<_> = taints.iter().map(|taint| json!(taint)).collect();
        let taints = (!taints.is_empty()).then(|| ("registerWithTaints".to_owned(), taints.into()));
        draft.extend(place, taints);
        return Ok(());
    }
    let mut by_key = Map::new();
    for Taint { key, value, effect } in taints {
        let text = match value.as_deref() {
            None | Some("") => effect.clone(),
            Some(value) => format!("{value}:{effect}"),
        };
        if by_key.insert(key.clone(), text.into()).is_some() {
            return Err(RenderError::Machine {
                field: "spec.taints",
                problem: "has two taints with the same key, but Talos supports only one on a control plane; remove one",
            });
        }
    }
    let place = if draft.is_kubernetes_in_main() {
        (MAIN, "/machine", "nodeTaints")
    } else {
        ("KubeNodeConfig", "", "taints")
    };
    draft.extend(place, by_key);
    Ok(())
}

pub(super) fn add_volume(draft: &mut Draft, volume: &UserVolume) -> Result<(), RenderError> {
    let relative = volume.max_size.as_ref().is_some_and(|it| it.ends_with('%'));
    let feature = if relative {
        Feature::RelativeVolumeSizes
    } else {
        Feature::UserVolumes
    };
    if !draft.has(feature) {
        let contract = feature.since().minor;
        let volume = volume.name.clone();
        return Err(RenderError::Volume { volume, contract });
    }
    let encryption = volume.encryption.as_ref().map(|encryption| {
        let source = match encryption.key {
            VolumeKey::NodeId => "nodeID",
            VolumeKey::Tpm => "tpm",
        };
        json!({"provider": "luks2", "keys": [{"slot": 0, (source): {}}]})
    });
    draft.add(&json!({
        "apiVersion": "v1alpha1",
        "kind": "UserVolumeConfig",
        "name": volume.name,
        "provisioning": {
            "diskSelector": {"match": volume.disk_selector.expression},
            "minSize": volume.min_size,
            "maxSize": volume.max_size,
            "grow": volume.grow,
        },
        "filesystem": volume.filesystem.map(|it| json!({"type": it})),
        "encryption": encryption,
    }))?;
    Ok(())
}

/// Gives etcd a partition on the system disk of a control plane. Talos creates it before EPHEMERAL, which takes the rest.
pub(super) fn add_etcd_partition(draft: &mut Draft, size: Option<&str>) -> Result<(), RenderError> {
    let Some(size) = size.filter(|_| draft.control_plane) else {
        return Ok(());
    };
    if !draft.has(Feature::EtcdPartition) {
        return Err(RenderError::Machine {
            field: "the role controlplane",
            problem: "cannot have the partition of spec.controlPlane.etcdPartitionSize before contract v1.14; remove that field of the TalosCluster",
        });
    }
    Ok(draft.add(&serde_json::json!({
        "apiVersion": "v1alpha1", "kind": "VolumeConfig", "name": "ETCD", "provisioning": {"minSize": size, "maxSize": size},
    }))?)
}
