//! Reads the texts of patches from their Secrets, with the rights of the user.

use super::error::ConfigError;
use crate::actions::api::error::{ActionError, bounded};
use ichor_core::config::patch_text::is_unread;
use ichor_crds::TalosConfigPatch;
use ichor_webhook::patch_text;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt};

/// Puts the texts from their Secrets into these copies of patches. Returns why some stay unread; no configuration is rendered with those.
pub async fn read_secrets(
    client: &Client,
    namespace: &str,
    patches: &mut [TalosConfigPatch],
) -> Result<Vec<ConfigError>, ConfigError> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let mut unread = Vec::new();
    for patch in patches.iter_mut().filter(|it| is_unread(&it.spec)) {
        let Some(reference) = &patch.spec.secret_ref else {
            continue;
        };
        let found = secrets.get_opt(&reference.name);
        let text = match bounded("reading the Secret of a patch", found).await {
            Ok(found) => patch_text(reference, found.as_ref()).map_err(|it| it.to_string()),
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
