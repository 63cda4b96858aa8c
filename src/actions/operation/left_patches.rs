//! Names the patches that only the machine of a removal or a replacement has. They may be in Git, so Ichor does not delete them.

use crate::actions::api::object::{self, of_cluster};
use ichor_core::operations::Kind;
use ichor_crds::{TalosConfigPatch, TalosOperation};
use kube::{Client, ResourceExt as _};

/// Returns a warning for the plan. Somebody who may not read patches gets none.
pub(super) async fn warning(client: &Client, operation: &TalosOperation) -> Option<String> {
    let machine = Kind::of(&operation.spec).removed_machine()?;
    let namespace = operation.namespace().unwrap_or_default();
    let own = of_cluster(&operation.spec.cluster_ref.name);
    let stored = object::list::<TalosConfigPatch>(client, &namespace, &own)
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
                .is_some_and(|it| it.machines == [machine])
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
