//! Stores a plain Talos patch as a TalosConfigPatch.

use super::patch::copy_allow_unknown;
use crate::actions::api::error::ActionError;
use crate::actions::api::object;
use ichor_crds::{LocalReference, MachineTarget, TalosConfigPatch, TalosConfigPatchSpec};
use kube::{Client, ResourceExt};
use serde_json::Value;

/// Maximum number of attempts to update a patch. An update fails with a conflict if the controller
/// has just written the patch's status.
const UPDATE_ATTEMPTS: usize = 3;

/// Why a patch is not stored.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file contains a TalosConfigPatch instead of a plain Talos patch.
    #[error(
        "the file contains a TalosConfigPatch, not a plain Talos patch; preview it with ichor config diff --patch, and store it with kubectl apply"
    )]
    Object,
    /// A patch of another cluster has this name.
    #[error("TalosConfigPatch {0} exists for cluster {1}; use another name")]
    OtherCluster(String, String),
    /// The stored patch takes its text from a Secret, and the new text would be stored unprotected.
    #[error(
        "TalosConfigPatch {0} takes its text from Secret {1}, and the file would be stored in the open; edit the Secret, or use another name"
    )]
    Secret(String, String),
    /// The stored patch was changed or deleted after it was shown to the user.
    #[error("TalosConfigPatch {0} was changed or deleted in the meantime; run the command again")]
    Changed(String),
    /// A request failed.
    #[error(transparent)]
    Kubernetes(#[from] ActionError),
}

/// The patch that a user wants to store. If the user omits the target or the priority, an existing
/// patch keeps its value.
#[derive(Debug)]
pub struct Wanted {
    /// The name of the TalosConfigPatch.
    pub name: String,
    /// The name of the TalosCluster.
    pub cluster: String,
    /// The machines to which the patch applies.
    pub target: Option<MachineTarget>,
    /// The value for `spec.priority`.
    pub priority: Option<i32>,
    /// The text of the file.
    pub text: String,
}

impl Wanted {
    /// Builds the TalosConfigPatch. `stored` is the existing patch of the same name, if any.
    pub fn object(self, stored: Option<&TalosConfigPatch>) -> Result<TalosConfigPatch, StoreError> {
        let documents: Vec<Value> = serde_saphyr::from_multiple(&self.text).unwrap_or_default();
        if documents
            .iter()
            .any(|document| document["kind"] == "TalosConfigPatch")
        {
            return Err(StoreError::Object);
        }
        let old = stored.map(|patch| &patch.spec);
        if let Some(spec) = old
            && spec.cluster_ref.name != self.cluster
        {
            let other = spec.cluster_ref.name.clone();
            return Err(StoreError::OtherCluster(self.name, other));
        }
        if let Some(secret) = old.and_then(|spec| spec.secret_ref.as_ref()) {
            return Err(StoreError::Secret(self.name, secret.name.clone()));
        }
        let spec = TalosConfigPatchSpec {
            cluster_ref: LocalReference::new(self.cluster),
            target: self.target.or_else(|| old?.target.clone()),
            priority: self.priority.or(old.map(|spec| spec.priority)).unwrap_or(0),
            contract: old.and_then(|spec| spec.contract.clone()),
            patch: self.text,
            secret_ref: None,
        };
        let mut patch = TalosConfigPatch::new(&self.name, spec);
        if let Some(stored) = stored {
            copy_allow_unknown(stored, &mut patch);
        }
        Ok(patch)
    }
}

/// Creates a patch, or replaces the spec of an existing patch. `shown` is the existing patch as the
/// user has seen it. The call fails if that patch was changed or deleted since then.
pub async fn store_patch(
    client: &Client,
    patch: &TalosConfigPatch,
    shown: Option<&TalosConfigPatch>,
) -> Result<(), StoreError> {
    let Some(shown) = shown else {
        object::create(client, patch, false).await?;
        return Ok(());
    };
    for _ in 0..UPDATE_ATTEMPTS {
        let is_unchanged =
            |stored: &TalosConfigPatch| stored.uid() == shown.uid() && stored.spec == shown.spec;
        let Some(mut stored) = object::find(client, patch).await?.filter(is_unchanged) else {
            break;
        };
        stored.spec = patch.spec.clone();
        match object::replace(client, &stored, false).await {
            Err(ActionError::Kube(kube::Error::Api(status))) if status.is_conflict() => {}
            replaced => return Ok(replaced.map(drop)?),
        }
    }
    Err(StoreError::Changed(patch.name_any()))
}
