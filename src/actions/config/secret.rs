//! Reads the texts of patches from their Secrets, with the permissions of the user.

use super::error::ConfigError;
use crate::actions::api::error::{ActionError, bounded};
use ichor_core::config::patch_text::is_unread;
use ichor_crds::TalosConfigPatch;
use ichor_webhook::patch_text;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt};

/// Sets `spec.patch` of each patch with a `secretRef` to the text in its Secret, in memory only.
///
/// Returns an error for each patch whose Secret is missing, unusable or forbidden. Such a patch
/// stays empty, and no configuration can be rendered with it. Any other API error fails the call.
pub async fn read_secrets(
    client: &Client,
    namespace: &str,
    patches: &mut [TalosConfigPatch],
) -> Result<Vec<ConfigError>, ConfigError> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let mut unread = Vec::new();
    for patch in patches.iter_mut().filter(|patch| is_unread(&patch.spec)) {
        let Some(reference) = &patch.spec.secret_ref else {
            continue;
        };
        let found = secrets.get_opt(&reference.name);
        let text = match bounded("reading the Secret of a patch", found).await {
            Ok(found) => patch_text(reference, found.as_ref()).map_err(|error| error.to_string()),
            Err(ActionError::Kube(kube::Error::Api(status))) if status.is_forbidden() => {
                Err(format!(
                    "you may not get Secret {} in namespace {namespace}, which contains the patch; ask an administrator for this permission",
                    reference.name
                ))
            }
            Err(error) => return Err(error.into()),
        };
        match text {
            Ok(text) => patch.spec.patch = text,
            Err(why) => unread.push(ConfigError::PatchSecret(patch.name_any(), why)),
        }
    }
    Ok(unread)
}
