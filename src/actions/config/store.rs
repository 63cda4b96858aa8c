//! Stores a plain Talos patch as a TalosConfigPatch.

use super::patch::copy_allowed;
use crate::actions::api::error::ActionError;
use crate::actions::api::object;
use ichor_crds::{LocalReference, MachineTarget, TalosConfigPatch, TalosConfigPatchSpec};
use kube::{Client, ResourceExt};
use serde_json::Value;

/// The controller writes the status of a patch at any time, which makes an update fail.
const ATTEMPTS: usize = 3;

/// Why a patch is not stored.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file has Kubernetes objects.
    #[error(
        "the file contains a TalosConfigPatch, not a plain Talos patch; preview it with ichor config diff --patch, and store it with kubectl apply"
    )]
    Object,
    /// The name is in use.
    #[error("TalosConfigPatch {0} exists for cluster {1}; use another name")]
    OtherCluster(String, String),
    /// The stored patch is secret.
    #[error(
        "TalosConfigPatch {0} takes its text from Secret {1}, and the file would be stored in the open; edit the Secret, or use another name"
    )]
    Secret(String, String),
    /// The stored patch is not the one that was shown.
    #[error("TalosConfigPatch {0} was changed or deleted in the meantime; run the command again")]
    Changed(String),
    /// A request failed.
    #[error(transparent)]
    Kubernetes(#[from] ActionError),
}

/// What a user says about a patch. A stored one keeps what is left out.
#[derive(Debug)]
pub struct Wanted {
    /// The name of the TalosConfigPatch.
    pub name: String,
    /// The name of its cluster.
    pub cluster: String,
    /// Its machines.
    pub target: Option<MachineTarget>,
    /// Its priority.
    pub priority: Option<i32>,
    /// The text of the file.
    pub text: String,
}

impl Wanted {
    /// Makes the object that replaces the `stored` one.
    pub fn object(self, stored: Option<&TalosConfigPatch>) -> Result<TalosConfigPatch, StoreError> {
        let documents: Vec<Value> = serde_saphyr::from_multiple(&self.text).unwrap_or_default();
        if documents.iter().any(|it| it["kind"] == "TalosConfigPatch") {
            return Err(StoreError::Object);
        }
        let old = stored.map(|it| &it.spec);
        if let Some(other) = old.filter(|it| it.cluster_ref.name != self.cluster) {
            let other = other.cluster_ref.name.clone();
            return Err(StoreError::OtherCluster(self.name, other));
        }
        if let Some(secret) = old.and_then(|it| it.secret_ref.as_ref()) {
            return Err(StoreError::Secret(self.name, secret.name.clone()));
        }
        let spec = TalosConfigPatchSpec {
            cluster_ref: LocalReference::new(self.cluster),
            target: self.target.or_else(|| old?.target.clone()),
            priority: self.priority.or(old.map(|it| it.priority)).unwrap_or(0),
            contract: old.and_then(|it| it.contract.clone()),
            patch: self.text,
            secret_ref: None,
        };
        let mut patch = TalosConfigPatch::new(&self.name, spec);
        if let Some(stored) = stored {
            copy_allowed(stored, &mut patch);
        }
        Ok(patch)
    }
}

/// Creates a patch, or replaces the spec of the one that was `shown`, if nobody has changed it since.
pub async fn store_patch(
    client: &Client,
    patch: &TalosConfigPatch,
    shown: Option<&TalosConfigPatch>,
) -> Result<(), StoreError> {
    let Some(shown) = shown else {
        object::create(client, patch, false).await?;
        return Ok(());
    };
    for _ in 0..ATTEMPTS {
        let stored = object::find(client, patch).await?;
        let Some(mut stored) = stored.filter(|it| it.uid() == shown.uid() && it.spec == shown.spec)
        else {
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
