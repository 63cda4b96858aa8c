//! Plans the move of the patches in files: Ichor's objects by their clusters, and plain Talos patches together.

use super::manifest::{self, Edit};
use super::outline::{Block, documents, split_marker};
use super::plan::{Options, Plan, Subject, plan};
use super::report::Report;
use super::table::{CONTRACT, INSTALL};
use ichor_crds::{GROUP, TalosCluster, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::Patch;
use kube::ResourceExt as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Ends the name of a new file for control planes.
const SUFFIX: &str = "-controlplane.yaml";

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
            let name = file.path.display().to_string();
            if has_only_cluster(&file.text) {
                report.unread.push(format!(
                    "{name} has no field of Talos in cluster, so it is skipped: it may be the values of a chart, or a patch with a typo"
                ));
            } else {
                skipped.push(name);
            }
        }
    }
    if !skipped.is_empty() {
        report.note(format!(
            "these files have neither a Talos patch nor an object of Ichor, and are skipped: {}",
            skipped.join(", ")
        ));
    }
    let mut written = plan_escaped(files, &plain, options, report);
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
        let is_main =
            (has("machine") || has_talos_cluster(&block)) && !has("kind") && !has("secrets");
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

fn has_only_cluster(text: &str) -> bool {
    documents(&format!("{text}\n")).iter().any(|document| {
        let block = Block::parse(split_marker(document).1);
        block.is_some_and(|block| block.entries.len() == 1 && block.get("cluster").is_some())
    })
}

/// The values of a Helm chart may have a `cluster`, too. They have other fields beside it, or in it none of Talos but `id`.
fn has_talos_cluster(block: &Block) -> bool {
    let Some(cluster) = block.get("cluster") else {
        return false;
    };
    let names = |block: &Block| -> Vec<String> {
        let keys = block.entries.iter().filter_map(|entry| entry.key.clone());
        keys.collect()
    };
    let is_known = |patch: Value| Patch::parse(&patch.to_string()).is_ok();
    let is_alone = names(block)
        .iter()
        .all(|name| is_known(json!({"cluster": null, name: null})));
    let mut fields = cluster.children().map(|it| names(&it)).unwrap_or_default();
    fields.retain(|name| name != "id" && name != "$patch");
    let has_known = fields
        .iter()
        .any(|name| is_known(json!({"cluster": {name: null}})));
    is_alone && (fields.is_empty() || has_known)
}

/// Users of envsubst write `$$patch`, which it turns into `$patch`. Then all new deletions need that form, except in a file that has the other.
fn plan_escaped(
    files: &[File],
    plain: &[usize],
    options: &Options,
    report: &mut Report,
) -> Vec<(usize, File)> {
    const PLAIN: &str = "$patch";
    const ESCAPED: &str = "$$patch";
    if !plain
        .iter()
        .any(|index| files[*index].text.contains(ESCAPED))
    {
        return plan_plain(files, plain, options, report);
    }
    let unescaped = files.iter().map(|file| File {
        path: file.path.clone(),
        text: file.text.replace(ESCAPED, PLAIN),
    });
    let mut written = plan_plain(&unescaped.collect::<Vec<File>>(), plain, options, report);
    for (index, new) in &mut written {
        let old = &files[*index].text;
        if old.contains(ESCAPED) || !old.contains(PLAIN) {
            new.text = new.text.replace(PLAIN, ESCAPED);
        }
    }
    report.diff = report.diff.replace(PLAIN, ESCAPED);
    written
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
    let mut of_control_planes: Vec<PathBuf> = Vec::new();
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
        of_control_planes.extend(change.is_for_control_planes.then(|| path.clone()));
        let text = change.text;
        changed.push((index, File { path, text }));
    }
    for (_, file) in &new {
        report.show(&file.path.display().to_string(), " (new)", "", &file.text);
    }
    if !new.is_empty() {
        report.note("give the new files to talosctl, too: those with 00- before all others, and those with -controlplane to control planes only".to_owned());
    }
    let paths = new.iter().map(|(_, file)| file.path.clone());
    of_control_planes.extend(paths.filter(|path| path.to_string_lossy().ends_with(SUFFIX)));
    report.warnings.extend(misplaced(of_control_planes));
    new.extend(changed);
    new
}

/// topf gives the files in the folders `all` and `worker` to workers.
fn misplaced(mut of_control_planes: Vec<PathBuf>) -> Option<String> {
    of_control_planes.retain(|path| {
        path.parent()
            .is_some_and(|folder| folder.ends_with("all") || folder.ends_with("worker"))
    });
    of_control_planes.sort();
    let folder = of_control_planes
        .first()?
        .parent()?
        .with_file_name("control-plane");
    let names: Vec<String> = of_control_planes
        .iter()
        .map(|path| path.display().to_string())
        .collect();
    Some(format!(
        "Talos rejects these files on a worker. With topf, move them to {}/: {}",
        folder.display(),
        names.join(", ")
    ))
}

fn for_control_planes(path: &Path) -> PathBuf {
    let mut name = path.file_stem().unwrap_or_default().to_owned();
    name.push(SUFFIX);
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
