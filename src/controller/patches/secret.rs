//! Reads the text of a TalosConfigPatch from its Secret. The controller neither watches Secrets nor
//! caches their texts.

use ichor_crds::TalosConfigPatch;
use ichor_webhook::{PatchSecretError, patch_text};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};

/// Fills a local copy of a patch with the text and the resource version of its Secret. A patch
/// without a `secretRef` is left unchanged.
///
/// The outer error means that the request to the API server failed. The inner error means that the
/// Secret is missing or unusable, which a user has to fix.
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
