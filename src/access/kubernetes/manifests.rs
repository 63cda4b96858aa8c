//! Compares the objects of a cluster with the bootstrap manifests of Talos, and applies them as talosctl does. The answers of the API server may
//! quote a Secret, so an error has only its status code [never-show-secrets].

use super::checks::group_path;
use super::{AccessRefused, Nodes};
use http::StatusCode;
use ichor_core::cluster::manifests::{
    INVENTORY, Id, MANAGER, OWNER, as_applied, differs, is_taken_over,
};
use ichor_crds::ManifestObject;
use ichor_crds::ManifestState::{self, Missing, Obsolete, Outdated, TakenOver};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIGroup;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::core::Request;
use serde_json::{Value, json};

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";

/// What to do with the objects that differ. `operation` is the ID with which changed workloads are marked.
#[derive(Clone, Copy, Debug)]
pub enum Mode<'a> {
    /// Nothing.
    Compare,
    /// Update the outdated ones. A missing one was deleted on purpose, because Talos creates it otherwise.
    Update { operation: &'a str },
    /// Also create the missing ones, and delete these obsolete ones.
    Apply {
        operation: &'a str,
        prune: &'a [String],
    },
}

/// The objects that differed, and the names of those that the API server did not change.
#[derive(Debug, Default)]
pub struct Outcome {
    pub objects: Vec<ManifestObject>,
    pub rejected: Vec<String>,
    /// Those that are too large to be read.
    pub skipped: Vec<String>,
}

impl Outcome {
    fn add(&mut self, state: ManifestState, id: &Id) {
        let name = id.to_string();
        self.objects.push(ManifestObject { state, name });
    }

    fn note(&mut self, id: &Id, status: StatusCode) {
        self.rejected.extend(
            (!status.is_success()).then(|| format!("{id} (HTTP status {})", status.as_u16())),
        );
    }
}

impl Nodes {
    /// Compares or applies the manifests. Unless it only compares, the result has the objects that it has changed or left to another tool.
    pub async fn manifests(
        &self,
        mut manifests: Vec<Value>,
        mode: Mode<'_>,
    ) -> Result<Outcome, AccessRefused> {
        let inventory: Option<Value> = self.at(&format!("{CONFIG_MAPS}/{INVENTORY}")).await?;
        let ids: Vec<_> = manifests.iter().map(Id::of).collect();
        // Others need these first.
        let first = [
            "Namespace",
            "CustomResourceDefinition",
            "ConfigMap",
            "Secret",
        ];
        manifests.sort_by_key(|it| {
            first
                .iter()
                .position(|kind| it["kind"] == *kind)
                .unwrap_or(first.len())
        });
        let mut outcome = Outcome::default();
        for manifest in manifests {
            let id = Id::of(&manifest);
            match self
                .manifest(manifest, inventory.is_some(), mode, &mut outcome)
                .await
            {
                Err(AccessRefused::TooLarge(_)) if matches!(mode, Mode::Compare) => {}
                Err(AccessRefused::TooLarge(_)) => outcome.skipped.push(id.to_string()),
                done => done?,
            }
        }
        let keys = inventory.iter().filter_map(|it| it["data"].as_object());
        for key in keys.flat_map(|it| it.keys()) {
            if let Some(id) = Id::from_key(key).filter(|id| !ids.iter().any(|it| id.is_of(it))) {
                self.obsolete(key, id, &ids, mode, &mut outcome).await?;
            }
        }
        Ok(outcome)
    }

    async fn manifest(
        &self,
        mut manifest: Value,
        is_listed: bool,
        mode: Mode<'_>,
        outcome: &mut Outcome,
    ) -> Result<(), AccessRefused> {
        let mut id = Id::of(&manifest);
        let path = self
            .collection(manifest["apiVersion"].as_str().unwrap_or_default(), &mut id)
            .await?;
        let live = self.live(path.as_deref(), &id).await?;
        if live.as_ref().is_some_and(is_taken_over) {
            outcome.add(TakenOver, &id);
            return Ok(());
        }
        let Some(metadata) = manifest.get_mut("metadata").and_then(Value::as_object_mut) else {
            return Ok(());
        };
        metadata.remove("namespace");
        if is_listed {
            let mut annotations = metadata
                .get("annotations")
                .and_then(Value::as_object)
                .cloned()
                .unwrap_or_default();
            annotations.insert(OWNER.to_owned(), INVENTORY.into());
            metadata.insert("annotations".to_owned(), annotations.into());
        }
        let apply = |how: PatchParams| {
            Request::new(path.clone().unwrap_or_default()).patch(
                &id.name,
                &how.force(),
                &Patch::Apply(&manifest),
            )
        };
        if let Some((live, fields)) = live
            .as_ref()
            .and_then(|it| Some((it, as_applied(it)?)))
            .filter(|_| !matches!(mode, Mode::Compare))
        {
            let change = json!({"metadata": {"resourceVersion": live["metadata"]["resourceVersion"], "managedFields": fields}});
            let request = Request::new(path.clone().unwrap_or_default()).patch(
                &id.name,
                &PatchParams::default(),
                &Patch::Merge(change),
            );
            if self.write(request).await?.0 == StatusCode::CONFLICT {
                return Err(self.unavailable("an object has changed since it was read"));
            }
        }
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
        if let Mode::Update { operation } | Mode::Apply { operation, .. } = mode
            && let Some((path, live)) = path.as_ref().zip(live.as_ref())
        {
            let status = Box::pin(self.mark_if_available(path, live, operation)).await?;
            if !status.is_success() {
                outcome.note(&id, status);
                return Ok(());
            }
        }
        match (mode, state) {
            (Mode::Update { .. }, Missing) => return Ok(()),
            (Mode::Compare, _) => {}
            _ if path.is_none() => outcome.note(&id, StatusCode::NOT_FOUND),
            _ => outcome.note(&id, self.write(apply(PatchParams::apply(MANAGER))).await?.0),
        }
        outcome.add(state, &id);
        Ok(())
    }

    async fn obsolete(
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
                .and_then(|it| it.preferred_version)
                .map(|it| it.group_version)
        };
        let path = self
            .collection(&version.unwrap_or_default(), &mut id)
            .await?;
        let Some((live, path)) = self.live(path.as_deref(), &id).await?.zip(path) else {
            return Ok(());
        };
        // The key of an object without a namespace may have had one.
        if is_taken_over(&live) || wanted.iter().any(|it| id.is_of(it)) {
            return Ok(());
        }
        match mode {
            Mode::Compare => outcome.add(Obsolete, &id),
            Mode::Apply { prune, .. } if prune.contains(&id.to_string()) => {
                let text = |field: &str| live["metadata"][field].as_str().map(str::to_owned);
                let how = DeleteParams::background().preconditions(Preconditions {
                    uid: text("uid"),
                    resource_version: None,
                });
                let (status, _) = self
                    .write(Request::new(path).delete(&id.name, &how))
                    .await?;
                outcome.note(&id, status);
                outcome.add(Obsolete, &id);
                if status.is_success() {
                    // Otherwise, Talos would not create it if its manifest returns.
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

    /// Returns the path of the objects of a kind, and corrects the namespace in `id` as Talos does. `None` if the cluster has no such kind.
    async fn collection(
        &self,
        version: &str,
        id: &mut Id,
    ) -> Result<Option<String>, AccessRefused> {
        let is_plain = |text: &str| {
            text.bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"-_.:@".contains(&it))
                && !text.starts_with('.')
        };
        let is_valid = version
            .split('/')
            .chain([id.namespace.as_str(), &id.name])
            .all(is_plain);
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

    async fn live(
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
