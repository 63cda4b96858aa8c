//! One side of a forecast: the objects in some files, or those that a cluster stores.

use super::Report;
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::of_kind;
use crate::actions::config::validate::{
    Disputes, Source, load_objects, read_as_flux, secret_names, secrets_in,
};
use anyhow::{Result, ensure};
use ichor_core::common::schema::Schemas;
use ichor_core::config::patch_text::contract_of;
use ichor_core::forecast::running_status;
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosEtcdBackup, TalosMachine, TalosStorage};
use ichor_machineconfig::CONTRACTS;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

pub(super) const CLUSTER: &str = "TalosCluster";
pub(super) const MACHINE: &str = "TalosMachine";
pub(super) const PATCH: &str = "TalosConfigPatch";
pub(super) const STORAGE: &str = "TalosStorage";

/// Objects by kind and name.
pub(super) type Objects = BTreeMap<(String, String), Value>;

/// The objects of one side. There is no `Debug`, because it has Secrets.
#[derive(Default)]
pub struct State {
    pub(super) objects: Objects,
    /// The readable Secrets, by name.
    pub(super) secrets: BTreeMap<String, Value>,
    /// The documents from which other Secrets are made.
    pub(super) sealed: BTreeMap<String, Value>,
    pub(super) requests: Vec<Value>,
    /// See [`Loaded::opaque`](crate::actions::config::validate::Loaded::opaque).
    pub(super) opaque: BTreeMap<String, String>,
    pub(super) disputes: Disputes,
    pub(super) notes: Vec<String>,
    /// Whether it comes from an API server.
    pub(super) is_stored: bool,
    /// Whether it may be all that a tool applies. Single files are only a part of that.
    pub(super) is_whole: bool,
}

impl State {
    /// Reads the files that a tool would apply.
    pub fn of_paths(paths: &[PathBuf], schemas: &mut Schemas, namespace: &str) -> Result<Self> {
        let mut state = Self::of_files(&read_as_flux(paths)?, schemas, namespace)?;
        let secrets: Vec<&str> = state.objects.values().flat_map(secret_names).collect();
        state.disputes = Disputes::of(paths, namespace, &secrets)?;
        state.is_whole = paths.iter().any(|path| !path.is_file());
        Ok(state)
    }

    pub(super) fn of_files(
        sources: &[Source],
        schemas: &mut Schemas,
        namespace: &str,
    ) -> Result<Self> {
        let loaded = load_objects(schemas, sources, namespace)?;
        for object in &loaded.objects {
            let own = &object["metadata"]["namespace"];
            ensure!(
                own == namespace,
                "{} is in namespace {own}, but Ichor reads only {namespace}; correct the object, or name Ichor's namespace with -n",
                called(object)
            );
        }
        let mut state = Self {
            objects: loaded
                .objects
                .into_iter()
                .map(|object| (key(&object), object))
                .collect(),
            requests: loaded.requests,
            opaque: loaded.opaque,
            notes: loaded.warnings,
            ..Self::default()
        };
        let secrets = sources
            .iter()
            .filter(|source| !source.is_unlisted)
            .flat_map(secrets_in);
        for secret in secrets.filter(|secret| {
            secret["metadata"]["namespace"]
                .as_str()
                .is_none_or(|own| own == namespace)
        }) {
            let name = secret["spec"]["target"]["name"]
                .as_str()
                .map_or_else(|| key(&secret).1, str::to_owned);
            if secret["kind"] != "Secret" || secret.get("sops").is_some() {
                state.sealed.insert(name, secret);
            } else {
                let is_only = *state
                    .secrets
                    .entry(name.clone())
                    .or_insert_with(|| secret.clone())
                    == secret;
                ensure!(
                    is_only,
                    "two different Secrets are named {name}; remove one"
                );
            }
        }
        Ok(state)
    }

    /// Reads the stored objects, and those Secrets of patches that the user may read. It reads no secrets bundle.
    pub async fn of_cluster(client: &Client, namespace: &str, new: &Self) -> Result<Self> {
        let mut state = Self {
            is_stored: true,
            ..Self::default()
        };
        for kind in [
            ApiResource::erase::<TalosCluster>(&()),
            ApiResource::erase::<TalosMachine>(&()),
            ApiResource::erase::<TalosConfigPatch>(&()),
            ApiResource::erase::<TalosStorage>(&()),
            ApiResource::erase::<TalosEtcdBackup>(&()),
        ] {
            let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &kind);
            for object in bounded(
                "reading the stored objects",
                api.list(&ListParams::default()),
            )
            .await?
            {
                state
                    .objects
                    .insert((kind.kind.clone(), object.name_any()), json!(object));
            }
        }
        if !state
            .objects
            .values()
            .any(|object| new.has_secret_of(object))
        {
            new.require_objects()?;
        }
        let patches = state.of_kind(PATCH).chain(new.of_kind(PATCH));
        let names: BTreeSet<String> = patches
            .filter_map(|patch| Some(patch["spec"]["secretRef"]["name"].as_str()?.to_owned()))
            .collect();
        let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
        for name in names {
            match bounded("reading the Secret of a patch", secrets.get_opt(&name)).await {
                Ok(found) => state
                    .secrets
                    .extend(found.map(|secret| (name, json!(secret)))),
                // The report names each Secret that was not read.
                Err(ActionError::Kube(kube::Error::Api(status))) if status.is_forbidden() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(state)
    }

    /// Fails if NEW is empty, as after a pipe that has failed.
    pub fn require_objects(&self) -> Result<()> {
        ensure!(
            !self.objects.is_empty() || !self.requests.is_empty(),
            "the files in --objects have no object of Ichor; check the path or the pipe{}",
            self.hints()
        );
        Ok(())
    }

    /// Whether it has the Secret of a patch, in any form.
    pub(super) fn has_secret_of(&self, patch: &Value) -> bool {
        let name = patch["spec"]["secretRef"]["name"].as_str();
        name.is_some_and(|name| self.secrets.contains_key(name) || self.sealed.contains_key(name))
    }

    /// Returns the notes for the end of an error.
    pub(super) fn hints(&self) -> String {
        self.notes.iter().flat_map(|note| ["\n", note]).collect()
    }

    pub(super) fn of_kind(&self, kind: &'static str) -> impl Iterator<Item = &Value> {
        self.objects
            .values()
            .filter(move |object| object["kind"] == kind)
    }

    /// Adds what admission and the controller would have stored, and reports the assumptions.
    pub(super) fn assume(&mut self, new: &Self, report: &mut Report) -> Result<()> {
        if self.is_stored {
            let text = "the machines are healthy and run the stored objects, each file replaces a whole spec, and no secrets bundle changes";
            report.assumptions.push(text.to_owned());
            return Ok(());
        }
        report
            .assumptions
            .push("the machines are healthy, and run the old objects".to_owned());
        for cluster in of_kind::<TalosCluster>(self.objects.values(), CLUSTER)? {
            let name = cluster.name_any();
            for object in self
                .objects
                .values_mut()
                .filter(|object| cluster_of(object) == Some(&name))
            {
                if object["kind"] == CLUSTER && cluster.spec.version_contract.is_none() {
                    let named = new
                        .objects
                        .get(&key(object))
                        .and_then(|file| file["spec"]["versionContract"].as_str());
                    object["spec"]["versionContract"] =
                        json!(guess_contract(&cluster, named, report));
                }
                if let Some(machine) = of_kind([&*object], MACHINE)?
                    .pop()
                    .filter(TalosMachine::is_approved)
                {
                    object["status"] = json!(running_status(&machine, &cluster.spec));
                }
            }
        }
        Ok(())
    }
}

/// Admission has set the contract from the first version of Talos, which the files may no longer have. `named` is the contract in NEW.
fn guess_contract<'a>(
    cluster: &'a TalosCluster,
    named: Option<&'a str>,
    report: &mut Report,
) -> &'a str {
    let name = cluster.name_any();
    let newest = contract_of(&cluster.spec);
    let mut known = CONTRACTS.iter().copied();
    let contract = known
        .find(|one| *one == newest || Some(*one) == named)
        .unwrap_or(newest);
    if named.is_some() {
        report.unknown.insert(format!("whether {name} has the contract {contract} today, because only the new files name one. Compare without --against"));
    } else {
        report.assumptions.push(format!("{name} has the contract {contract}; to be sure, copy spec.versionContract from the stored TalosCluster"));
    }
    contract
}

pub(super) fn key(object: &Value) -> (String, String) {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    (text(&object["kind"]), text(&object["metadata"]["name"]))
}

/// Returns the kind of an object, and the name that people use.
pub(super) fn called(object: &Value) -> String {
    let (kind, name) = key(object);
    format!(
        "{kind} {}",
        object["spec"]["hostname"].as_str().unwrap_or(&name)
    )
}

pub(super) fn cluster_of(object: &Value) -> Option<&str> {
    let path = if object["kind"] == CLUSTER {
        "/metadata/name"
    } else {
        "/spec/clusterRef/name"
    };
    object.pointer(path)?.as_str()
}
