//! Reads the stored objects of a cluster for Git, and finds the fields that Git lacks [git-wins].

use super::objects::Declared;
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::{gitops, object};
use crate::actions::config::{patch_secret, read_bundle, remove_copies};
use crate::actions::files::git_folder::GitFolder;
use crate::actions::text::rows::{Row, paragraph, row, visible};
use anyhow::{Context as _, Result, ensure};
use ichor_core::MachineExt as _;
use ichor_core::config::credential::Credential;
use ichor_core::config::patch_text::contract_of;
use ichor_core::config::rotation;
use ichor_core::git::fields;
use ichor_core::setup::adopt::secrecy::fits_in_secret;
use ichor_crds::{BUNDLE_KEY, PatchSecretRef, TalosCluster, TalosConfigPatchSpec, TalosMachine};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt as _};
use serde::Deserialize as _;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// JSON pointers to the fields that name a Secret, except for the Secret of the secrets bundle.
const SECRET_NAME_POINTERS: [&str; 2] = [
    "/spec/secretRef/name",
    "/spec/destination/s3/credentialsSecretRef/name",
];

/// Maximum length of a patch's name within the name of a new Secret, which leaves room for a suffix.
const NAME_STEM_MAX: usize = 230;

/// Reads the objects and the Secrets of a cluster with the permissions of the user. Machines that
/// are not approved are left out, because they do not belong in Git. An inline patch with a
/// credential becomes a patch from a Secret.
pub async fn for_git(client: &Client, cluster: &TalosCluster) -> Result<GitFolder> {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    ensure!(
        !rotation::is_unfinished(cluster),
        "cluster {name} is in the middle of a rotation. Finish it with ichor cluster rotate-ca"
    );
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &namespace);
    let read_secret = async |secret: &str| {
        let found = bounded("reading a Secret", secrets.get_opt(secret)).await?;
        found.with_context(|| {
            format!("Secret {secret} does not exist. Create it, or delete the object that names it")
        })
    };
    // After a rotation, the stored Secret still has the old CAs. Export it with the current CAs.
    let current_bundle = read_bundle(client, cluster).await?;
    let mut bundle = read_secret(&cluster.spec.secrets_bundle_ref.name).await?;
    bundle
        .data
        .get_or_insert_default()
        .insert(BUNDLE_KEY.to_owned(), ByteString(current_bundle));
    let mut folder = GitFolder {
        bundle: Some(bundle),
        secrets: Vec::new(),
        objects: Vec::new(),
        hosts: BTreeMap::new(),
    };
    let mut secret_names = BTreeSet::new();
    let mut declared = Declared::list(client, &namespace, &name).await?;
    declared.sort_by_cached_key(machine_position);
    for Declared {
        resource,
        mut object,
        ..
    } in declared
    {
        if resource.kind == "TalosMachine" {
            let machine = object::parsed::<TalosMachine>(&object)
                .context("a TalosMachine cannot be read; upgrade the CLI")?;
            if !machine.is_approved() {
                continue;
            }
            folder.hosts.insert(machine.name_any(), machine.label());
        }
        secret_names.extend(
            SECRET_NAME_POINTERS
                .iter()
                .filter_map(|field| Some(object.data.pointer(field)?.as_str()?.to_owned())),
        );
        remove_copies(&mut object.metadata);
        folder.objects.push(gitops::declaration(
            &resource.kind,
            &object.metadata,
            &object.data["spec"],
        ));
    }
    secret_names.remove(&cluster.spec.secrets_bundle_ref.name);
    for secret in secret_names {
        folder.secrets.push(read_secret(&secret).await?);
    }
    for object in &mut folder.objects {
        let moved = move_into_secret(object, cluster, &secrets, &folder.secrets).await?;
        folder.secrets.extend(moved);
    }
    Ok(folder)
}

/// Returns the key that sorts machines as `ichor adopt` does: the control planes first, and then by
/// host name. All other objects get `None`, so they keep their order.
fn machine_position(declared: &Declared) -> Option<(bool, String)> {
    if declared.resource.kind != "TalosMachine" {
        return None;
    }
    let machine = object::parsed::<TalosMachine>(&declared.object)?;
    Some((!machine.is_control_plane(), machine.label()))
}

/// Replaces the text of a patch with a `secretRef` if it has a credential, and returns the Secret.
/// Any other object stays as it is. `exported` are the other Secrets of the export.
async fn move_into_secret(
    object: &mut Value,
    cluster: &TalosCluster,
    stored: &Api<Secret>,
    exported: &[Secret],
) -> Result<Option<Secret>> {
    let text = object["spec"]["patch"].as_str().unwrap_or_default();
    if !Credential::may_be_in(text) {
        return Ok(None);
    }
    let spec = TalosConfigPatchSpec::deserialize(&object["spec"])
        .context("a TalosConfigPatch cannot be read; upgrade the CLI")?;
    if !fits_in_secret(&spec, contract_of(&cluster.spec)) {
        return Ok(None);
    }
    let patch_name = object["metadata"]["name"].as_str().unwrap_or_default();
    let stem = patch_name.get(..NAME_STEM_MAX).unwrap_or(patch_name);
    let stem = stem.trim_end_matches(['.', '-']).to_owned();
    let mut reference = PatchSecretRef::new(patch_name);
    let mut number = 1;
    // Applying the export must not overwrite another Secret. A stored Secret with the same content
    // comes from an earlier export.
    loop {
        let secret = patch_secret(cluster.namespace(), &reference, &spec.patch);
        let existing = bounded("reading a Secret", stored.get_opt(&reference.name)).await?;
        let is_taken = existing.is_some_and(|other| other.data != secret.data)
            || exported
                .iter()
                .any(|other| other.name_any() == reference.name);
        if !is_taken {
            if let Some(fields) = object["spec"].as_object_mut() {
                fields.remove("patch");
                fields.insert("secretRef".to_owned(), json!(reference));
            }
            return Ok(Some(secret));
        }
        number += 1;
        reference.name = format!("{stem}-{number}");
    }
}

/// Returns rows that list the overrides in the objects that Flux or Argo CD manages, each with the
/// kubectl command that removes them. An override is a field that only Ichor's programs have set.
pub async fn outside_git(client: &Client, cluster: &TalosCluster) -> Vec<Row> {
    const LABEL: &str = "overrides";
    let namespace = cluster.namespace().unwrap_or_default();
    let objects = match Declared::list(client, &namespace, &cluster.name_any()).await {
        Ok(objects) => objects,
        // RBAC forbids a viewer to list patches. Show no error, because a viewer lacks the
        // permission to remove an override anyway.
        Err(error) if error.downcast_ref().is_some_and(ActionError::is_forbidden) => {
            return Vec::new();
        }
        // Report the failure only if a GitOps tool manages the cluster.
        Err(error) => {
            if gitops::tool(&cluster.metadata).is_none() {
                return Vec::new();
            }
            return vec![paragraph(LABEL, &format!("this was not checked: {error}"))];
        }
    };
    let mut rows = Vec::new();
    for declared in objects.iter().filter(|declared| declared.tool().is_some()) {
        let pointers = fields::ichor_only_fields(&json!(declared.object));
        if pointers.is_empty() {
            continue;
        }
        let name = declared.name();
        // Show each JSON pointer as a dotted path. A pointer escapes a slash within a key as `~1`.
        // Unescape it last, or that slash would also become a dot.
        let paths = pointers.iter().map(|pointer| {
            pointer
                .trim_start_matches('/')
                .replace('/', ".")
                .replace("~1", "/")
        });
        rows.push(paragraph(
            LABEL,
            &format!(
                "a command has set {} in {name}. If Git has such a field, its next sync restores it, so do nothing. Otherwise, add the field to Git, or remove it:",
                paths.collect::<Vec<_>>().join(", ")
            ),
        ));
        let removals: Vec<_> = pointers
            .iter()
            .map(|pointer| json!({"op": "remove", "path": pointer}))
            .collect();
        // A single quote would end the quoted argument in the shell, so write it as a JSON escape.
        let patch = json!(removals).to_string().replace('\'', "\\u0027");
        rows.push(row(
            "",
            visible(&format!(
                "kubectl patch {name} -n {namespace} --type=json -p '{patch}'"
            )),
        ));
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::api::ApiResource;

    #[test]
    fn machines_are_sorted_by_role_and_host_name_and_not_by_uuid() {
        let mut machines = [
            ("1", "worker", "b"),
            ("2", "worker", "a"),
            ("3", "controlplane", "z"),
        ]
        .map(|(uuid, role, node)| {
            let object = json!({
                "metadata": {"name": uuid}, "status": {"nodeName": node},
                "spec": {"approval": "Approved", "role": role, "identity": {"uuid": uuid}},
            });
            Declared {
                resource: ApiResource::erase::<TalosMachine>(&()),
                object: serde_json::from_value(object).expect("an object"),
                text: String::new(),
            }
        });
        machines.sort_by_cached_key(machine_position);
        let uuids = machines.map(|machine| machine.object.name_any());
        assert_eq!(uuids, ["3", "2", "1"]);
    }
}
