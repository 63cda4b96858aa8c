//! Stores a plain Talos patch as a TalosConfigPatch, with a Secret if it needs one.

use super::patch::copy_allow_unknown;
use super::placement::{Placed, remove_copies};
use super::store_error::StoreError;
use crate::actions::api::error::ActionError;
use crate::actions::api::object;
use crate::actions::api::stored_secret::StoredSecret;
use ichor_crds::{LocalReference, MachineTarget, TalosConfigPatch, TalosConfigPatchSpec};
use kube::{Client, ResourceExt};
use serde_json::Value;

/// Maximum number of attempts to update a patch. An update fails with a conflict if the controller
/// has just written the patch's status.
const UPDATE_ATTEMPTS: usize = 3;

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
    /// Builds an inline TalosConfigPatch. `stored` is the existing patch of the same name, if any.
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
/// user has seen it. The call fails if that patch or its Secret was changed or deleted since then.
///
/// The Secret is written first, so that admission checks the patch with its text.
pub async fn store_patch(
    client: &Client,
    placed: &Placed,
    shown: Option<&TalosConfigPatch>,
) -> Result<(), StoreError> {
    let patch = placed.object();
    let Some(secret) = placed.secret() else {
        return write_patch(client, &patch, shown).await;
    };
    if placed.stored_secret.is_some() {
        // A new text in a Secret takes effect at once, so check the patch before it is written.
        if let Some(shown) = shown {
            read_unchanged(client, shown).await?;
        }
        match object::replace(client, &secret, false).await {
            Err(ActionError::Kube(kube::Error::Api(status))) if status.is_conflict() => {
                return Err(StoreError::Changed(patch.name_any()));
            }
            replaced => replaced?,
        };
        return write_patch(client, &patch, shown).await;
    }
    let mut created = StoredSecret::planned(client, &secret, "the text of the patch");
    created.create(&secret).await?;
    let written = write_patch(client, &patch, shown).await;
    // After any other error, the patch may have been stored, and then needs its Secret.
    let is_refused = match &written {
        Err(StoreError::Kubernetes(ActionError::Kube(kube::Error::Api(status)))) => {
            status.code < 500
        }
        Err(error) => matches!(error, StoreError::Changed(_)),
        Ok(()) => false,
    };
    if is_refused {
        // The refusal is the error to report. A Secret that stays is replaced by the next attempt.
        created.delete().await.ok();
    }
    written
}

/// Like [`store_patch`], but writes only the TalosConfigPatch.
pub(super) async fn write_patch(
    client: &Client,
    patch: &TalosConfigPatch,
    shown: Option<&TalosConfigPatch>,
) -> Result<(), StoreError> {
    let Some(shown) = shown else {
        object::create(client, patch, false).await?;
        return Ok(());
    };
    for _ in 0..UPDATE_ATTEMPTS {
        let mut stored = read_unchanged(client, shown).await?;
        stored.spec = patch.spec.clone();
        if stored.spec.secret_ref.is_some() {
            remove_copies(&mut stored.metadata);
        }
        match object::replace(client, &stored, false).await {
            Err(ActionError::Kube(kube::Error::Api(status))) if status.is_conflict() => {}
            replaced => return Ok(replaced.map(drop)?),
        }
    }
    Err(StoreError::Changed(patch.name_any()))
}

/// Reads a patch again. Fails if it was deleted, or no longer has the spec that was shown.
async fn read_unchanged(
    client: &Client,
    shown: &TalosConfigPatch,
) -> Result<TalosConfigPatch, StoreError> {
    object::find(client, shown)
        .await?
        .filter(|stored| stored.uid() == shown.uid() && stored.spec == shown.spec)
        .ok_or_else(|| StoreError::Changed(shown.name_any()))
}
