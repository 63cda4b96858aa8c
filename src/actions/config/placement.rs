//! Decides whether the text of a patch is stored in the TalosConfigPatch or in a Secret
//! [never-show-secrets].
//!
//! As after an adoption, the Secret has the name of the patch, and no owner. With an owner, the
//! only copy of the text would be lost when a tool deletes the patch and creates it again.

use super::store_error::StoreError;
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::{gitops, object, permission};
use ichor_core::config::credential::{Credential, CredentialKind};
use ichor_core::config::patch_text::contract_of;
use ichor_core::setup::adopt::secrecy::fits_in_secret;
use ichor_crds::{ADOPTED, PatchSecretRef, TalosCluster, TalosConfigPatch};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

/// Label of a Secret that a command has created for the text of a patch.
const PATCH_TEXT: &str = "ichor.maesh.dev/patch-text";

/// A patch that is ready to be stored. The type has no `Debug`, because it may hold a credential.
pub struct Placed {
    /// The patch for a preview. It has its text in `spec.patch` even if it has a `secretRef`.
    pub with_text: TalosConfigPatch,
    /// The Secret of the patch, if it exists already.
    pub(super) stored_secret: Option<Secret>,
}

/// Chooses where the text of an inline `patch` is stored. `stored` is the existing patch of the same
/// name.
///
/// A text with a credential goes into a Secret, and so does every new text of a patch that is in a
/// Secret already. If the stored text has the same credentials inline, the patch moves only if
/// nothing prevents that, so that it can still be edited.
pub async fn place(
    client: &Client,
    patch: TalosConfigPatch,
    stored: Option<&TalosConfigPatch>,
    cluster: &TalosCluster,
) -> Result<Placed, StoreError> {
    let inline = Placed {
        with_text: patch,
        stored_secret: None,
    };
    let patch = &inline.with_text;
    if let Some(reference) = stored.and_then(|old| old.spec.secret_ref.clone()) {
        return in_secret(client, patch, reference, cluster).await;
    }
    let credentials = Credential::all_in(&patch.spec.patch);
    let known = Credential::all_in(stored.map_or("", |old| &old.spec.patch));
    let adds_credential = credentials.iter().any(|found| !known.contains(found));
    // Flux or Argo CD would put the text back at once.
    let is_from_git = stored.is_some_and(|old| gitops::tool(&old.metadata).is_some());
    if credentials.is_empty() || (is_from_git && !adds_credential) {
        return Ok(inline);
    }
    let reference = PatchSecretRef::new(patch.name_any());
    match in_secret(client, patch, reference, cluster).await {
        Err(
            StoreError::NotForSecret(_)
            | StoreError::ForeignSecret(_)
            | StoreError::SecretInGit(..)
            | StoreError::Kubernetes(ActionError::NotAllowed(_)),
        ) if !adds_credential => Ok(inline),
        placed => placed,
    }
}

/// Places the text of a patch in a Secret. Fails unless the user may write that Secret, and writing
/// it affects nothing but this patch.
async fn in_secret(
    client: &Client,
    patch: &TalosConfigPatch,
    reference: PatchSecretRef,
    cluster: &TalosCluster,
) -> Result<Placed, StoreError> {
    let name = reference.name.as_str();
    if !fits_in_secret(&patch.spec, contract_of(&cluster.spec)) {
        return Err(StoreError::NotForSecret(name.to_owned()));
    }
    let namespace = patch.namespace().unwrap_or_default();
    // The policy ichor-secrets requires `update` even to create a Secret.
    let verbs = ["get", "create", "update"];
    permission::require::<Secret>(client, &namespace, &verbs, Some(name))
        .await
        .map_err(|why| {
            ActionError::NotAllowed(format!("the text belongs in Secret {name}, but {why}"))
        })?;
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &namespace);
    let stored_secret = bounded("reading the Secret", secrets.get_opt(name)).await?;
    let patches = object::siblings(client, patch);
    let patches = bounded("reading the patches", patches.list(&ListParams::default())).await?;
    let users: Vec<String> = patches
        .iter()
        .filter(|user| {
            let used = user.spec.secret_ref.as_ref();
            used.is_some_and(|used| used.name == name)
        })
        .map(TalosConfigPatch::name_any)
        .collect();
    let is_shared = users.iter().any(|user| *user != patch.name_any());
    // An adoption also labels the Secret with the secrets bundle, which no patch refers to.
    let is_ichors = |secret: &Secret| {
        secret.labels().contains_key(PATCH_TEXT)
            || (secret.labels().contains_key(ADOPTED) && !users.is_empty())
    };
    if let Some(tool) = stored_secret
        .as_ref()
        .and_then(|secret| gitops::tool(&secret.metadata))
    {
        return Err(StoreError::SecretInGit(name.to_owned(), tool));
    }
    if is_shared || !stored_secret.as_ref().is_none_or(is_ichors) {
        return Err(StoreError::ForeignSecret(name.to_owned()));
    }
    let mut with_text = patch.clone();
    with_text.spec.secret_ref = Some(reference);
    Ok(Placed {
        with_text,
        stored_secret,
    })
}

impl Placed {
    /// Returns the TalosConfigPatch as it is stored and shown.
    pub fn object(&self) -> TalosConfigPatch {
        let mut patch = self.with_text.clone();
        if patch.spec.secret_ref.is_some() {
            patch.spec.patch.clear();
        }
        patch
    }

    /// Returns the Secret as it is stored, or `None` for an inline patch.
    pub(super) fn secret(&self) -> Option<Secret> {
        let spec = &self.with_text.spec;
        let reference = spec.secret_ref.as_ref()?;
        let new = patch_secret(self.with_text.namespace(), reference, &spec.patch);
        let Some(mut secret) = self.stored_secret.clone() else {
            return Some(new);
        };
        let data = secret.data.get_or_insert_default();
        data.extend(new.data.into_iter().flatten());
        Some(secret)
    }

    /// Whether storing the patch would change nothing.
    pub fn equals(&self, stored: &TalosConfigPatch) -> bool {
        self.object().spec == stored.spec && self.secret() == self.stored_secret
    }

    /// Tells the user where the text is stored and why, unless the patch is inline.
    pub fn remark(&self) -> Option<String> {
        let spec = &self.with_text.spec;
        let name = &spec.secret_ref.as_ref()?.name;
        let reason = Credential::first_in(&spec.patch)
            .as_ref()
            .map(CredentialKind::to_string)
            .map_or_default(|found| format!(", because it has {found}"));
        Some(format!("The text is stored in Secret {name}{reason}."))
    }
}

/// Builds a Secret with the text of a patch, which `ichor config patch` may later replace.
pub fn patch_secret(namespace: Option<String>, reference: &PatchSecretRef, text: &str) -> Secret {
    let mut secret = Secret {
        data: Some([(reference.key.clone(), ByteString(text.into()))].into()),
        ..Secret::default()
    };
    secret.metadata.name = Some(reference.name.clone());
    secret.metadata.namespace = namespace;
    secret
        .labels_mut()
        .insert(PATCH_TEXT.to_owned(), "true".to_owned());
    secret
}

/// Removes the annotations in which a tool such as kubectl has kept a copy of a credential.
pub fn remove_copies(metadata: &mut kube::api::ObjectMeta) {
    if let Some(annotations) = &mut metadata.annotations {
        annotations.retain(|_, text| Credential::first_in(text).is_none());
    }
}
