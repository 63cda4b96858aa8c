//! Loads a cluster from files or from a backup, for commands that must work without an API server
//! [a-way-out].
//!
//! Facts that normally come from a status, such as the running versions, are read from the
//! machines.

use crate::access::credential;
use crate::actions::config::validate::Loaded;
use crate::actions::config::{ClusterObjects, RunningConfigs};
use crate::actions::etcd::backup::{MissingBundle, Saved};
use anyhow::{Context as _, Result, anyhow, bail};
use ichor_certs::SecretsBundle;
use ichor_core::MachineExt as _;
use ichor_core::config::configuration::Objects;
use ichor_core::config::patch_text::{contract_of, is_unread};
use ichor_crds::TalosMachine;
use ichor_machineconfig::{CONTRACTS, Config, Secrets, diff};
use ichor_talos::Dialer;
use kube::ResourceExt as _;
use serde_json::Value;
use std::collections::BTreeMap;

/// Maximum number of workers that are read to verify the keys, besides the machine that the user
/// has asked for.
const WORKERS_MAX: usize = 16;

/// The warning if no machine has responded, so that the objects could not be compared with the
/// cluster.
const NO_ANSWER_WARNING: &str = "no machine has responded, so two things are not checked. The versions of Talos and Kubernetes come from the objects, and the \
    machines may run others. The keys come from the secrets bundle, and are wrong if a CA was rotated since it was saved";

/// A cluster that was loaded without an API server. The type has no `Debug`, because it holds keys.
pub struct Offline {
    /// The objects of the cluster.
    pub objects: ClusterObjects,
    /// The secrets bundle.
    pub bundle: SecretsBundle,
    /// The secrets bundle in the form that is used to render configurations.
    pub secrets: Secrets,
    /// Warnings for the user.
    pub warnings: Vec<String>,
    /// The files of the Secrets that are encrypted with SOPS, by the Secret's name. See
    /// [`Loaded::encrypted`].
    encrypted: BTreeMap<String, String>,
}

impl Offline {
    /// Loads the cluster from the objects of files. `bundle` replaces the secrets bundle among the
    /// objects, and `cluster` selects one of several clusters.
    pub(crate) fn of_files(
        loaded: Loaded,
        bundle: Option<&str>,
        cluster: Option<&str>,
    ) -> Result<Self> {
        let saved = Saved::of(Some(&loaded.objects), bundle, cluster).map_err(|error| {
            let missing = error.downcast_ref::<MissingBundle>();
            let text =
                missing.and_then(|missing| describe_encrypted(&loaded.encrypted, &missing.0));
            text.map_or(error, anyhow::Error::msg)
        })?;
        let warnings = loaded
            .warnings
            .into_iter()
            .chain(warnings_about_missing_clusters(&loaded.objects));
        Ok(Self {
            warnings: warnings.collect(),
            encrypted: loaded.encrypted,
            ..Self::of_saved(saved)?
        })
    }

    /// Loads the cluster from the objects of a backup.
    pub(crate) fn of_saved(saved: Saved) -> Result<Self> {
        Ok(Self {
            bundle: saved.own_bundle()?,
            objects: saved.objects.context("the objects have no TalosCluster")?,
            secrets: saved.secrets,
            warnings: Vec::new(),
            encrypted: BTreeMap::new(),
        })
    }

    /// Reads the `wanted` machine, the control planes and some workers. Fails if a machine has
    /// other keys than the secrets bundle.
    pub(crate) async fn read_running_configs(
        &mut self,
        wanted: Option<&TalosMachine>,
        dialer: &Dialer,
    ) -> Result<RunningConfigs> {
        let others = self
            .objects
            .machines
            .iter()
            .filter(|machine| Some(*machine) != wanted);
        let (control_planes, workers): (Vec<_>, Vec<_>) =
            others.partition(|machine| machine.is_control_plane());
        let workers = workers.into_iter().take(WORKERS_MAX);
        let machines: Vec<_> = wanted
            .into_iter()
            .chain(control_planes)
            .chain(workers)
            .collect();
        let running_configs =
            RunningConfigs::read(&machines, &credential(&self.bundle)?, &self.secrets, dialer)
                .await;
        let running_configs = running_configs.map_err(|error| {
            anyhow!(
                "{error}. After a rotation, --bundle FILE must be the secrets.yaml that ichor cluster rotate-ca has written, and after other changes of keys one from ichor config bundle. If another machine \
                 has this address now, correct spec.endpoint"
            )
        })?;
        if running_configs.responding().next().is_none() {
            self.warnings.push(NO_ANSWER_WARNING.to_owned());
        }
        Ok(running_configs)
    }

    /// Returns the objects from which the configuration of a machine is rendered. If the
    /// TalosCluster has no `spec.versionContract`, the contract is first inferred from a machine's
    /// running configuration, or else from `spec.talosVersion`.
    pub(crate) fn objects_of(
        &mut self,
        machine: &TalosMachine,
        running_configs: &RunningConfigs,
    ) -> Objects {
        let spec = &self.objects.cluster.spec;
        if spec.version_contract.is_none() {
            let default_contract = contract_of(spec).to_owned();
            let closest = running_configs
                .responding()
                .next()
                .and_then(|(other, running)| {
                    self.closest_contract(other, running, &default_contract)
                });
            if closest.as_ref() != Some(&default_contract) {
                let explanation = closest.as_ref().map_or(
                    format!(
                        "{default_contract}, from spec.talosVersion, which is wrong if Talos was upgraded"
                    ),
                    |contract| format!("{contract}, which fits the machines best"),
                );
                self.warnings.push(format!(
                    "the TalosCluster has no spec.versionContract, so the contract is {explanation}"
                ));
            }
            self.objects.cluster.spec.version_contract = Some(closest.unwrap_or(default_contract));
        }
        running_configs.objects_to_render(&self.objects, machine)
    }

    /// Returns the version contract whose rendered configuration differs least from the machine's
    /// `running` configuration.
    ///
    /// `default_contract` follows from `spec.talosVersion`, and may be wrong. Admission sets the
    /// contract from the cluster's first Talos version, but the file may name a later one by now.
    fn closest_contract(
        &self,
        machine: &TalosMachine,
        running: &Config,
        default_contract: &str,
    ) -> Option<String> {
        let mut objects = self.objects.objects(machine);
        objects.patches.retain(|patch| !is_unread(&patch.spec));
        let contracts = std::iter::once(default_contract).chain(CONTRACTS.iter().rev().copied());
        let difference_counts = contracts.filter_map(|contract| {
            objects.cluster.spec.version_contract = Some(contract.to_owned());
            // Fall back to rendering without patches. A broken patch may be the very reason why the
            // cluster is down.
            let patched = objects.render(Some(running), &self.secrets);
            let rendered =
                patched.or_else(|_| objects.render_unpatched(Some(running), &self.secrets));
            Some((contract, diff(running, &rendered.ok()?).len()))
        });
        difference_counts
            .min_by_key(|(_, count)| *count)
            .map(|(contract, _)| contract.to_owned())
    }

    /// Fails if a patch refers to a Secret whose text is missing or encrypted.
    pub(crate) fn require_texts(&self, objects: &Objects) -> Result<()> {
        for patch in objects
            .patches
            .iter()
            .filter(|patch| is_unread(&patch.spec))
        {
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

/// Returns a warning for each object that refers to a cluster that is not in the files. The
/// reference may have a typo.
fn warnings_about_missing_clusters(objects: &[Value]) -> impl Iterator<Item = String> {
    let known: Vec<&Value> = objects
        .iter()
        .filter(|object| object["kind"] == "TalosCluster")
        .map(|cluster| &cluster["metadata"]["name"])
        .collect();
    objects.iter().filter_map(move |object| {
        let cluster = object
            .pointer("/spec/clusterRef/name")
            .filter(|name| !known.contains(name))?;
        let kind = object["kind"].as_str()?;
        let name = object["metadata"]["name"].as_str()?;
        Some(format!(
            "{kind} {name} is left out, because the files do not have its cluster {cluster}"
        ))
    })
}

/// Returns the error message for a Secret that is encrypted with SOPS, or `None` if the Secret is
/// not among the encrypted `files`.
fn describe_encrypted(files: &BTreeMap<String, String>, secret: &str) -> Option<String> {
    Some(format!(
        "Secret {secret} in {} is encrypted. Pipe the output of sops --decrypt for this file to the command, and add --objects -",
        files.get(secret)?
    ))
}
