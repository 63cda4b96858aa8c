//! Reads one side of a forecast: the objects in a set of files, or the objects that an API server
//! stores.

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

/// The objects of one side of a forecast. The type does not implement `Debug`, because it contains
/// Secrets.
#[derive(Default)]
pub struct State {
    pub(super) objects: Objects,
    /// The readable Secrets, by name.
    pub(super) secrets: BTreeMap<String, Value>,
    /// The Secrets that cannot be read, by name. Each value is a Secret that SOPS has encrypted, or
    /// an object that produces the Secret, such as an ExternalSecret.
    pub(super) sealed: BTreeMap<String, Value>,
    /// The objects that request a single action, such as TalosOperations.
    pub(super) requests: Vec<Value>,
    /// See [`Loaded::opaque`](crate::actions::config::validate::Loaded::opaque).
    pub(super) opaque: BTreeMap<String, String>,
    /// The files that Flux, Argo CD and Ichor would read differently.
    pub(super) disputes: Disputes,
    pub(super) notes: Vec<String>,
    /// Whether the objects come from an API server, and not from files.
    pub(super) is_stored: bool,
    /// Whether the objects may be everything that a GitOps tool applies. False if the user has
    /// named only single files.
    pub(super) is_whole_folder: bool,
}

impl State {
    /// Reads the files that a GitOps tool would apply from these paths.
    pub fn of_paths(paths: &[PathBuf], schemas: &mut Schemas, namespace: &str) -> Result<Self> {
        let mut state = Self::of_files(&read_as_flux(paths)?, schemas, namespace)?;
        let secrets: Vec<&str> = state.objects.values().flat_map(secret_names).collect();
        state.disputes = Disputes::of(paths, namespace, &secrets)?;
        state.is_whole_folder = paths.iter().any(|path| !path.is_file());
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
                display_name(object)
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
        for secret in secrets {
            let own_namespace = secret["metadata"]["namespace"].as_str();
            if own_namespace.is_none_or(|own| own == namespace) {
                state.add_secret(secret)?;
            }
        }
        Ok(state)
    }

    /// Adds a Secret, or an object that produces a Secret. Fails if a different readable Secret has
    /// the same name.
    fn add_secret(&mut self, secret: Value) -> Result<()> {
        // An ExternalSecret may give the Secret that it produces another name than its own.
        let (_, own_name) = key(&secret);
        let name = secret["spec"]["target"]["name"]
            .as_str()
            .map_or(own_name, str::to_owned);
        if secret["kind"] != "Secret" || secret.get("sops").is_some() {
            self.sealed.insert(name, secret);
            return Ok(());
        }
        let existing = self
            .secrets
            .entry(name.clone())
            .or_insert_with(|| secret.clone());
        ensure!(
            *existing == secret,
            "two different Secrets are named {name}; remove one"
        );
        Ok(())
    }

    /// Reads the stored objects. Also reads the Secrets of the stored patches and of the patches in
    /// `new`, as far as the user may read them. The secrets bundle is never read.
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
        // Files without any object of Ichor are accepted if they have the Secret of a stored patch.
        let has_patch_secret = state
            .objects
            .values()
            .any(|object| new.has_secret_of(object));
        if !has_patch_secret {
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

    /// Fails if the files contain no object of Ichor, as happens when the command that pipes them
    /// in has failed.
    pub fn require_objects(&self) -> Result<()> {
        ensure!(
            !self.objects.is_empty() || !self.requests.is_empty(),
            "the files in --objects have no object of Ichor; check the path or the pipe{}",
            self.notes_as_lines()
        );
        Ok(())
    }

    /// Whether this state has the Secret that a patch refers to, readable or not.
    pub(super) fn has_secret_of(&self, patch: &Value) -> bool {
        let name = patch["spec"]["secretRef"]["name"].as_str();
        name.is_some_and(|name| self.secrets.contains_key(name) || self.sealed.contains_key(name))
    }

    /// Returns the notes as lines to append to an error message.
    pub(super) fn notes_as_lines(&self) -> String {
        self.notes.iter().flat_map(|note| ["\n", note]).collect()
    }

    pub(super) fn of_kind(&self, kind: &'static str) -> impl Iterator<Item = &Value> {
        self.objects
            .values()
            .filter(move |object| object["kind"] == kind)
    }

    /// Completes the old state, and reports the assumptions of the forecast.
    ///
    /// Files lack the version contract that admission has set and the machine statuses that the
    /// controller has written, so both are estimated. Stored objects stay as they are.
    pub(super) fn fill_in_assumptions(&mut self, new: &Self, report: &mut Report) -> Result<()> {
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
                    let new_contract = new
                        .objects
                        .get(&key(object))
                        .and_then(|file| file["spec"]["versionContract"].as_str());
                    object["spec"]["versionContract"] =
                        json!(guess_contract(&cluster, new_contract, report));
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

/// Guesses the contract of a cluster whose old files name no contract, and reports the guess.
/// `new_contract` is the contract in the new files.
///
/// Admission has derived the real contract from the cluster's first Talos version, which the files
/// may no longer show.
fn guess_contract<'a>(
    cluster: &'a TalosCluster,
    new_contract: Option<&'a str>,
    report: &mut Report,
) -> &'a str {
    let name = cluster.name_any();
    let newest = contract_of(&cluster.spec);
    let mut known = CONTRACTS.iter().copied();
    let contract = known
        .find(|candidate| *candidate == newest || Some(*candidate) == new_contract)
        .unwrap_or(newest);
    if new_contract.is_some() {
        report.unknown.insert(format!("whether {name} has the contract {contract} today, because only the new files name one. Compare without --against"));
    } else {
        report.assumptions.push(format!("{name} has the contract {contract}; to be sure, copy spec.versionContract from the stored TalosCluster"));
    }
    contract
}

/// Returns the kind and the name of an object, which are its key in [`Objects`].
pub(super) fn key(object: &Value) -> (String, String) {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    (text(&object["kind"]), text(&object["metadata"]["name"]))
}

/// Describes an object for messages, by its kind and its name. For a machine, the host name is used
/// if the spec has one.
pub(super) fn display_name(object: &Value) -> String {
    let (kind, name) = key(object);
    format!(
        "{kind} {}",
        object["spec"]["hostname"].as_str().unwrap_or(&name)
    )
}

/// Returns the name of the cluster that an object belongs to. A TalosCluster belongs to itself.
pub(super) fn cluster_of(object: &Value) -> Option<&str> {
    let path = if object["kind"] == CLUSTER {
        "/metadata/name"
    } else {
        "/spec/clusterRef/name"
    };
    object.pointer(path)?.as_str()
}
