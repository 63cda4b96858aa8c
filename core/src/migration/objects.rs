//! Finds Ichor's objects and their Secrets in files, and plans the edits that migrate them.

use super::manifest::{self, Edit, File, Location};
use super::outline::{documents, split_marker};
use super::plan::{Options, Origin, Subject, plan};
use super::report::Report;
use super::secrets::{SecretValue, Secrets};
use crate::common::schema::without_empty_metadata;
use ichor_crds::{GROUP, TalosCluster, TalosConfigPatch, TalosMachine};
use kube::ResourceExt as _;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Reports an obstacle if an added patch names an image, but the Kubernetes version is unknown.
///
/// The patch that keeps a part in the old format pins that part's image. With a guessed version,
/// the patch could upgrade Kubernetes.
pub(super) fn require_version(added: &TalosConfigPatch, options: &Options, report: &mut Report) {
    if added.spec.patch.contains("image:") && options.kubernetes_version.is_none() {
        report.obstacles.push(format!(
            "{} needs the version of Kubernetes; add the file of the TalosCluster, or --kubernetes-version",
            added.name_any()
        ));
    }
}

/// The objects of one cluster.
#[derive(Default)]
struct Cluster {
    object: Option<(Location, TalosCluster)>,
    machines: Vec<TalosMachine>,
    /// The patches, each with its label for messages.
    patches: Vec<(String, TalosConfigPatch)>,
    /// The location of each patch, in the order of `patches`.
    locations: Vec<Location>,
}

/// What changes in one document.
#[derive(Default)]
struct DocumentChanges {
    edits: Vec<Edit>,
    /// The manifests to insert before the document, so that kubectl applies them first.
    added: Vec<String>,
}

/// The changes to documents, by the index of the file and the index of the document in it.
type ChangesByDocument = BTreeMap<(usize, usize), DocumentChanges>;

/// The objects in all files.
#[derive(Default)]
pub(super) struct Objects {
    /// Ichor's objects, by the names of their clusters.
    clusters: BTreeMap<String, Cluster>,
    secrets: Secrets,
}

impl Objects {
    /// Adds the objects of the file with this index. Returns whether the file has a Secret or one
    /// of Ichor's objects.
    pub fn read(&mut self, index: usize, file: &File, report: &mut Report) -> bool {
        let name = file.path.display();
        let mut has_objects = false;
        for (document, text) in documents(&file.text).iter().enumerate() {
            if !text.contains(GROUP) && !text.contains("Secret") {
                continue;
            }
            let Some(value) = manifest::parse_value(text) else {
                if !text.contains(GROUP) {
                    continue;
                }
                report.refusals.push(format!(
                    "{name}: document {} is not valid YAML; ichor config validate shows the line",
                    document + 1
                ));
                return true;
            };
            // A document is either one object, or a List of objects.
            let items = value["items"]
                .as_array()
                .into_iter()
                .flatten()
                .enumerate()
                .map(|(number, object)| (format!("/items/{number}"), object));
            for (pointer, object) in items.chain([(String::new(), &value)]) {
                let location = |pointer| Location {
                    file: index,
                    document,
                    pointer,
                };
                if object["kind"] == "Secret" {
                    has_objects = true;
                    self.secrets.add(location(pointer), object);
                    continue;
                }
                if !object["apiVersion"]
                    .as_str()
                    .is_some_and(|version| version.starts_with(GROUP))
                {
                    continue;
                }
                has_objects = true;
                let kind = object["kind"].as_str().unwrap_or_default();
                let object_name = object["metadata"]["name"].as_str().unwrap_or_default();
                let label = format!("{name} ({kind} {object_name})");
                if let Err(why) = self.add(&label, location(pointer + "/spec"), object) {
                    report.refusals.push(format!("{label}: {why}"));
                }
            }
        }
        has_objects
    }

    /// Adds an object to its cluster. The error says why the object cannot be migrated.
    fn add(&mut self, label: &str, location: Location, object: &Value) -> Result<(), &'static str> {
        const TWICE: &str =
            "it occurs twice; move the files of each cluster or overlay by themselves";
        if object.get("sops").is_some() {
            return Err(
                "it is encrypted with SOPS; decrypt the file, move it, and encrypt it again",
            );
        }
        match object["kind"].as_str().unwrap_or_default() {
            "TalosCluster" => {
                let cluster: TalosCluster = deserialize_object(object)?;
                let existing = &mut self.clusters.entry(cluster.name_any()).or_default().object;
                if existing.replace((location, cluster)).is_some() {
                    return Err(TWICE);
                }
            }
            "TalosMachine" => {
                let machine: TalosMachine = deserialize_object(object)?;
                let cluster = machine.spec.cluster_ref.clone();
                if let Some(cluster) = cluster
                    && machine.is_approved()
                {
                    self.clusters
                        .entry(cluster.name)
                        .or_default()
                        .machines
                        .push(machine);
                }
            }
            "TalosConfigPatch" => {
                let patch: TalosConfigPatch = deserialize_object(object)?;
                let cluster = self
                    .clusters
                    .entry(patch.spec.cluster_ref.name.clone())
                    .or_default();
                if cluster
                    .patches
                    .iter()
                    .any(|(_, existing)| existing.metadata.name == patch.metadata.name)
                {
                    return Err(TWICE);
                }
                cluster.patches.push((label.to_owned(), patch));
                cluster.locations.push(location);
            }
            _ => {}
        }
        Ok(())
    }

    /// Plans the migration of every cluster. Returns the changed files, each with its index in
    /// `files`.
    pub fn plan(
        self,
        files: &[File],
        options: &Options,
        report: &mut Report,
    ) -> Vec<(usize, File)> {
        let mut changes = ChangesByDocument::new();
        // For each patch in a Secret: its label, the value in the Secret, and its new text.
        let mut rewritten = Vec::new();
        for (name, mut cluster) in self.clusters {
            let texts = cluster.read_secrets(&self.secrets, &options.contract, report);
            let new = cluster.plan(&name, options, report, &mut changes);
            rewritten.extend(texts.into_iter().filter_map(|(index, text)| {
                let (label, _) = &cluster.patches[index];
                Some((label.clone(), text, new.get(&index)?.clone()))
            }));
        }
        for (label, text, new) in &rewritten {
            let is_same_key =
                |other: &SecretValue| other.location == text.location && other.key == text.key;
            if rewritten
                .iter()
                .any(|(_, other, other_new)| is_same_key(other) && other_new != new)
            {
                report.refusals.push(format!(
                    "{label}: another patch needs another new text in the same Secret; give each patch a key of its own"
                ));
            } else if *new != text.content.text() {
                add_edit(&mut changes, &text.location, &text.key, text.encode(new));
            }
        }
        for file in self.secrets.file_indices() {
            let path = files[file].path.display();
            let is_changed = rewritten
                .iter()
                .any(|(_, text, new)| text.location.file == file && *new != text.content.text());
            report.warn(if is_changed {
                format!("a Secret in {path} changes, and is NOT ENCRYPTED. Encrypt the file before you commit, and replace any older encrypted copy")
            } else {
                format!("a Secret in {path} is NOT ENCRYPTED. Encrypt the file before you commit")
            });
        }
        let indices: BTreeSet<_> = changes.keys().map(|(file, _)| *file).collect();
        let written = indices.into_iter().map(|index| {
            let File { path, text } = &files[index];
            let documents = documents(text).into_iter().enumerate();
            let texts = documents.map(|(number, text)| match changes.get(&(index, number)) {
                None => text,
                Some(changes) => changes.apply(&text).unwrap_or_else(|| {
                    report.refusals.push(format!(
                        "{}: document {} cannot be edited safely; write its spec without anchors and aliases, and its patch as a block after \"patch: |\"",
                        path.display(),
                        number + 1
                    ));
                    text
                }),
            });
            let path = path.clone();
            let text = texts.collect();
            (index, File { path, text })
        });
        written.collect()
    }
}

fn add_edit(changes: &mut ChangesByDocument, location: &Location, field: &str, value: Value) {
    let edits = &mut changes
        .entry((location.file, location.document))
        .or_default()
        .edits;
    let edit = Edit {
        pointer: location.pointer.clone(),
        field: field.to_owned(),
        value,
    };
    // Two patches may share a Secret.
    if !edits.contains(&edit) {
        edits.push(edit);
    }
}

impl Cluster {
    /// Fills in the text of each patch that is stored in a Secret. Returns the Secret's value from
    /// every copy of that Secret, each with the index of the patch.
    fn read_secrets(
        &mut self,
        secrets: &Secrets,
        contract: &str,
        report: &mut Report,
    ) -> Vec<(usize, SecretValue)> {
        let mut all = Vec::new();
        for (index, (label, patch)) in self.patches.iter_mut().enumerate() {
            let copies = secrets.values_for(patch);
            let mut texts: BTreeSet<String> =
                copies.iter().map(|copy| copy.content.text()).collect();
            if let Some(text) = texts.pop_first() {
                patch.spec.patch = text;
            }
            if !texts.is_empty() && patch.spec.contract.as_deref() != Some(contract) {
                report.refusals.push(format!(
                    "{label}: its Secret occurs twice with different texts; remove the outdated one, or move the files of each overlay by themselves"
                ));
            }
            all.extend(copies.into_iter().map(|copy| (index, copy)));
        }
        all
    }

    /// Adds the edits of this cluster's objects to `changes`. Returns the new texts that belong in
    /// Secrets, by the index of their patch.
    fn plan(
        &self,
        name: &str,
        options: &Options,
        report: &mut Report,
        changes: &mut ChangesByDocument,
    ) -> BTreeMap<usize, String> {
        let contract = options.contract.as_str();
        let mut for_secrets = BTreeMap::new();
        let cluster = self.object.as_ref().map(|(_, cluster)| cluster);
        let cluster_location = self.object.as_ref().map(|(location, _)| location);
        // New patches are inserted before the TalosCluster, or else before the first patch.
        let Some(first) = cluster_location.or(self.locations.first()) else {
            return for_secrets;
        };
        let subject = Subject {
            name,
            cluster,
            machines: &self.machines,
            patches: &self.patches,
            origin: Origin::Files,
        };
        let plan = plan(&subject, options, report);
        for change in plan.changes {
            let location = &self.locations[change.index];
            let (_, patch) = &self.patches[change.index];
            let spec = &patch.spec;
            add_edit(changes, location, "contract", contract.into());
            if spec.secret_ref.is_some() {
                for_secrets.insert(change.index, change.text);
            } else if change.text != spec.patch {
                add_edit(changes, location, "patch", change.text.into());
            }
        }
        if let Some(patch_count) = plan.raises_contract {
            add_edit(changes, first, "versionContract", contract.into());
            add_edit(changes, first, "contractPatches", patch_count.into());
        }
        let namespace = cluster
            .map(|cluster| &cluster.metadata)
            .or(self.patches.first().map(|(_, patch)| &patch.metadata))
            .and_then(|metadata| metadata.namespace.as_deref());
        for patch in &plan.added {
            let text = manifest::patch_manifest(patch, namespace);
            changes
                .entry((first.file, first.document))
                .or_default()
                .added
                .push(text);
            if cluster.is_none() {
                require_version(patch, options, report);
                report.note(format!("TalosCluster {name} is not in these files; set its spec.versionContract to {contract} in the same commit"));
            }
        }
        for_secrets
    }
}

impl DocumentChanges {
    /// Returns the edited document after the added manifests; `None` if it cannot be edited safely.
    fn apply(&self, document: &str) -> Option<String> {
        let edited = manifest::edit(document, &self.edits)?;
        let (marker, _) = split_marker(document);
        // Separate the added manifests with `---`, in the style of the document that follows them.
        let [before, after] = if marker.is_empty() {
            ["", "---\n"]
        } else {
            ["---\n", ""]
        };
        let added = self.added.iter().flat_map(|object| [before, object, after]);
        Some(added.collect::<String>() + &edited)
    }
}

fn deserialize_object<K: DeserializeOwned>(object: &Value) -> Result<K, &'static str> {
    K::deserialize(without_empty_metadata(object.clone())).or(Err(
        "it is incomplete or has a wrong field; ichor config validate shows which",
    ))
}
