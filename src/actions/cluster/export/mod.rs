//! Writes everything that talosctl needs to manage a cluster without Ichor [a-way-out].

mod folder;
mod git;
mod objects;
mod readme;

pub(crate) use folder::{OBJECTS, TALOSCONFIG, read_file};
pub(crate) use git::{for_git, outside_git};
pub use objects::Declared;

use crate::actions::config::{self, Access, ClusterObjects, RunningConfigs};
use crate::actions::credentials::{self, ClientConfig};
use crate::runtime::clock;
use anyhow::{Context as _, Result, anyhow, ensure};
use ichor_core::cluster::access::endpoints;
use ichor_core::common::text::listed;
use ichor_core::config::configuration::Objects;
use ichor_core::config::encryption::COMPLETE_BUNDLE;
use ichor_core::config::patch_text::is_unread;
use ichor_core::config::{recipe, rotation};
use ichor_core::last_change::staged_hash;
use ichor_crds::{TalosCluster, TalosMachine, TalosRole, is_object_name};
use ichor_machineconfig::{Config, Secrets};
use ichor_talos::Dialer;
use jiff::SignedDuration;
use kube::{Client, ResourceExt as _};
use std::collections::BTreeMap;

/// Validity of the exported talosconfig. talosctl also uses one year.
const TALOSCONFIG_VALIDITY: SignedDuration = SignedDuration::from_hours(365 * 24);

/// The files of an export. The type does not implement `Debug`, because the files contain keys.
pub struct Export {
    /// The text of each file, by its path in the folder.
    files: BTreeMap<String, String>,
    /// Warnings for the user, for example about a machine that could not be read.
    pub warnings: Vec<String>,
}

impl Export {
    /// Reads the objects, the secrets and the machines of a cluster with the permissions of the
    /// user.
    pub async fn read(client: &Client, cluster: &TalosCluster, dialer: &Dialer) -> Result<Self> {
        let name = cluster.name_any();
        let namespace = cluster.namespace().unwrap_or_default();
        ensure!(
            !rotation::is_unfinished(cluster),
            "cluster {name} is in the middle of a rotation, and a secrets bundle has no place for two CAs. Finish it with ichor cluster rotate-ca"
        );
        let bundle = credentials::bundle(client, cluster).await?.with_context(|| {
            format!("you may not read the secrets bundle of cluster {name}, which an export contains. Ask for the role ichor-admin")
        })?;
        let now = clock::now();
        let access = Access::with_bundle(client, cluster, now).await?;
        let secrets = access.secrets.context("the secrets bundle was not read")?;
        let mut objects = config::read_cluster(client, cluster.clone()).await?;
        let unread = config::read_secrets(client, &namespace, &mut objects.patches).await?;
        let machines: Vec<_> = objects.machines.iter().collect();
        let running_configs = RunningConfigs::read(&machines, &access.credential, &secrets, dialer).await.map_err(|error| {
            anyhow!("{error}. Store the bundle that the cluster uses ({COMPLETE_BUNDLE}), or correct spec.endpoint")
        })?;

        let addresses = endpoints(objects.machines.iter());
        let talosconfig = ClientConfig::talos(
            bundle.os_ca(now)?,
            &name,
            addresses,
            TalosRole::Admin,
            TALOSCONFIG_VALIDITY,
            now,
        )?;
        let mut export = Self {
            files: BTreeMap::new(),
            warnings: unread
                .iter()
                .map(|patch| format!("the export lacks {patch}"))
                .collect(),
        };
        export.add_file(TALOSCONFIG, talosconfig.text()?);
        let manifests: String = Declared::list(client, &namespace, &name)
            .await?
            .iter()
            .map(|declared| declared.text.as_str())
            .collect();
        export.add_file(OBJECTS, manifests);
        // Write the bundle in talosctl's format, because the stored text may have the format of
        // another tool.
        export.add_file("secrets.yaml", secrets.to_yaml());
        export.add_patches_and_schematics(&objects);
        let mut sections = Vec::new();
        for machine in &objects.machines {
            let machine_objects = running_configs.objects_to_render(&objects, machine);
            sections.extend(export.add_machine(
                &file_name(machine, &objects.machines),
                &machine_objects,
                running_configs.config_of(machine),
                &secrets,
            ));
        }
        export.add_file(folder::README, readme::text(cluster, &sections));
        Ok(export)
    }

    fn warn(&mut self, machine: &str, text: &str) {
        self.warnings.push(format!("machine {machine}: {text}"));
    }

    fn add_file(&mut self, path: &str, text: String) {
        self.files.insert(path.to_owned(), text);
    }

    /// Adds the patches and the schematics with their original text, including comments.
    fn add_patches_and_schematics(&mut self, objects: &ClusterObjects) {
        for patch in objects
            .patches
            .iter()
            .filter(|patch| !is_unread(&patch.spec))
        {
            self.add_file(
                &format!("patches/{}.yaml", patch.name_any()),
                patch.spec.patch.clone(),
            );
        }
        if let Some(text) = &objects.cluster.spec.schematic {
            self.add_file("schematics/cluster.yaml", text.clone());
        }
        for machine in &objects.machines {
            if let Some(install) = &machine.spec.install
                && let Some(text) = &install.schematic
            {
                self.add_file(
                    &format!(
                        "schematics/machine-{}.yaml",
                        file_name(machine, &objects.machines)
                    ),
                    text.clone(),
                );
            }
        }
    }

    /// Adds the configuration that a machine runs. If the machine could not be read, adds the
    /// configuration that is rendered from its objects instead. Returns the machine's section of
    /// the README, or `None` if neither configuration is available.
    fn add_machine(
        &mut self,
        name: &str,
        objects: &Objects,
        running: Result<&Config, String>,
        secrets: &Secrets,
    ) -> Option<String> {
        let rendered = config::render(objects, running.as_ref().ok().copied(), Some(secrets));
        let (config, warning) = match (running, &rendered) {
            (Ok(running), Ok(rendered)) => {
                let paths: Vec<_> = objects
                    .concealed()
                    .diff(running, rendered)
                    .into_iter()
                    .map(|difference| difference.path)
                    .collect();
                let text = format!(
                    "its objects differ in {}; the export has what it runs",
                    listed(&paths)
                );
                (Some(running), (!paths.is_empty()).then_some(text))
            }
            (Ok(running), Err(error)) => (
                Some(running),
                Some(format!("the export has what it runs, because {error}")),
            ),
            (Err(why), Ok(rendered)) => (
                Some(rendered),
                Some(format!(
                    "it was not read, so its file comes from the objects: {why}"
                )),
            ),
            (Err(why), Err(error)) => (
                None,
                Some(format!(
                    "the export has no file for it, because {why}, and {error}"
                )),
            ),
        };
        if let Some(warning) = warning {
            self.warn(name, &warning);
        }
        if staged_hash(&objects.machine).is_some() {
            self.warn(
                name,
                "it has staged a change, which takes effect at its next boot",
            );
        }

        let config = config?;
        self.add_file(&format!("machines/{name}.yaml"), config.to_yaml());
        let recipe = recipe::of(objects, config, secrets);
        if let Some(recipe) = &recipe
            && !recipe.own.is_empty()
        {
            self.add_file(&format!("settings/{name}.yaml"), recipe.own.clone());
        }
        Some(readme::section(name, objects, recipe.as_ref()))
    }
}

/// Returns the name for the files of a machine: its host name if that is unique and safe in a path,
/// and otherwise its UUID.
fn file_name(machine: &TalosMachine, all: &[TalosMachine]) -> String {
    let label = machine.label();
    let is_unique = all.iter().filter(|other| other.label() == label).count() == 1;
    if is_unique && is_object_name(&label) {
        label
    } else {
        machine.name_any()
    }
}
