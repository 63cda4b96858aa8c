//! Reads patches that are not stored, and tests them.

use super::error::ConfigError;
use crate::actions::error::{ActionError, bounded};
use crate::actions::object;
use ichor_crds::{
    LocalReference, MachineTarget, TalosConfigPatch, TalosConfigPatchSpec, TalosMachine,
};
use kube::api::PostParams;
use kube::{Client, ResourceExt};
use serde_json::Value;

/// The highest priority, with which a patch is applied after the stored ones.
const LAST: i32 = 1000;

/// Reads a patch for these machines of a cluster: a TalosConfigPatch, or only the text of its `spec.patch`, which gets this name.
pub fn parse_patch(
    text: String,
    name: &str,
    cluster: &str,
    machines: &[TalosMachine],
) -> Result<TalosConfigPatch, ConfigError> {
    // Patches may have several documents, which are not read here.
    let object: Option<Value> = serde_saphyr::from_str(&text).ok();
    if let Some(object) = object.filter(|it| it["kind"] == "TalosConfigPatch") {
        let patch: TalosConfigPatch = serde_json::from_value(object)?;
        let own = &patch.spec.cluster_ref.name;
        return if own == cluster {
            Ok(patch)
        } else {
            Err(ConfigError::OtherCluster(own.clone()))
        };
    }
    // Some settings are only for machines of one role.
    let mut roles = machines.iter().map(|machine| machine.spec.role);
    let role = roles.next().flatten();
    let role = role.filter(|_| roles.all(|other| other == role));
    let spec = TalosConfigPatchSpec {
        cluster_ref: LocalReference::new(cluster),
        target: role.map(|role| MachineTarget {
            role: Some(role),
            ..MachineTarget::default()
        }),
        priority: LAST,
        patch: text,
    };
    Ok(TalosConfigPatch::new(name, spec))
}

/// Sends the patch to the API server, which tests it without storing it. So the errors and warnings are those of admission.
pub async fn test_patch(client: &Client, patch: &TalosConfigPatch) -> Result<(), ActionError> {
    match dry_run(client, patch).await {
        // The controller has just written the status of the stored patch.
        Err(ActionError::Kube(kube::Error::Api(status))) if status.is_conflict() => {
            dry_run(client, patch).await
        }
        tested => tested,
    }
}

async fn dry_run(client: &Client, patch: &TalosConfigPatch) -> Result<(), ActionError> {
    let Some(mut stored) = object::find(client, patch).await? else {
        return object::create(client, patch, true).await.map(drop);
    };
    stored.spec = patch.spec.clone();
    let params = PostParams {
        dry_run: true,
        field_manager: Some(object::FIELD_MANAGER.to_owned()),
    };
    let patches = object::siblings(client, &stored);
    let name = stored.name_any();
    let tested = patches.replace(&name, &params, &stored);
    bounded("testing the patch", tested).await.map(drop)
}
