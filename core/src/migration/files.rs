//! Plans the migration of the patches in a set of files.
//!
//! Ichor's objects are migrated cluster by cluster. All plain Talos patches are migrated together.

use super::manifest::File;
use super::objects::{Objects, require_version};
use super::outline::{Block, Entry, documents, split_marker};
use super::plan::{Options, Origin, Plan, Subject, plan};
use super::report::Report;
use ichor_crds::TalosConfigPatch;
use ichor_machineconfig::Patch;
use kube::ResourceExt;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The end of the name of a new file that only control planes may get.
const CONTROL_PLANE_SUFFIX: &str = "-controlplane.yaml";

/// Plans the migration of `files`. Returns the files to write, each with the index of the input
/// file that it replaces or is derived from. New files come first.
pub fn plan_files(files: &[File], options: &Options, report: &mut Report) -> Vec<(usize, File)> {
    let mut objects = Objects::default();
    let mut plain_indices = Vec::new();
    let mut skipped = Vec::new();
    for (index, file) in files.iter().enumerate() {
        if is_plain_patch(&file.text) {
            plain_indices.push(index);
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
    let mut written = plan_plain_keeping_escapes(files, &plain_indices, options, report);
    written.extend(objects.plan(files, options, report));
    written
}

/// Whether a text has a TalosConfigPatch that does not name the new contract. It only counts field
/// names, so it also works on templates and encrypted files, which cannot be parsed.
pub fn has_old_patch(text: &str, contract: &str) -> bool {
    documents(text).iter().any(|document| {
        let lines = document.lines().filter_map(|line| line.split('#').next());
        let compact = lines.collect::<String>().replace([' ', '"', '\''], "");
        let count = |field: &str| compact.matches(field).count();
        // A List may hold several patches, and other kinds that also have a `clusterRef`.
        let patches = count("clusterRef:").min(count("patch:") + count("secretRef:"));
        patches > count(&format!("contract:{contract}"))
    })
}

/// Whether a file has a plain Talos patch: a main document, a `v1alpha1` document, or a JSON patch.
fn is_plain_patch(text: &str) -> bool {
    documents(&format!("{text}\n")).iter().any(|document| {
        let (_, body) = split_marker(document);
        let Some(block) = Block::parse(body) else {
            // The text cannot be split into fields, so look only for the sections of a main
            // document.
            return body
                .lines()
                .any(|line| ["machine:", "cluster:"].contains(&line.trim_end()));
        };
        let has = |key| block.get(key).is_some();
        // A secrets bundle also has `cluster`, but is recognised by its `secrets`.
        let is_main =
            (has("machine") || has_talos_cluster(&block)) && !has("kind") && !has("secrets");
        let version = block.get("apiVersion").and_then(Entry::value);
        // A JSON patch is a list of operations, each with a `path`.
        let first_item = block.entries.first().filter(|entry| entry.key.is_none());
        let path = first_item
            .and_then(|operation| operation.value()?.get("path")?.as_str().map(str::to_owned));
        is_main
            || version.is_some_and(|version| version == "v1alpha1")
            || path.is_some_and(|path| path.starts_with("/machine") || path.starts_with("/cluster"))
    })
}

/// Whether a file has a document whose only field is `cluster`.
fn has_only_cluster(text: &str) -> bool {
    documents(&format!("{text}\n")).iter().any(|document| {
        let (_, body) = split_marker(document);
        let block = Block::parse(body);
        block.is_some_and(|block| block.entries.len() == 1 && block.get("cluster").is_some())
    })
}

/// Whether a document has the `cluster` section of a Talos patch.
///
/// The values of a Helm chart may have a `cluster`, too. Such values either have top-level fields
/// that Talos does not know, or their `cluster` has no Talos field other than `id`.
fn has_talos_cluster(block: &Block) -> bool {
    let Some(cluster) = block.get("cluster") else {
        return false;
    };
    let names = |block: &Block| -> Vec<String> {
        let keys = block.entries.iter().filter_map(|entry| entry.key.clone());
        keys.collect()
    };
    let is_valid_patch = |patch: Value| Patch::parse(&patch.to_string()).is_ok();
    let has_only_talos_fields = names(block)
        .iter()
        .all(|name| is_valid_patch(json!({"cluster": null, name: null})));
    let mut fields = cluster
        .children()
        .map_or_default(|children| names(&children));
    fields.retain(|name| name != "id" && name != "$patch");
    let has_talos_field = fields
        .iter()
        .any(|name| is_valid_patch(json!({"cluster": {name: null}})));
    has_only_talos_fields && (fields.is_empty() || has_talos_field)
}

/// Plans the migration of plain patches, and keeps their way of writing `$patch`.
///
/// Users of envsubst write `$$patch`, which envsubst turns into `$patch`. If any file does so, new
/// deletions are escaped as well, except in a file that has only the unescaped form.
fn plan_plain_keeping_escapes(
    files: &[File],
    plain_indices: &[usize],
    options: &Options,
    report: &mut Report,
) -> Vec<(usize, File)> {
    const PLAIN: &str = "$patch";
    const ESCAPED: &str = "$$patch";
    if !plain_indices
        .iter()
        .any(|index| files[*index].text.contains(ESCAPED))
    {
        return plan_plain(files, plain_indices, options, report);
    }
    let unescaped = files.iter().map(|file| File {
        path: file.path.clone(),
        text: file.text.replace(ESCAPED, PLAIN),
    });
    let mut written = plan_plain(
        &unescaped.collect::<Vec<File>>(),
        plain_indices,
        options,
        report,
    );
    for (index, new) in &mut written {
        let old = &files[*index].text;
        if old.contains(ESCAPED) || !old.contains(PLAIN) {
            new.text = new.text.replace(PLAIN, ESCAPED);
        }
    }
    report.diff = report.diff.replace(PLAIN, ESCAPED);
    written
}

/// Plans the migration of the plain patches, whose indices in `files` are in `plain_indices`.
fn plan_plain(
    files: &[File],
    plain_indices: &[usize],
    options: &Options,
    report: &mut Report,
) -> Vec<(usize, File)> {
    let Some(&first) = plain_indices.first() else {
        return Vec::new();
    };
    // The planner works on TalosConfigPatches. The numbered names keep the order of the files.
    let patches = plain_indices.iter().filter_map(|&index| {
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
    let mut new = Vec::new();
    let mut changed = Vec::new();
    let mut control_plane_files: Vec<PathBuf> = Vec::new();
    // topf applies the files of a folder in the order of their names, and the new ones must be first.
    let folder = files[first].path.parent();
    let last_added = added
        .iter()
        .map(ResourceExt::name_any)
        .max()
        .unwrap_or_default();
    let is_preceded = plain_indices
        .iter()
        .map(|&index| &files[index].path)
        .any(|path| path.parent() == folder && path.file_name() < Some(last_added.as_ref()));
    for patch in added {
        let usual = format!("{}.yaml", patch.name_any());
        let earlier = usual.replacen("00-", "0-", 1);
        if files
            .iter()
            .all(|file| !file.path.ends_with(&usual) && !file.path.ends_with(&earlier))
        {
            require_version(&patch, options, report);
            let name = if is_preceded { earlier } else { usual };
            let path = files[first].path.with_file_name(name);
            let text = patch.spec.patch;
            new.push((first, File { path, text }));
        }
    }
    for change in changes {
        let index = plain_indices[change.index];
        let path = files[index].path.clone();
        if let Some(text) = change.for_control_planes {
            let path = control_plane_path(&path);
            new.push((index, File { path, text }));
        }
        if change.is_for_control_planes {
            control_plane_files.push(path.clone());
        }
        let text = change.text;
        changed.push((index, File { path, text }));
    }
    for (_, file) in &new {
        report.add_diff(&file.path.display().to_string(), " (new)", "", &file.text);
    }
    if !new.is_empty() {
        report.note("give the new files to talosctl, too: those that begin with 0 before all others, and those with -controlplane to control planes only".to_owned());
    }
    let paths = new.iter().map(|(_, file)| file.path.clone());
    control_plane_files
        .extend(paths.filter(|path| path.to_string_lossy().ends_with(CONTROL_PLANE_SUFFIX)));
    report
        .warnings
        .extend(misplacement_warning(control_plane_files));
    new.extend(changed);
    new
}

/// Returns a warning if files for control planes are in a folder named `all` or `worker`. The tool
/// topf applies the files in those folders to workers.
fn misplacement_warning(mut control_plane_files: Vec<PathBuf>) -> Option<String> {
    control_plane_files.retain(|path| {
        path.parent()
            .is_some_and(|folder| folder.ends_with("all") || folder.ends_with("worker"))
    });
    control_plane_files.sort();
    let folder = control_plane_files
        .first()?
        .parent()?
        .with_file_name("control-plane");
    let names: Vec<String> = control_plane_files
        .iter()
        .map(|path| path.display().to_string())
        .collect();
    Some(format!(
        "Talos rejects these files on a worker. With topf, move them to {}/: {}",
        folder.display(),
        names.join(", ")
    ))
}

fn control_plane_path(path: &Path) -> PathBuf {
    let mut name = path.file_stem().unwrap_or_default().to_owned();
    name.push(CONTROL_PLANE_SUFFIX);
    path.with_file_name(name)
}
