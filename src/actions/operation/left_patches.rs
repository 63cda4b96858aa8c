//! Warns about the patches that target only a machine that is being removed or replaced. Ichor does
//! not delete these patches, because they may be managed in Git.

use crate::actions::api::object::{self, of_cluster};
use ichor_core::operations::Kind;
use ichor_crds::{TalosConfigPatch, TalosOperation};
use kube::{Client, ResourceExt as _};

/// Returns the warning for the operation's preview. A user who may not read patches gets no
/// warning.
pub(super) async fn warning(client: &Client, operation: &TalosOperation) -> Option<String> {
    let machine = Kind::of(&operation.spec).removed_machine()?;
    let namespace = operation.namespace().unwrap_or_default();
    let selector = of_cluster(&operation.spec.cluster_ref.name);
    let stored = object::list::<TalosConfigPatch>(client, &namespace, &selector)
        .await
        .ok()?;
    let names: Vec<String> = stored
        .iter()
        .filter_map(object::parsed::<TalosConfigPatch>)
        .filter(|patch| {
            patch
                .spec
                .target
                .as_ref()
                .is_some_and(|target| target.machines == [machine])
        })
        .map(|patch| patch.name_any())
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "no other machine gets the patches that are only for this one. Delete them when it is gone: kubectl delete talosconfigpatches {} -n {namespace}",
            names.join(" ")
        )
    })
}
