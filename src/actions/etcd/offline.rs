//! Knows a cluster from files or a backup, without an API server. Its machines tell what only a status would have [a-way-out].

use crate::access::credential;
use crate::actions::config::validate::Loaded;
use crate::actions::config::{Answers, ClusterObjects};
use crate::actions::etcd::backup::{MissingBundle, Saved};
use anyhow::{Context as _, Result, anyhow, bail};
use ichor_certs::SecretsBundle;
use ichor_core::config::configuration::Objects;
use ichor_core::config::patch_text::{contract_of, is_unread};
use ichor_crds::{MachineRole, TalosMachine};
use ichor_machineconfig::{CONTRACTS, Config, Secrets, diff};
use ichor_talos::Dialer;
use kube::ResourceExt as _;
use serde_json::Value;
use std::collections::BTreeMap;

/// Maximum number of other workers that are asked for their keys.
const WORKERS_MAX: usize = 16;

/// The warning if nothing confirms the objects.
const NO_ANSWER: &str = "no machine has responded, so two things are not checked. The versions of Talos and Kubernetes come from the objects, and the \
    machines may run others. The keys come from the secrets bundle, and are wrong if a CA was rotated since it was saved";

/// A cluster whose API server is not needed. There is no `Debug`.
pub struct Offline {
    /// Its objects.
    pub objects: ClusterObjects,
    /// Its keys.
    pub bundle: SecretsBundle,
    /// The same, for configurations.
    pub secrets: Secrets,
    /// What a person should know.
    pub warnings: Vec<String>,
    /// See [`Loaded::encrypted`].
    encrypted: BTreeMap<String, String>,
}

impl Offline {
    /// Takes the objects of files. `bundle` replaces the one in their Secret, and `cluster` chooses one of several.
    pub fn of_files(loaded: Loaded, bundle: Option<&str>, cluster: Option<&str>) -> Result<Self> {
        let saved = Saved::of(Some(&loaded.objects), bundle, cluster).map_err(|error| {
            let missing = error.downcast_ref::<MissingBundle>();
            let text = missing.and_then(|it| describe_encrypted(&loaded.encrypted, &it.0));
            text.map_or(error, anyhow::Error::msg)
        })?;
        let warnings = loaded.warnings.into_iter().chain(strays(&loaded.objects));
        Ok(Self {
            warnings: warnings.collect(),
            encrypted: loaded.encrypted,
            ..Self::of_saved(saved)?
        })
    }

    /// Takes the objects of a backup.
    pub fn of_saved(saved: Saved) -> Result<Self> {
        Ok(Self {
            bundle: saved.own_bundle()?,
            objects: saved.objects.context("the objects have no TalosCluster")?,
            secrets: saved.secrets,
            warnings: Vec::new(),
            encrypted: BTreeMap::new(),
        })
    }

    /// Asks the control planes, some workers and the `wanted` machine. Fails if one has other keys.
    pub async fn ask(&mut self, wanted: Option<&TalosMachine>, dialer: &Dialer) -> Result<Answers> {
        let others = self
            .objects
            .machines
            .iter()
            .filter(|it| Some(*it) != wanted);
        let (control_planes, workers): (Vec<_>, Vec<_>) =
            others.partition(|it| it.spec.role == Some(MachineRole::ControlPlane));
        let workers = workers.into_iter().take(WORKERS_MAX);
        let machines: Vec<_> = wanted
            .into_iter()
            .chain(control_planes)
            .chain(workers)
            .collect();
        let answers =
            Answers::read(&machines, &credential(&self.bundle)?, &self.secrets, dialer).await;
        let answers = answers.map_err(|error| {
            anyhow!(
                "{error}. After a rotation, --bundle FILE must be the secrets.yaml that ichor cluster rotate-ca has written, and after other changes of keys one from ichor config bundle. If another machine \
                 has this address now, correct spec.endpoint"
            )
        })?;
        if answers.all().next().is_none() {
            self.warnings.push(NO_ANSWER.to_owned());
        }
        Ok(answers)
    }

    /// Returns the objects of a machine, with the contract that Ichor has stored for its cluster.
    pub fn objects_of(&mut self, machine: &TalosMachine, answers: &Answers) -> Objects {
        let spec = &self.objects.cluster.spec;
        if spec.version_contract.is_none() {
            let declared = contract_of(spec).to_owned();
            let fitting = answers
                .all()
                .next()
                .and_then(|(other, runs)| self.fitting_contract(other, runs, &declared));
            if fitting.as_ref() != Some(&declared) {
                let used = fitting.as_ref().map_or(
                    format!(
                        "{declared}, from spec.talosVersion, which is wrong if Talos was upgraded"
                    ),
                    |it| format!("{it}, which fits the machines best"),
                );
                self.warnings.push(format!(
                    "the TalosCluster has no spec.versionContract, so the contract is {used}"
                ));
            }
            self.objects.cluster.spec.version_contract = Some(fitting.unwrap_or(declared));
        }
        answers.objects(&self.objects, machine)
    }

    /// Returns the contract with the fewest differences from what a machine runs. Admission has set it from the first version of Talos, and
    /// a file may have a later one.
    fn fitting_contract(
        &self,
        machine: &TalosMachine,
        runs: &Config,
        declared: &str,
    ) -> Option<String> {
        let mut objects = self.objects.objects(machine);
        objects.patches.retain(|it| !is_unread(&it.spec));
        let contracts = std::iter::once(declared).chain(CONTRACTS.iter().rev().copied());
        let counted = contracts.filter_map(|contract| {
            objects.cluster.spec.version_contract = Some(contract.to_owned());
            // The objects may be broken by the very patch that has stopped the cluster.
            let patched = objects.render(Some(runs), &self.secrets);
            let rendered = patched.or_else(|_| objects.render_unpatched(Some(runs), &self.secrets));
            Some((contract, diff(runs, &rendered.ok()?).len()))
        });
        counted
            .min_by_key(|(_, count)| *count)
            .map(|(contract, _)| contract.to_owned())
    }

    /// Fails if the text of a patch is missing.
    pub fn require_texts(&self, objects: &Objects) -> Result<()> {
        for patch in objects.patches.iter().filter(|it| is_unread(&it.spec)) {
            if let Some(secret) = &patch.spec.secret_ref {
                let why = describe_encrypted(&self.encrypted, &secret.name).unwrap_or_else(|| {
                    format!(
                        "the objects have no Secret {} with a patch in its key {}. Add a file with this Secret: --objects FILE",
                        secret.name, secret.key
                    )
                });
                bail!("TalosConfigPatch {}: {why}", patch.name_any());
            }
        }
        Ok(())
    }
}

/// Names the objects of clusters that the files do not have. The name may have a typo.
fn strays(objects: &[Value]) -> impl Iterator<Item = String> {
    let clusters = objects.iter().filter(|it| it["kind"] == "TalosCluster");
    let known: Vec<&Value> = clusters.map(|it| &it["metadata"]["name"]).collect();
    objects.iter().filter_map(move |object| {
        let cluster = object
            .pointer("/spec/clusterRef/name")
            .filter(|it| !known.contains(it))?;
        let (kind, name) = (
            object["kind"].as_str()?,
            object["metadata"]["name"].as_str()?,
        );
        Some(format!(
            "{kind} {name} is left out, because the files do not have its cluster {cluster}"
        ))
    })
}

fn describe_encrypted(files: &BTreeMap<String, String>, secret: &str) -> Option<String> {
    Some(format!(
        "Secret {secret} in {} is encrypted. Pipe the output of sops --decrypt for this file to the command, and add --objects -",
        files.get(secret)?
    ))
}
