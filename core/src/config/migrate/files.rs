//! Plans the move of the patches in files: Ichor's objects by their clusters, and plain Talos patches together.

use super::manifest::{self, Edit};
use super::outline::{Block, documents, split_marker};
use super::plan::{Options, Plan, Subject, plan};
use super::report::Report;
use super::table::{CONTRACT, INSTALL};
use crate::support::text::listed;
use ichor_crds::{GROUP, TalosCluster, TalosConfigPatch, TalosMachine};
use kube::ResourceExt as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// A file with Unix line ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// Its path.
    pub path: PathBuf,
    /// Its text.
    pub text: String,
}

/// Plans a move. Returns the files to write, each with the index of the one that it replaces or comes from. New files come first.
pub fn plan_files(files: &[File], options: &Options, report: &mut Report) -> Vec<(usize, File)> {
    let (mut objects, mut plain, mut skipped) = (Objects::default(), Vec::new(), Vec::new());
    for (index, file) in files.iter().enumerate() {
        if is_plain_patch(&file.text) {
            plain.push(index);
        } else if !objects.read(index, file, report) {
            skipped.push(file.path.display().to_string());
        }
    }
    if !skipped.is_empty() {
        report.note(format!(
            "these files have neither a Talos patch nor an object of Ichor, and are skipped: {}",
            listed(&skipped)
        ));
    }
    let mut written = plan_plain(files, &plain, options, report);
    written.extend(objects.plan(files, options, report));
    written
}

/// Whether a document of the file is one of Talos. A file with the secrets of a cluster has `cluster`, too, but also other fields.
fn is_plain_patch(text: &str) -> bool {
    documents(&format!("{text}\n")).iter().any(|document| {
        let body = split_marker(document).1;
        let Some(block) = Block::parse(body) else {
            return body
                .lines()
                .any(|it| ["machine:", "cluster:"].contains(&it.trim_end()));
        };
        let has = |key| block.get(key).is_some();
        let is_main = (has("machine") || has("cluster")) && !has("kind") && !has("secrets");
        let version = block
            .get("apiVersion")
            .and_then(super::outline::Entry::value);
        let first = block.entries.first().filter(|it| it.key.is_none());
        let path = first.and_then(|it| it.value()?.get("path")?.as_str().map(str::to_owned));
        is_main
            || version.is_some_and(|it| it == "v1alpha1")
            || path.is_some_and(|it| it.starts_with("/machine") || it.starts_with("/cluster"))
    })
}

fn plan_plain(
    files: &[File],
    plain: &[usize],
    options: &Options,
    report: &mut Report,
) -> Vec<(usize, File)> {
    let Some(&first) = plain.first() else {
        return Vec::new();
    };
    let patches = plain.iter().filter_map(|&index| {
        let File { path, text } = &files[index];
        let spec = json!({"clusterRef": {"name": ""}, "patch": text});
        let object = TalosConfigPatch::new(
            &format!("file-{index:06}"),
            serde_json::from_value(spec).ok()?,
        );
        Some((path.display().to_string(), object))
    });
    let subject = Subject {
        name: "",
        cluster: None,
        machines: &[],
        patches: &patches.collect::<Vec<_>>(),
    };
    let Plan { changes, added, .. } = plan(&subject, options, report);
    let (mut new, mut changed) = (Vec::new(), Vec::new());
    for patch in added {
        let name = format!("{}.yaml", patch.name_any());
        if files.iter().all(|it| !it.path.ends_with(&name)) {
            require_version(&patch, options, report);
            let (path, text) = (files[first].path.with_file_name(name), patch.spec.patch);
            new.push((first, File { path, text }));
        }
    }
    for change in changes {
        let index = plain[change.index];
        let path = files[index].path.clone();
        // Talos's patcher copies an expression from a patch even if that has none.
        if change.text.contains(INSTALL) && !change.text.contains("diskSelector:") {
            report.note(format!(
                "with {}, talosctl forgets the disk to install on; add provisioning.diskSelector.match to its {INSTALL}, or give a patch with the disk after it",
                path.display()
            ));
        }
        if let Some(text) = change.for_control_planes {
            let path = for_control_planes(&path);
            new.push((index, File { path, text }));
        }
        let text = change.text;
        changed.push((index, File { path, text }));
    }
    for (_, file) in &new {
        report.show(&file.path.display().to_string(), " (new)", "", &file.text);
    }
    if !new.is_empty() {
        report.note("give the new files to talosctl, too: those with 00- before all others, and those with -controlplane to control planes only".to_owned());
    }
    new.extend(changed);
    new
}

fn for_control_planes(path: &Path) -> PathBuf {
    let mut name = path.file_stem().unwrap_or_default().to_owned();
    name.push("-controlplane.yaml");
    path.with_file_name(name)
}

/// A part in the old format has its image in a patch, and a guessed version would upgrade Kubernetes.
fn require_version(added: &TalosConfigPatch, options: &Options, report: &mut Report) {
    if added.spec.patch.contains("image:") && options.kubernetes_version.is_none() {
        report.obstacles.push(format!(
            "{} needs the version of Kubernetes; add the file of the TalosCluster, or --kubernetes-version",
            added.name_any()
        ));
    }
}

/// Where an object is written.
#[derive(Clone)]
struct Place {
    file: usize,
    document: usize,
    /// The JSON pointer of its spec.
    spec: String,
}

/// The objects of one cluster.
#[derive(Default)]
struct Cluster {
    object: Option<(Place, TalosCluster)>,
    machines: Vec<TalosMachine>,
    patches: Vec<(String, TalosConfigPatch)>,
    /// The place of each patch.
    places: Vec<Place>,
}

/// What changes in one document.
#[derive(Default)]
struct Changes {
    edits: Vec<Edit>,
    /// The objects to put before it, so that kubectl applies them first.
    added: Vec<String>,
}

/// Ichor's objects in all files, by the names of their clusters.
#[derive(Default)]
struct Objects(BTreeMap<String, Cluster>);

impl Objects {
    /// Adds the objects of a file. Returns whether it has any.
    fn read(&mut self, index: usize, file: &File, report: &mut Report) -> bool {
        let (name, mut is_own) = (file.path.display(), false);
        for (document, text) in documents(&file.text).iter().enumerate() {
            if !text.contains(GROUP) {
                continue;
            }
            let Some(value) = manifest::value(text) else {
                report.refusals.push(format!(
                    "{name}: document {} is not valid YAML; ichor config validate shows the line",
                    document + 1
                ));
                return true;
            };
            let items = value["items"].as_array().into_iter().flatten().enumerate();
            let items = items.map(|(number, item)| (format!("/items/{number}/spec"), item));
            for (spec, object) in items.chain([("/spec".to_owned(), &value)]) {
                if !object["apiVersion"]
                    .as_str()
                    .is_some_and(|it| it.starts_with(GROUP))
                {
                    continue;
                }
                is_own = true;
                let [kind, own] = [&object["kind"], &object["metadata"]["name"]].map(Value::as_str);
                let label = format!(
                    "{name} ({} {})",
                    kind.unwrap_or_default(),
                    own.unwrap_or_default()
                );
                let place = Place {
                    file: index,
                    document,
                    spec,
                };
                if let Err(why) = self.add(&label, place, object) {
                    report.refusals.push(format!("{label}: {why}"));
                }
            }
        }
        is_own
    }

    fn add(&mut self, label: &str, place: Place, object: &Value) -> Result<(), &'static str> {
        const TWICE: &str =
            "it occurs twice; move the files of each cluster or overlay by themselves";
        if object.get("sops").is_some() {
            return Err(
                "it is encrypted with SOPS; decrypt the file, move it, and encrypt it again",
            );
        }
        match object["kind"].as_str().unwrap_or_default() {
            "TalosCluster" => {
                let cluster: TalosCluster = typed(object)?;
                let known = &mut self.0.entry(cluster.name_any()).or_default().object;
                if known.replace((place, cluster)).is_some() {
                    return Err(TWICE);
                }
            }
            "TalosMachine" => {
                let machine: TalosMachine = typed(object)?;
                let cluster = machine.spec.cluster_ref.clone();
                if let Some(cluster) = cluster.filter(|_| machine.is_approved()) {
                    self.0
                        .entry(cluster.name)
                        .or_default()
                        .machines
                        .push(machine);
                }
            }
            "TalosConfigPatch" => {
                let patch: TalosConfigPatch = typed(object)?;
                let cluster = self
                    .0
                    .entry(patch.spec.cluster_ref.name.clone())
                    .or_default();
                if cluster
                    .patches
                    .iter()
                    .any(|it| it.1.metadata.name == patch.metadata.name)
                {
                    return Err(TWICE);
                }
                cluster.patches.push((label.to_owned(), patch));
                cluster.places.push(place);
            }
            _ => {}
        }
        Ok(())
    }

    fn plan(&self, files: &[File], options: &Options, report: &mut Report) -> Vec<(usize, File)> {
        let mut changes = BTreeMap::<(usize, usize), Changes>::new();
        for (name, cluster) in &self.0 {
            cluster.plan(name, options, report, &mut changes);
        }
        let indices: BTreeSet<_> = changes.keys().map(|it| it.0).collect();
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
            let (path, text) = (path.clone(), texts.collect());
            (index, File { path, text })
        });
        written.collect()
    }
}

impl Cluster {
    fn plan(
        &self,
        name: &str,
        options: &Options,
        report: &mut Report,
        changes: &mut BTreeMap<(usize, usize), Changes>,
    ) {
        let cluster = self.object.as_ref().map(|it| &it.1);
        let Some(first) = self.object.as_ref().map(|it| &it.0).or(self.places.first()) else {
            return;
        };
        let subject = Subject {
            name,
            cluster,
            machines: &self.machines,
            patches: &self.patches,
        };
        let plan = plan(&subject, options, report);
        let mut edit = |place: &Place, field, value: Value| {
            let spec = place.spec.clone();
            let document = changes.entry((place.file, place.document)).or_default();
            document.edits.push(Edit { spec, field, value });
        };
        for change in &plan.changes {
            let place = &self.places[change.index];
            edit(place, "contract", CONTRACT.into());
            if change.text != self.patches[change.index].1.spec.patch {
                edit(place, "patch", change.text.as_str().into());
            }
        }
        if let Some(patches) = plan.raises_contract {
            edit(first, "versionContract", CONTRACT.into());
            edit(first, "contractPatches", patches.into());
        }
        let model = cluster.map(|it| &it.metadata);
        let model = model.or(self.patches.first().map(|it| &it.1.metadata));
        for patch in &plan.added {
            let text = manifest::write(patch, model.and_then(|it| it.namespace.as_deref()));
            changes
                .entry((first.file, first.document))
                .or_default()
                .added
                .push(text);
            if cluster.is_none() {
                require_version(patch, options, report);
                report.note(format!("TalosCluster {name} is not in these files; set its spec.versionContract to {CONTRACT} in the same commit"));
            }
        }
    }
}

impl Changes {
    fn apply(&self, document: &str) -> Option<String> {
        let edited = manifest::edit(document, &self.edits)?;
        let has_marker = !split_marker(document).0.is_empty();
        let [before, after] = if has_marker {
            ["---\n", ""]
        } else {
            ["", "---\n"]
        };
        let added = self.added.iter().flat_map(|it| [before, it, after]);
        Some(added.collect::<String>() + &edited)
    }
}

fn typed<K: DeserializeOwned>(object: &Value) -> Result<K, &'static str> {
    K::deserialize(object).or(Err(
        "it is incomplete or has a wrong field; ichor config validate shows which",
    ))
}
