//! Validates upgrades: versions are valid and compatible, no minor release is skipped [no-skipped-minors], and machines go back only
//! if they can [go-back-one-minor].

use super::Snapshot;
use crate::lookups::ClusterLookup;
use crate::review::field::FieldError;
use crate::rules::installer_image::unpublished_image_warning;
use crate::rules::versions::{Minor, may_run, running};
use ichor_core::cluster::downgrade::Downgrade;
use ichor_core::cluster::skew::{self, Product};
use ichor_core::common::warning::Warning;
use ichor_core::config::target::includes;
use ichor_core::operations::Request;
use ichor_crds::{CniProvider, TalosCluster, TalosMachine, TalosOperationSpec};

pub(super) fn talos(snapshot: &Snapshot) -> Vec<FieldError> {
    let path = "spec.talosUpgrade.version";
    let Some((spec, cluster)) = created(snapshot) else {
        return Vec::new();
    };
    let Request::TalosUpgrade(block) = Request::of(spec) else {
        return Vec::new();
    };
    let version = &block.version;
    let refuse = |why: String| FieldError::invalid(path, version, why);
    let Some(target) = Minor::of(version) else {
        return vec![refuse("must be a version such as v1.14.3".to_owned())];
    };
    let accepted = cluster.map_or(&[][..], |it| &it.spec.accept);
    if let Some(why) = target.unsupported(accepted) {
        return vec![refuse(why)];
    }
    let machines = &snapshot.findings.machines;
    let mut selected: Vec<_> = machines
        .iter()
        .filter(|it| includes(block.target.as_ref(), it))
        .collect();
    // The plan says that nothing matches.
    if selected.is_empty() {
        selected = machines.iter().collect();
    }
    let mut running = running(selected.iter().copied(), cluster.map(|it| &it.spec));
    let mut refusals: Vec<String> = Vec::new();
    if let Some(cluster) = cluster.filter(|_| block.downgrade == Some(true)) {
        running.retain(|it| !it.has_newer_minor(Product::Talos, version));
        let all = machines.iter().filter(|it| may_run(it));
        let request = Downgrade {
            version,
            cluster,
            machines: &all.map(|it| &***it).collect::<Vec<&TalosMachine>>(),
        };
        selected.retain(|it| may_run(it) && !it.has_upgrade_hold());
        let selected: Vec<&TalosMachine> = selected.into_iter().map(|it| &***it).collect();
        refusals = request.refusals(&selected);
    }
    refusals.extend(skew::refusals(Product::Talos, &running, target));
    refusals.into_iter().map(refuse).collect()
}

/// Warns about an unpublished installer image, of the operation or of the cluster.
pub(super) fn installer(snapshot: &Snapshot) -> Option<Warning> {
    let (spec, cluster) = created(snapshot)?;
    let Request::TalosUpgrade(block) = Request::of(spec) else {
        return None;
    };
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
    let Request::KubernetesUpgrade(block) = Request::of(spec) else {
        return Vec::new();
    };
    let version = &block.version;
    let refuse = |why: String| FieldError::invalid(path, version, why);
    let Some(target) = Minor::of(version) else {
        return vec![refuse("must be a version such as v1.36.1".to_owned())];
    };
    if target.is_known_talos() {
        return vec![refuse(
            "is a version of Talos; one of Kubernetes looks like v1.36.1".to_owned(),
        )];
    }
    let running = running(
        snapshot.findings.machines.iter(),
        cluster.map(|it| &it.spec),
    );
    let refusals = skew::refusals(Product::Kubernetes, &running, target);
    refusals.into_iter().map(refuse).collect()
}

pub(super) fn cilium(snapshot: &Snapshot) -> Vec<FieldError> {
    let path = "spec.ciliumUpgrade.version";
    let Some((spec, cluster)) = created(snapshot) else {
        return Vec::new();
    };
    let Request::CiliumUpgrade(block) = Request::of(spec) else {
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
    let why = running.and_then(|it| ichor_core::cilium::skipped_minor_error(it, version));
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
