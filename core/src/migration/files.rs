//! Plans the move of the patches in files: Ichor's objects by their clusters, and plain Talos patches together.

use super::manifest::File;
use super::objects::{Objects, require_version};
use super::outline::{Block, documents, split_marker};
use super::plan::{Options, Origin, Plan, Subject, plan};
use super::report::Report;
use super::table::{CONTRACT, INSTALL};
use ichor_crds::TalosConfigPatch;
use ichor_machineconfig::Patch;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Ends the name of a new file for control planes.
const SUFFIX: &str = "-controlplane.yaml";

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

/// Whether a file that cannot be rewritten has a TalosConfigPatch that does not name the new contract. It may be a template, or encrypted.
pub fn has_old_patch(text: &str) -> bool {
    documents(text).iter().any(|document| {
        let lines = document.lines().filter_map(|line| line.split('#').next());
        let signs = lines.collect::<String>().replace([' ', '"', '\''], "");
        let count = |field: &str| signs.matches(field).count();
        // A list may have several patches, and objects of other kinds.
        let patches = count("clusterRef:").min(count("patch:") + count("secretRef:"));
        patches > count(&format!("contract:{CONTRACT}"))
    })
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
        origin: Origin::Files,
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
