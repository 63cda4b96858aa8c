//! A folder means what Flux and Argo CD make of it.

use super::*;
use crate::actions::config::validate::{self, Severity};

const TOP: &str = "kustomization.yaml";
const BELOW: &str = "more/kustomization.yml";

/// Reads a folder with the cluster in `prod.yaml`, a patch in `more/time.yaml`, and these files.
fn folder(files: &[(&str, &str)]) -> Vec<Source> {
    let root = tempfile::tempdir().expect("a folder");
    let mut time = Files(Vec::new());
    time.patch("time", "machine: {time: {servers: ['${NTP_SERVER}']}}");
    let usual = [
        ("prod.yaml", &*Files::prod().text()),
        ("more/time.yaml", &*time.text()),
        ("../base.yaml", &*time.text()),
    ];
    let folder = root.path().join("prod");
    std::fs::create_dir_all(folder.join("more")).expect("folders");
    for (name, text) in usual.iter().chain(files) {
        std::fs::write(folder.join(name), text).expect("a file");
    }
    validate::read(&[folder]).expect("files")
}

#[test]
fn a_plain_list_is_followed() {
    #[rustfmt::skip]
    let rows = [
        ("no list", vec![], true, "flux envsubst"),
        ("commented out", vec![(TOP, "\u{feff}---\r\nresources:\r\n- prod.yaml\r\n# - more/time.yaml\r\n")], false, "is left out"),
        ("a list in a subfolder", vec![(BELOW, "resources:\n# - time.yaml\n")], false, "is left out"),
        ("nested, with a cycle", vec![(TOP, "resources: [prod.yaml, ./more]"), (BELOW, "resources: [time.yaml, ..]")], true, ""),
        ("outside", vec![(TOP, "namespace: ichor-system\nresources: [prod.yaml, ../base.yaml]")], true, "is left out"),
        ("of another project", vec![(TOP, "resources: []")], true, ""),
        ("patches", vec![(TOP, "resources: [prod.yaml]\npatches: [{}]")], true, "kubectl kustomize"),
        ("remote", vec![(TOP, "resources: [prod.yaml, 'https://example.com/a']")], true, "no local file"),
        ("missing", vec![(TOP, "resources: [prod.yaml, gone.yaml]")], true, "gone.yaml is missing"),
        ("twice", vec![(TOP, "resources: [prod.yaml, ./prod.yaml]")], true, "prod.yaml twice"),
        ("through Flux", vec![(TOP, "resources: [ks.yaml]"), ("ks.yaml", "apiVersion: kustomize.toolkit.fluxcd.io/v1")], true, "of Flux"),
    ];
    for (name, files, has_patch, note) in rows {
        let report = compare(&Files::prod().sources(), &folder(&files)).expect(name);
        let output = text(&report);
        assert!(
            report.differs() == has_patch && !report.has_errors() && output.contains(note),
            "{name}: {output}"
        );
    }
}

#[tokio::test]
async fn keys_are_found_in_files_that_no_list_names() {
    let secret =
        "{apiVersion: v1, kind: Secret, metadata: {name: bundle}, stringData: {bundle: a}}";
    let sources = folder(&[
        ("kustomization.yaml", "resources: [prod.yaml]"),
        ("keys.yaml", secret),
    ]);
    let loaded = validate::load(&sources, NAMESPACE).expect("objects");
    let has = |name: &str| {
        loaded
            .objects
            .iter()
            .any(|object| object["metadata"]["name"] == name)
    };
    assert!(has("bundle") && !has("time"));
    let report = validate::validate(&sources, Settings::new(NAMESPACE))
        .await
        .expect("a report");
    assert_eq!(
        (report.count(Severity::Warning), report.notes.len()),
        (1, 1),
        "{report:#?}"
    );
}

#[test]
fn files_as_people_save_them_give_the_same_diff() {
    let mut new = Files::prod();
    new.spec("names")["patch"] = json!("machine:\n  certSANs:\n  - b.example.com\n");
    let saved = format!("\u{feff}# prod\n---\n---\n{}---\n", new.text()).replace('\n', "\r\n");
    let [clean, other] = [
        new.sources(),
        folder(&[("prod.yaml", &saved), ("more/time.yaml", "")]),
    ];
    let output =
        |sources: &[Source]| text(&compare(&Files::prod().sources(), sources).expect("a report"));
    assert!(output(&clean).contains("a.example.com -> b.example.com"));
    assert_eq!(output(&clean), output(&other));
}

/// Writes a repository. Its folder `prod` has a cluster with one machine in `prod.yaml`, and these files.
fn repository(files: &[(&str, &str)]) -> tempfile::TempDir {
    let root = tempfile::tempdir().expect("a folder");
    let mut cluster = Files::prod();
    cluster.0.truncate(2);
    let objects = cluster.text();
    for (name, text) in [("prod.yaml", objects.as_str()), ("../.git", "")]
        .iter()
        .chain(files)
    {
        let path = root.path().join("prod").join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("folders");
        std::fs::write(path, text).expect("a file");
    }
    root
}

#[test]
fn a_change_that_the_tools_read_differently_is_unknown() {
    let mut files = Files(Vec::new());
    files.patch("a", "machine: {sysctls: {vm.a: '1'}}");
    let patch: &str = &files.0[0].to_string();
    files.spec("a")["target"] = json!({"selector": {"matchLabels": {"rack": "r1"}}});
    let racked: &str = &files.text();
    let skipped: &str = &format!("# +argocd:skip-file-rendering\n{patch}");
    let secret = "{apiVersion: v1, kind: Secret, metadata: {name: bundle}}";
    let plain = (TOP, "resources: [prod.yaml]");
    let placed = (TOP, "resources: [prod.yaml]\nnamespace: ichor-system");
    let labelled = (
        TOP,
        "resources: [prod.yaml, a.yaml]\nlabels: [{pairs: {rack: r1}}]",
    );
    // A name, the files of both sides, of OLD and of NEW, whether a machine may change, and a part of the output.
    #[rustfmt::skip]
    let rows = [
        ("a subfolder", vec![], vec![("a.yaml", patch)], vec![("more/a.yaml", patch)], false, "recurse: true"),
        ("JSON", vec![], vec![("a.yaml", patch)], vec![("a.json", patch)], true, "a.json, because Flux finds only"),
        ("a Secret", vec![], vec![("a.yaml", secret)], vec![("a.YAML", secret)], true, "a.YAML, because Flux finds only"),
        ("unchanged JSON", vec![("a.json", patch)], vec![], vec![("renovate.json", "{}")], false, ""),
        ("listed JSON", vec![], vec![("a.yaml", patch)], vec![("a.json", patch), (TOP, "resources: [prod.yaml, a.json]")], false, ""),
        ("ignored", vec![("a.yaml", patch)], vec![], vec![(".sourceignore", "a.yaml")], true, "a.yaml, because a .sourceignore"),
        ("ignored from above", vec![("../.sourceignore", "old/")], vec![("a.yaml", patch)], vec![("old/a.yaml", patch)], true, ".sourceignore"),
        ("others are ignored", vec![], vec![], vec![("../.sourceignore", "/*\n!/prod")], false, ""),
        ("hidden", vec![], vec![], vec![(".archive/a.yaml", patch)], true, "apply hidden files"),
        ("hidden and unlisted", vec![plain], vec![], vec![(".archive/a.yaml", patch)], false, ""),
        ("unlisted below", vec![(BELOW, "resources: []")], vec![], vec![("more/a.yaml", patch)], true, "Argo CD ignores"),
        ("skipped", vec![], vec![("a.yaml", patch)], vec![("a.yaml", skipped)], true, "only Argo CD skips"),
        ("Jsonnet", vec![], vec![], vec![("a.jsonnet", "[]")], true, "Jsonnet"),
        ("another namespace", vec![], vec![placed], vec![(TOP, "resources: [prod.yaml]\nnamespace: talos")], true, "another namespace"),
        ("no namespace", vec![], vec![placed], vec![plain], true, "the namespace of the objects"),
        ("Ichor's namespace", vec![], vec![plain], vec![placed], false, ""),
        ("a component", vec![(TOP, "resources: [prod.yaml]\ncomponents: [../c]"), ("../c/Kustomization", "kind: Component\npatches: [{path: p.yaml}]")],
            vec![("../c/p.yaml", "a: 1")], vec![("../c/p.yaml", "a: 2")], true, "p.yaml, because Ichor cannot follow"),
        ("a generator", vec![(TOP, "resources: [prod.yaml]\nsecretGenerator: [{name: a, files: [patch=../a.txt]}]")],
            vec![("../a.txt", "1")], vec![("../a.txt", "2")], true, "a.txt, because"),
        ("another project", vec![(BELOW, "namePrefix: a")], vec![], vec![("more/a.yaml", "kind: Pod")], false, ""),
        ("labels keep the list", vec![("a.yaml", patch)], vec![(TOP, "resources: [prod.yaml]\nlabels: [{pairs: {rack: r1}}]")], vec![labelled], true, "+ machine.sysctls"),
        ("labels select", vec![("a.yaml", racked)], vec![], vec![labelled], true, "+ machine.sysctls"),
        ("no build", vec![], vec![plain], vec![(TOP, "resources: [prod.yaml, gone.yaml]")], true, "\n\nunknown: a kustomization does not build"),
    ];
    for (name, both, old, new, differs, part) in rows {
        let old = repository(&[both.clone(), old].concat());
        let new = repository(&[both, new].concat());
        let report = compare_with(
            State::of_paths,
            &[old.path().join("prod")],
            &[new.path().join("prod")],
        )
        .expect(name);
        let output = text(&report);
        assert!(
            report.differs() == differs && !report.has_errors() && output.contains(part),
            "{name}: {output}"
        );
        assert_ne!(output.contains("No machine changes"), differs, "{name}");
    }
}

#[tokio::test]
async fn a_kustomization_that_cannot_build_is_a_warning() {
    #[rustfmt::skip]
    let rows = [
        ("resources: [prod.yaml, 'https://example.com/a']\nnamePrefix: a", ("a.txt", ""), ""),
        ("resources: [prod.yaml, gone]\nnamePrefix: a", ("a.txt", ""), "gone is missing"),
        ("resource: [prod.yaml]", ("a.txt", ""), "is unknown"),
        ("apiVersion: kustomize.config.k8s.io/v1\nresources: [prod.yaml]", ("a.txt", ""), "apiVersion must be"),
        ("kind: kustomization\nresources: [prod.yaml]", ("a.txt", ""), "kind must be"),
        ("resources: [a.yaml]", ("a.yaml", "replicas: 1"), "lacks kind or metadata.name"),
        ("resources: [a.yaml]", ("a.yaml", "kind: Pod"), "lacks kind or metadata.name"),
        ("resources: [a.yaml]", ("a.yaml", "kind: List\n---\n{}\n---\n"), ""),
        ("resources: [prod.yaml]", ("../.sourceignore", "prod.yaml"), "a .sourceignore hides"),
        ("resources: [prod.yaml]", ("../.sourceignore", "p[ab].yaml"), ""),
        ("resources: [prod.yaml]", ("../.sourceignore", "p[qr]od.yaml"), "a .sourceignore hides"),
        ("resources: [prod.yaml]", ("../.sourceignore", "prod/"), ""),
        ("resources: prod.yaml", ("a.txt", ""), "not a list"),
        ("resources: [prod.yaml]", ("Kustomization", ""), "a second one"),
        ("resources: [prod.yaml, more]", ("more/a.yaml", ""), "has no kustomization"),
        ("resources: [prod.yaml, more]", (BELOW, "resources:"), "it is empty"),
        ("resources: [prod.yaml, more]", (BELOW, "resources: [..]"), "already included"),
        ("components: [../c]", ("../c/Kustomization", "patches: [{path: p.yaml}]"), "p.yaml is missing"),
    ];
    for (top, other, want) in rows {
        let root = repository(&[(TOP, top), other, ("prod.yaml", "")]);
        let sources = validate::read(&[root.path().join("prod")]).expect("files");
        let report = validate::validate(&sources, Settings::new(NAMESPACE))
            .await
            .expect("a report");
        assert!(
            report.count(Severity::Warning) == usize::from(!want.is_empty())
                && report
                    .findings
                    .iter()
                    .all(|finding| finding.text.contains(want)),
            "{top}: {report:#?}"
        );
    }
}
