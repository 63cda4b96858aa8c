//! Tests of moves, from the text of files to the text of files [migrate-with-proof].

mod deletions;
mod exact;
mod generated;
mod judge;
mod objects;
mod plain;
mod repositories;
mod secrets;

use crate::migration::{File, Options, PARTS, Report, plan_files};
use ichor_crds::MachineRole;

fn options(keep: &[&str]) -> Options {
    Options {
        contract: "v1.14".to_owned(),
        from: None,
        keep_old: PARTS.iter().filter(|it| keep.contains(&it.name)).collect(),
        role: Some(MachineRole::ControlPlane),
        kubernetes_version: Some("v1.36.0".to_owned()),
    }
}

fn file(path: &str, text: &str) -> File {
    let (path, text) = (path.into(), text.to_owned());
    File { path, text }
}

/// Returns all files after a move. Unless something is refused, a second move must change nothing.
fn moved(files: &[File], options: &Options) -> (Vec<File>, Report) {
    let (mut all, mut report) = (files.to_vec(), Report::default());
    for (index, new) in plan_files(files, options, &mut report) {
        if new.path == files[index].path {
            all[index] = new;
        } else {
            all.push(new);
        }
    }
    if report.refusals.is_empty() {
        let mut options = options.clone();
        options.keep_old.clear();
        let mut again = Report::default();
        assert_eq!(plan_files(&all, &options, &mut again), [], "{all:#?}");
        assert_eq!((again.refusals, again.diff), (vec![], String::new()));
    }
    (all, report)
}

/// Moves one plain patch for control planes.
fn text_after(text: &str, keep: &[&str]) -> String {
    let (mut files, report) = moved(&[file("a.yaml", text)], &options(keep));
    assert_eq!(report.refusals, [""; 0], "{text}\n{}", files[0].text);
    files.swap_remove(0).text
}

/// Returns a file with the cluster demo, a control plane, a worker with a taint, and these patches for all machines.
fn cluster_file(contract: &str, patches: &[&str]) -> String {
    let object = |kind: &str, name: &str, spec: &str| {
        format!(
            "apiVersion: ichor.maesh.dev/v1alpha1\nkind: {kind}\nmetadata:\n  name: {name}\nspec:\n{spec}"
        )
    };
    let cluster = format!(
        "  endpoint: https://192.0.2.1:6443\n  talosVersion: v1.14.0\n  versionContract: {contract} # the format\n  kubernetesVersion: v1.35.2\n  \
         certSANs: [api.example.com]\n  secretsBundleRef: {{name: demo}}\n  kubernetesAccess: bundle\n"
    );
    let mut documents = vec![object("TalosCluster", "demo", &cluster)];
    let taints = "  taints: [{key: storage, effect: NoSchedule}]\n";
    for (role, more) in [("controlplane", ""), ("worker", taints)] {
        let spec = format!(
            "  clusterRef: {{name: demo}}\n  approval: Approved\n  role: {role}\n  identity: {{uuid: {role}}}\n  install: {{disk: /dev/vda}}\n{more}"
        );
        documents.push(object("TalosMachine", role, &spec));
    }
    for (number, patch) in patches.iter().enumerate() {
        let lines: String = patch.lines().flat_map(|it| ["    ", it, "\n"]).collect();
        let spec = format!("  clusterRef: {{name: demo}}\n  patch: |\n{lines}");
        documents.push(object("TalosConfigPatch", &format!("p{number}"), &spec));
    }
    documents.join("---\n")
}
