//! Reads the texts of patches from their Secrets. Secrets are not watched, and their texts are not kept.

use ichor_crds::TalosConfigPatch;
use ichor_webhook::{PatchSecretError, patch_text};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};

/// Puts the text and the resource version of its Secret into the copy of a patch, if it has a Secret. The inner error needs a person.
pub async fn read_secret(
    secrets: &Api<Secret>,
    patch: &mut TalosConfigPatch,
) -> Result<Result<(), PatchSecretError>, kube::Error> {
    let Some(reference) = &patch.spec.secret_ref else {
        return Ok(Ok(()));
    };
    let found = secrets.get_opt(&reference.name).await?;
    Ok(patch_text(reference, found.as_ref()).map(|text| {
        patch.spec.patch = text;
        let version = found.and_then(|secret| secret.resource_version());
        patch.status.get_or_insert_default().secret_version = version;
    }))
}
