//! A folder means what Flux makes of it.

use super::*;
use crate::actions::validate::{self, Severity};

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
    const TOP: &str = "kustomization.yaml";
    const BELOW: &str = "more/kustomization.yml";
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
