//! Validates upgrades: versions are valid and compatible, no downgrade below the running minor release, and no skipped
//! minor release [no-skipped-minors].

use super::Snapshot;
use crate::field::FieldError;
use crate::installer_image::unpublished_image_warning;
use crate::lookups::ClusterLookup;
use crate::versions::{Minor, NEWEST_TALOS, OLDEST_TALOS, RunningVersions};
use ichor_crds::{CniProvider, TalosCluster, TalosOperationSpec};

pub(super) fn talos(snapshot: &Snapshot) -> Vec<FieldError> {
    let path = "spec.talosUpgrade.version";
    let Some((spec, cluster)) = created(snapshot) else {
        return Vec::new();
    };
    let Some(block) = &spec.talos_upgrade else {
        return Vec::new();
    };
    let version = &block.version;
    let refuse = |why: String| FieldError::invalid(path, version, why);
    let Some(target) = Minor::of(version) else {
        return vec![refuse("must be a version such as v1.14.3".to_owned())];
    };
    let mut errors = Vec::new();
    if !target.is_known_talos() {
        errors.push(refuse(format!(
            "Ichor supports Talos {OLDEST_TALOS} to {NEWEST_TALOS}"
        )));
        return errors;
    }
    if let Some(running) = running_talos(snapshot, cluster) {
        errors.extend(running.upgrade_error("Talos", target).map(refuse));
    }
    let kubernetes = running_kubernetes(snapshot, cluster);
    let unfit = kubernetes
        .iter()
        .flat_map(|running| [running.oldest, running.newest]);
    if let Some(kubernetes) = unfit
        .into_iter()
        .find(|kubernetes| !target.runs(*kubernetes))
    {
        let (oldest, newest) = target.kubernetes();
        let first = if kubernetes < oldest {
            "upgrade Kubernetes first"
        } else {
            "choose a newer Talos"
        };
        errors.push(refuse(format!(
            "Talos {target} supports Kubernetes {oldest} to {newest}, but the cluster runs {kubernetes}: {first}"
        )));
    }
    errors
}

/// Warns about an unpublished installer image, of the operation or of the cluster.
pub(super) fn installer(snapshot: &Snapshot) -> Option<String> {
    let (spec, cluster) = created(snapshot)?;
    let block = spec.talos_upgrade.as_ref()?;
    let (path, image) = if let Some(image) = &block.image {
        ("spec.talosUpgrade.image", image)
    } else {
        let image = cluster?.spec.install_image.as_ref()?;
        ("spec.installImage of the cluster", image)
    };
    unpublished_image_warning(path, image, &block.version)
}

pub(super) fn kubernetes(snapshot: &Snapshot) -> Vec<FieldError> {
    let path = "spec.kubernetesUpgrade.version";
    let Some((spec, cluster)) = created(snapshot) else {
        return Vec::new();
    };
    let Some(block) = &spec.kubernetes_upgrade else {
        return Vec::new();
    };
    let version = &block.version;
    let refuse = |why: String| FieldError::invalid(path, version, why);
    let Some(target) = Minor::of(version) else {
        return vec![refuse("must be a version such as v1.36.1".to_owned())];
    };
    let mut errors = Vec::new();
    if let Some(running) = running_kubernetes(snapshot, cluster) {
        errors.extend(running.upgrade_error("Kubernetes", target).map(refuse));
    }
    let talos = running_talos(snapshot, cluster);
    if target.is_known_talos() {
        return vec![refuse(
            "is a version of Talos; one of Kubernetes looks like v1.36.1".to_owned(),
        )];
    }
    let all = talos
        .iter()
        .flat_map(|running| [running.oldest, running.newest]);
    if let Some(talos) = all.into_iter().find(|talos| !talos.runs(target)) {
        let (oldest, newest) = talos.kubernetes();
        let first = if target > newest {
            "upgrade Talos first"
        } else {
            "choose a newer Kubernetes"
        };
        errors.push(refuse(format!(
            "the cluster runs Talos {talos}, which supports Kubernetes {oldest} to {newest}: {first}"
        )));
    }
    errors
}

pub(super) fn cilium(snapshot: &Snapshot) -> Vec<FieldError> {
    let path = "spec.ciliumUpgrade.version";
    let Some((spec, cluster)) = created(snapshot) else {
        return Vec::new();
    };
    let Some(block) = &spec.cilium_upgrade else {
        return Vec::new();
    };
    let version = &block.version;
    let cni = cluster.and_then(|cluster| cluster.spec.cni.as_ref());
    let provider = cni.and_then(|cni| cni.provider);
    if cluster.is_some() && provider != Some(CniProvider::Cilium) {
        let why = "the cluster's spec.cni.provider is not cilium: there is no Cilium to upgrade; see docs/guides/cilium.md";
        return vec![FieldError::forbidden("spec.ciliumUpgrade", why)];
    }
    if Minor::of(version).is_none() {
        return vec![FieldError::invalid(
            path,
            version,
            "must be a version such as v1.18.2",
        )];
    }
    let running = cluster.and_then(|it| it.status.as_ref()?.cilium_version.as_deref());
    let why = running.and_then(|it| ichor_core::cilium::step_error(it, version));
    why.map(|why| FieldError::invalid(path, version, why))
        .into_iter()
        .collect()
}

/// The spec of a new operation, and its cluster if it exists.
fn created(snapshot: &Snapshot) -> Option<(&TalosOperationSpec, Option<&TalosCluster>)> {
    let cluster = snapshot.findings.cluster.as_ref();
    let cluster = cluster.and_then(ClusterLookup::found);
    Some((snapshot.facts.created()?, cluster))
}

fn running_talos(snapshot: &Snapshot, cluster: Option<&TalosCluster>) -> Option<RunningVersions> {
    let specified = cluster.map(|cluster| cluster.spec.talos_version.as_str());
    RunningVersions::talos(&snapshot.findings.machines, specified)
}

fn running_kubernetes(
    snapshot: &Snapshot,
    cluster: Option<&TalosCluster>,
) -> Option<RunningVersions> {
    let specified = cluster.map(|cluster| cluster.spec.kubernetes_version.as_str());
    RunningVersions::kubernetes(&snapshot.findings.machines, specified)
}
