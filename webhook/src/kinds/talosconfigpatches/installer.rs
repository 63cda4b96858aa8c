//! Warns about an installer image that machines cannot pull.

use super::trial::contract;
use crate::lookups::ClusterLookup;
use crate::rules::installer_image::unpublished_image_warning;
use ichor_core::common::warning::Warning;
use ichor_crds::{MachineRole, TalosConfigPatch};
use ichor_machineconfig::{Allowed, Patch, sample};

type Snapshot = crate::request::Snapshot<TalosConfigPatch>;

pub(super) fn installer(snapshot: &Snapshot) -> Option<Warning> {
    // Most patches set no installer, and parsing a large one takes long.
    let spec = snapshot.facts.spec();
    let spec = spec.filter(|spec| spec.patch.contains("/installer"))?;
    let cluster = snapshot
        .findings
        .cluster
        .as_ref()
        .and_then(ClusterLookup::found)?;
    let role = spec.target.as_ref().and_then(|target| target.role);
    let base = sample(contract(snapshot)?, role != Some(MachineRole::Worker))?;
    let patched = Patch::parse_allowing(&spec.patch, &Allowed::all())
        .ok()?
        .apply(&base)
        .ok()?;
    patched.documents().iter().find_map(|document| {
        let field = match document.kind() {
            "v1alpha1" => "/machine/install/image",
            "UnattendedInstallConfig" => "/installer/image",
            _ => return None,
        };
        let image = document.value().pointer(field)?.as_str()?;
        unpublished_image_warning("spec.patch", image, &cluster.spec.talos_version)
    })
}
