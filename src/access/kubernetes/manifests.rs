//! Compares the objects of a cluster with the bootstrap manifests of Talos, and applies them as
//! talosctl does.
//!
//! A response of the API server may quote a Secret, so a rejected object is reported only with the
//! status code [never-show-secrets].
//!
//! Ichor advises to delete an object whose immutable field has to change. Talos does not create an
//! object that its inventory lists (`controllers/k8s/manifest_apply.go`), so Ichor must. Until
//! then, the ConfigMap [`REPLACEMENTS`] lists the object. It outlasts the operation, so that the
//! object also comes back if the user cancels the operation and starts another.

use super::checks::group_path;
use super::{AccessRefused, Nodes};
use http::StatusCode;
use ichor_core::cluster::manifests::{
    INVENTORY, Id, MANAGER, OWNER, Rejection, Replacement, differs, is_taken_over,
    managed_fields_for_apply,
};
use ichor_crds::ManifestObject;
use ichor_crds::ManifestState::{self, Missing, Obsolete, Outdated, TakenOver};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIGroup;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::core::Request;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
/// Name of the ConfigMap that lists the objects that the user was advised to delete.
const REPLACEMENTS: &str = "ichor-manifests-to-replace";

/// What to do with the objects that differ from their manifests. `operation` is the ID with which
/// changed workloads are labelled, so that the operation can wait for their rollouts.
#[derive(Clone, Copy, Debug)]
pub enum Mode<'a> {
    /// Only report the differences.
    Compare,
    /// Update the outdated objects. Create a missing object only if Ichor has advised to delete
    /// it. Talos creates each object by itself, so any other was deleted on purpose.
    Update { operation: &'a str },
    /// Update the outdated objects, create the missing ones, and delete the obsolete ones that
    /// `prune` names.
    Apply {
        operation: &'a str,
        prune: &'a [String],
    },
}

/// The result of comparing or applying the manifests.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The objects that differed from their manifests.
    pub objects: Vec<ManifestObject>,
    /// The changes that the API server has rejected.
    pub rejected: Vec<Rejection>,
    /// The objects that are too large to be read.
    pub skipped: Vec<String>,
}

impl Outcome {
    fn add(&mut self, state: ManifestState, id: &Id) {
        let name = id.to_string();
        self.objects.push(ManifestObject { state, name });
    }

    /// Adds an object to `rejected`, unless `status` is a success.
    fn note_response(&mut self, id: &Id, status: StatusCode, replacement: Option<Replacement>) {
        if !status.is_success() {
            self.rejected.push(Rejection {
                id: id.clone(),
                code: status.as_u16(),
                replacement,
            });
        }
    }
}

/// What a cluster has recorded about its bootstrap manifests.
struct Records {
    /// Whether Talos keeps an inventory.
    has_inventory: bool,
    /// The objects in [`REPLACEMENTS`].
    replacements: BTreeSet<String>,
}

impl Nodes {
    /// Compares or applies the manifests, depending on `mode`. When it applies them, the result
    /// lists the objects that were changed, and those that another tool has taken over.
    pub async fn manifests(
        &self,
        mut manifests: Vec<Value>,
        mode: Mode<'_>,
    ) -> Result<Outcome, AccessRefused> {
        let inventory: Option<Value> = self.at(&format!("{CONFIG_MAPS}/{INVENTORY}")).await?;
        let records = Records {
            has_inventory: inventory.is_some(),
            replacements: self.read_replacements().await?,
        };
        let ids: Vec<_> = manifests.iter().map(Id::of).collect();
        // Apply these kinds first, because other objects depend on them.
        let early_kinds = [
            "Namespace",
            "CustomResourceDefinition",
            "ConfigMap",
            "Secret",
        ];
        manifests.sort_by_key(|manifest| {
            early_kinds
                .iter()
                .position(|kind| manifest["kind"] == *kind)
                .unwrap_or(early_kinds.len())
        });
        let mut outcome = Outcome::default();
        for manifest in manifests {
            let id = Id::of(&manifest);
            match self
                .sync_manifest(manifest, &records, mode, &mut outcome)
                .await
            {
                Err(AccessRefused::TooLarge(_)) if matches!(mode, Mode::Compare) => {}
                Err(AccessRefused::TooLarge(_)) => outcome.skipped.push(id.to_string()),
                done => done?,
            }
        }
        if !matches!(mode, Mode::Compare) {
            self.store_replacements(&records.replacements, &outcome.rejected)
                .await?;
        }
        // Talos keeps an inventory, a ConfigMap that lists the objects that it has applied. An
        // object is obsolete if the inventory lists it and no manifest describes it.
        let entries = inventory
            .iter()
            .filter_map(|config_map| config_map["data"].as_object());
        for key in entries.flat_map(|data| data.keys()) {
            if let Some(id) = Id::from_key(key)
                && !ids.iter().any(|wanted| id.is_described_by(wanted))
            {
                self.sync_obsolete(key, id, &ids, mode, &mut outcome)
                    .await?;
            }
        }
        Ok(outcome)
    }

    /// Reads the objects that the user was advised to delete.
    async fn read_replacements(&self) -> Result<BTreeSet<String>, AccessRefused> {
        let stored: Option<Value> = self.at(&format!("{CONFIG_MAPS}/{REPLACEMENTS}")).await?;
        let stored = stored.unwrap_or_default();
        let lines = stored["data"]["objects"].as_str().unwrap_or_default();
        Ok(lines.lines().map(str::to_owned).collect())
    }

    /// Stores the objects that the user is about to be advised to delete. An object from `before`
    /// stays until the API server accepts its manifest.
    async fn store_replacements(
        &self,
        before: &BTreeSet<String>,
        rejected: &[Rejection],
    ) -> Result<(), AccessRefused> {
        let objects: BTreeSet<String> = rejected
            .iter()
            .filter(|rejection| {
                rejection.replacement.is_some() || before.contains(&rejection.id.to_string())
            })
            .map(|rejection| rejection.id.to_string())
            .collect();
        if objects == *before {
            return Ok(());
        }
        let config_maps = Request::new(CONFIG_MAPS);
        let request = if objects.is_empty() {
            config_maps.delete(REPLACEMENTS, &DeleteParams::default())
        } else {
            let config_map = json!({
                "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": REPLACEMENTS},
                "data": {"objects": Vec::from_iter(objects).join("\n")},
            });
            let params = PatchParams::apply("ichor").force();
            config_maps.patch(REPLACEMENTS, &params, &Patch::Apply(config_map))
        };
        self.change(request).await
    }

    /// Compares one manifest with its object, and applies the manifest if `mode` asks for that.
    async fn sync_manifest(
        &self,
        mut manifest: Value,
        records: &Records,
        mode: Mode<'_>,
        outcome: &mut Outcome,
    ) -> Result<(), AccessRefused> {
        let mut id = Id::of(&manifest);
        let path = self
            .resolve_collection(manifest["apiVersion"].as_str().unwrap_or_default(), &mut id)
            .await?;
        let live = self.read_live(path.as_deref(), &id).await?;
        if live.as_ref().is_some_and(is_taken_over) {
            outcome.add(TakenOver, &id);
            return Ok(());
        }
        let Some(metadata) = manifest.get_mut("metadata").and_then(Value::as_object_mut) else {
            return Ok(());
        };
        metadata.remove("namespace");
        if records.has_inventory {
            let mut annotations = metadata
                .get("annotations")
                .and_then(Value::as_object)
                .cloned()
                .unwrap_or_default();
            annotations.insert(OWNER.to_owned(), INVENTORY.into());
            metadata.insert("annotations".to_owned(), annotations.into());
        }
        let apply = |params: PatchParams| {
            Request::new(path.clone().unwrap_or_default()).patch(
                &id.name,
                &params.force(),
                &Patch::Apply(&manifest),
            )
        };
        // Talos before v1.13 and talosctl own their fields through updates. Convert these to
        // applied fields. Otherwise a field that was removed from the manifest would stay in the
        // object.
        if !matches!(mode, Mode::Compare)
            && let Some(live) = &live
            && let Some(fields) = managed_fields_for_apply(live)
        {
            let change = json!({"metadata": {
                "resourceVersion": live["metadata"]["resourceVersion"],
                "managedFields": fields,
            }});
            let request = Request::new(path.clone().unwrap_or_default()).patch(
                &id.name,
                &PatchParams::default(),
                &Patch::Merge(change),
            );
            let (status, _) = self.write(request).await?;
            if status == StatusCode::CONFLICT {
                return Err(self.unavailable("an object has changed since it was read"));
            }
        }
        // A dry run shows whether applying the manifest would change the object.
        let state = match &live {
            Some(live) => match self
                .send(apply(PatchParams::apply(MANAGER).dry_run()))
                .await?
            {
                (StatusCode::OK, body) if !differs(live.clone(), self.parse(&body)?) => {
                    return Ok(());
                }
                _ => Outdated,
            },
            None => Missing,
        };
        let awaits_replacement = records.replacements.contains(&id.to_string());
        if let Mode::Update { operation } | Mode::Apply { operation, .. } = mode
            && let Some(path) = &path
            && let Some(live) = &live
        {
            let status = Box::pin(self.mark_if_available(path, live, operation)).await?;
            if !status.is_success() {
                outcome.note_response(&id, status, None);
                return Ok(());
            }
        }
        match (mode, state) {
            (Mode::Update { .. }, Missing) if !awaits_replacement => return Ok(()),
            // The cluster's status ignores missing objects, but the update of this one is half done.
            (Mode::Compare, Missing) if awaits_replacement => {
                outcome.add(Outdated, &id);
                return Ok(());
            }
            (Mode::Compare, _) => {}
            _ if path.is_none() => outcome.note_response(&id, StatusCode::NOT_FOUND, None),
            _ => {
                let (status, body) = self.write(apply(PatchParams::apply(MANAGER))).await?;
                let response = serde_json::from_slice(&body).unwrap_or_default();
                let replacement =
                    live.and_then(|live| Replacement::after(&response, &live, &manifest));
                outcome.note_response(&id, status, replacement);
            }
        }
        outcome.add(state, &id);
        Ok(())
    }

    /// Reports an object that no longer has a manifest, and deletes it if `mode` asks for that.
    /// `key` is the object's key in the inventory.
    async fn sync_obsolete(
        &self,
        key: &str,
        mut id: Id,
        wanted: &[Id],
        mode: Mode<'_>,
        outcome: &mut Outcome,
    ) -> Result<(), AccessRefused> {
        let version = if id.group.is_empty() {
            Some("v1".to_owned())
        } else {
            let group: Option<APIGroup> = self.at(&format!("/apis/{}", id.group)).await?;
            group
                .and_then(|group| group.preferred_version)
                .map(|preferred| preferred.group_version)
        };
        let path = self
            .resolve_collection(&version.unwrap_or_default(), &mut id)
            .await?;
        let Some((live, path)) = self.read_live(path.as_deref(), &id).await?.zip(path) else {
            return Ok(());
        };
        // Compare with the manifests again, because `resolve_collection` has corrected the ID: the
        // inventory's key of a cluster-scoped object may contain a namespace.
        if is_taken_over(&live) || wanted.iter().any(|manifest| id.is_described_by(manifest)) {
            return Ok(());
        }
        match mode {
            Mode::Compare => outcome.add(Obsolete, &id),
            Mode::Apply { prune, .. } if prune.contains(&id.to_string()) => {
                let text = |field: &str| live["metadata"][field].as_str().map(str::to_owned);
                let params = DeleteParams::background().preconditions(Preconditions {
                    uid: text("uid"),
                    resource_version: None,
                });
                let (status, _) = self
                    .write(Request::new(path).delete(&id.name, &params))
                    .await?;
                outcome.note_response(&id, status, None);
                outcome.add(Obsolete, &id);
                if status.is_success() {
                    // Remove the object from the inventory. Otherwise Talos would not create it
                    // again if its manifest comes back.
                    let forget = Patch::Merge(json!({"data": {key: null}}));
                    self.change(Request::new(CONFIG_MAPS).patch(
                        INVENTORY,
                        &PatchParams::default(),
                        &forget,
                    ))
                    .await?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the API path for the kind of `id`, or `None` if the cluster has no such kind or a
    /// name is not valid.
    ///
    /// Also corrects the namespace in `id` as Talos does: a cluster-scoped object has none, and a
    /// namespaced object without one gets `default`.
    async fn resolve_collection(
        &self,
        version: &str,
        id: &mut Id,
    ) -> Result<Option<String>, AccessRefused> {
        let is_safe_in_path = |text: &str| {
            text.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_.:@".contains(&byte))
                && !text.starts_with('.')
        };
        let is_valid = version
            .split('/')
            .chain([id.namespace.as_str(), &id.name])
            .all(is_safe_in_path);
        if version.is_empty() || id.name.is_empty() || !is_valid {
            return Ok(None);
        }
        let group = group_path(version);
        let Some(resource) = self.resource(&group, &id.kind).await? else {
            return Ok(None);
        };
        if !resource.namespaced {
            id.namespace.clear();
            return Ok(Some(format!("{group}/{}", resource.name)));
        }
        if id.namespace.is_empty() {
            id.namespace.push_str("default");
        }
        Ok(Some(format!(
            "{group}/namespaces/{}/{}",
            id.namespace, resource.name
        )))
    }

    /// Reads an object from the cluster. Returns `None` if the object or its kind does not exist.
    async fn read_live(
        &self,
        collection: Option<&str>,
        id: &Id,
    ) -> Result<Option<Value>, AccessRefused> {
        match collection {
            Some(path) => self.at(&format!("{path}/{}", id.name)).await,
            None => Ok(None),
        }
    }
}
