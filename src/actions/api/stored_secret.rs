//! A Secret that a command stores for another object. The command deletes it if that object is not created, or no longer needs it.

use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::{object, talosconfig};
use ichor_crds::MachineReclaim;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, Patch, Preconditions};
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::json;

/// A Secret that a command stores for one object. Its name is random, so no other command uses it.
pub struct StoredSecret {
    client: Client,
    /// Name of the Secret. It is known before the Secret is created.
    pub name: String,
    /// Namespace of the Secret.
    pub namespace: String,
    /// What the Secret contains, for messages.
    pub content: &'static str,
    uid: Option<String>,
    /// UID of the object that must own the Secret. It is set if only the name of the Secret is known.
    owner: Option<String>,
}

impl StoredSecret {
    /// Prepares to store this Secret.
    pub fn planned(client: &Client, secret: &Secret, content: &'static str) -> Self {
        Self {
            client: client.clone(),
            name: secret.name_any(),
            namespace: secret.namespace().unwrap_or_default(),
            content,
            uid: None,
            owner: None,
        }
    }

    /// Returns the talosconfig that an earlier command stored for this request; `None` if an administrator stored the Secret, which is
    /// visible from its name.
    pub fn of(client: &Client, request: &MachineReclaim) -> Option<Self> {
        let name = &request.spec.credential_secret_ref.as_ref()?.name;
        Some(Self {
            client: client.clone(),
            name: Some(name.clone()).filter(|it| it.starts_with(talosconfig::NAME_PREFIX))?,
            namespace: request.metadata.namespace.clone()?,
            content: talosconfig::CONTENT,
            uid: None,
            owner: Some(request.metadata.uid.clone()?),
        })
    }

    /// Creates the Secret.
    pub async fn create(&mut self, secret: &Secret) -> Result<(), ActionError> {
        self.uid = object::create(&self.client, secret, false).await?.uid();
        Ok(())
    }

    /// Makes the request the owner of the Secret, so that it is deleted with the request.
    pub async fn set_owner(
        &self,
        request: &impl Resource<DynamicType = ()>,
    ) -> Result<(), ActionError> {
        let owners = Vec::from_iter(request.owner_ref(&()));
        let patch = json!({"metadata": {"uid": self.uid, "ownerReferences": owners}});
        let (params, patch) = (object::patch_params(), Patch::Merge(patch));
        let secrets = self.secrets();
        let patched = secrets.patch_metadata(&self.name, &params, &patch);
        bounded("setting the owner of the Secret", patched).await?;
        Ok(())
    }

    /// Deletes the Secret. If only its name is known, it is only deleted if the request owns it.
    pub async fn delete(&self) -> Result<Deletion, ActionError> {
        let secrets = self.secrets();
        let mut uid = self.uid.clone();
        if let Some(owner) = &self.owner {
            let read = secrets.get_metadata_opt(&self.name);
            let Some(found) = bounded("reading the Secret", read).await? else {
                return Ok(Deletion::Absent);
            };
            let owners = found.metadata.owner_references.unwrap_or_default();
            if owners.is_empty() {
                return Ok(Deletion::WithoutOwner);
            }
            if owners.iter().all(|one| one.uid != *owner) {
                return Ok(Deletion::OfAnother);
            }
            uid = found.metadata.uid;
        }
        let has_existed = uid.is_some();
        let params = DeleteParams {
            preconditions: uid.map(|uid| Preconditions {
                uid: Some(uid),
                ..Preconditions::default()
            }),
            ..DeleteParams::default()
        };
        let deleted = secrets.delete(&self.name, &params);
        match bounded("deleting the Secret", deleted).await {
            Ok(_) => Ok(Deletion::Deleted),
            Err(ActionError::Kube(kube::Error::Api(status))) if status.is_not_found() => {
                Ok(if has_existed {
                    Deletion::Absent
                } else {
                    Deletion::NotYetCreated
                })
            }
            Err(error) => Err(error),
        }
    }

    fn secrets(&self) -> Api<Secret> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }
}

/// The result of the deletion of a Secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// It was deleted.
    Deleted,
    /// It does not exist.
    Absent,
    /// It does not exist, but its creation was not answered.
    NotYetCreated,
    /// It exists and has no owner, so it is never deleted automatically.
    WithoutOwner,
    /// It exists, and is deleted with another object that owns it.
    OfAnother,
}
