//! Merges into the files that people have.

use super::*;
use ichor_simulator::pki::{Algorithm, Authority};
use ichor_talos::Talosconfig;
use serde_json::json;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use tempfile::TempDir;

const URL: &str = "https://prod.example.com:6443";

/// Returns a new CA.
pub(super) fn ca() -> CertificateAuthority {
    let made = Authority::new(Algorithm::Ed25519, Some("talos")).expect("a CA");
    CertificateAuthority::from_pem(made.certificate.as_bytes(), made.key.as_bytes()).expect("valid")
}

fn later(hours: i64) -> Timestamp {
    crate::runtime::clock::now() + SignedDuration::from_hours(hours)
}

fn talos(ca: &CertificateAuthority, role: TalosRole, hours: i64, now: Timestamp) -> ClientConfig {
    let (endpoints, life) = (
        vec!["10.5.0.2".to_owned()],
        SignedDuration::from_hours(hours),
    );
    ClientConfig::talos(ca, "prod", endpoints, role, life, now).expect("a talosconfig")
}

fn kube(ca: &CertificateAuthority, url: &str, hours: i64) -> ClientConfig {
    let life = SignedDuration::from_hours(hours);
    ClientConfig::kubernetes(ca, "prod", url, life, later(0)).expect("a kubeconfig")
}

fn folder() -> (TempDir, PathBuf) {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("config");
    (folder, file)
}

fn stored(file: &Path) -> Value {
    serde_saphyr::from_str(&fs::read_to_string(file).expect("the file")).expect("YAML")
}

#[test]
fn a_context_is_renewed_only_if_nothing_is_lost() {
    use TalosRole::{Admin, Reader};
    let (own, other) = (ca(), ca());
    for (what, ca, role, hours, at, want) in [
        ("renewed", &own, Admin, 8, 1, "prod"),
        ("shorter", &own, Admin, 1, 1, "prod-1"),
        ("another role", &own, Reader, 24, 1, "prod-1"),
        ("after its end", &own, Reader, 1, 9, "prod"),
        ("another cluster", &other, Admin, 8, 9, "prod-1"),
    ] {
        let mut document = Value::Null;
        let first = talos(&own, Admin, 8, later(0));
        first.add(&mut document, &[], later(0)).expect("added");
        assert_eq!(document["contexts"]["prod"]["nodes"], json!(["10.5.0.2"]));
        document["contexts"]["prod"]["nodes"] = json!(["10.5.0.7"]);
        let before = document["contexts"]["prod"].clone();
        let second = talos(ca, role, hours, later(at));
        let (name, _) = second.add(&mut document, &[], later(at)).expect("added");
        assert_eq!(
            (&*name, &document["context"]),
            (want, &json!(want)),
            "{what}"
        );
        let after = &document["contexts"]["prod"];
        assert_eq!(*after == before, want != "prod", "{what}");
        assert_eq!(after["nodes"], before["nodes"], "{what}");
    }
}

#[test]
fn other_contexts_of_a_talosconfig_survive() {
    let text = "\u{feff}# mine\r\ncontext: omni\r\ncontexts:\r\n  prod:\r\n  2024: {endpoints: [no], future: [1, true]}\r\n  \
        omni: {auth: {basic: {username: on, password: 0123}}, cluster: \"1.10\"}\r\n";
    let (_folder, file) = folder();
    fs::write(&file, text).expect("written");
    let config = talos(&ca(), TalosRole::Reader, 8, later(0));
    let merged = config.merge_into(Some(&file), later(0)).expect("merged");
    assert_eq!(merged.context, "prod-1");
    let mut contexts = stored(&file)["contexts"].take();
    contexts["prod-1"].take();
    let want = json!({
        "prod": null, "prod-1": null, "2024": {"endpoints": ["no"], "future": [1, true]},
        "omni": {"auth": {"basic": {"username": "on", "password": "0123"}}, "cluster": "1.10"},
    });
    assert_eq!(contexts, want);
    let parsed = Talosconfig::parse(&fs::read_to_string(&file).expect("text")).expect("parsed");
    parsed.context(None).expect("a credential");
}

#[test]
fn other_entries_of_a_kubeconfig_survive() {
    let theirs = json!({
        "current-context": "admin@prod", "preferences": {"colors": true},
        "clusters": [{"name": "prod", "cluster": {"server": URL, "certificate-authority": "ca.crt"}}],
        "users": [{"name": "admin@prod", "user": {"exec": {"command": "./login", "args": ["yes", "1e3", "0x10", "12:30"]}}}],
        "contexts": [{"name": "admin@prod", "context": {"cluster": "prod", "user": "admin@prod"}}],
    });
    let (_folder, file) = folder();
    fs::write(&file, theirs.to_string()).expect("written");
    let ca = ca();
    for hours in [8, 9] {
        let merged = kube(&ca, URL, hours).merge_into(Some(&file), later(0));
        let merged = merged.expect("merged");
        assert_eq!(
            (&*merged.context, merged.is_current),
            ("admin@prod-1", false)
        );
    }
    let mut now = stored(&file);
    let added = json!({"cluster": "prod-1", "user": "admin@prod-1"});
    assert_eq!(now["contexts"][1]["context"], added);
    for list in ["clusters", "users", "contexts"] {
        now[list].as_array_mut().expect("a list").pop();
    }
    for (field, value) in theirs.as_object().expect("fields") {
        assert_eq!(&now[field], value);
    }
}

#[test]
fn a_kubeconfig_context_hides_and_replaces_no_other() {
    let (own, other) = (ca(), ca());
    let mut first = Value::Null;
    let added = kube(&own, URL, 8).add(&mut first, &[], later(0));
    assert_eq!(added.expect("added"), ("admin@prod".to_owned(), true));
    first["contexts"][0]["context"]["namespace"] = "mine".into();
    let moved = "https://10.5.0.1:6443";
    for (what, config, want) in [
        ("renewed", kube(&own, URL, 9), "admin@prod"),
        ("shorter", kube(&own, URL, 1), "admin@prod-1"),
        ("another CA", kube(&other, URL, 9), "admin@prod-1"),
        ("another address", kube(&own, moved, 9), "admin@prod-1"),
    ] {
        let mut document = first.clone();
        let added = config.add(&mut document, &[], later(0)).expect("added");
        let is_renewed = want == "admin@prod";
        assert_eq!(added, (want.to_owned(), is_renewed), "{what}");
        assert_eq!(
            document["users"][0] != first["users"][0],
            is_renewed,
            "{what}"
        );
        for list in ["clusters", "contexts"] {
            assert_eq!(document[list][0], first[list][0], "{what}");
        }
    }
    // The first one is a later file in KUBECONFIG.
    let mut document = Value::Null;
    let added = kube(&own, URL, 9).add(&mut document, &[first], later(0));
    assert_eq!(added.expect("added"), ("admin@prod-1".to_owned(), false));
    assert_eq!(document["clusters"][0]["name"], "prod-1");
    assert_eq!(document.get("current-context"), None);
}

#[test]
fn symbolic_links_stay_and_only_the_owner_can_read_the_key() {
    let (folder, link) = folder();
    let target = folder.path().join("dotfiles/kube/config");
    symlink("second", &link).expect("a link");
    symlink("dotfiles/kube/config", folder.path().join("second")).expect("a link");
    // The target is missing at first, and then readable by everybody.
    for _ in 0..2 {
        let merged = kube(&ca(), URL, 8).merge_into(Some(&link), later(0));
        merged.expect("merged");
        assert!(link.is_symlink());
        let mode = target.metadata().expect("the target").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        fs::set_permissions(&target, fs::Permissions::from_mode(0o644)).expect("changed");
    }
    assert_eq!(stored(&target)["contexts"][1]["name"], "admin@prod-1");
}

#[test]
fn commands_at_the_same_time_keep_all_contexts() {
    let (_folder, file) = folder();
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let merged = kube(&ca(), URL, 8).merge_into(Some(&file), later(0));
                merged.expect("merged");
            });
        }
    });
    assert_eq!(stored(&file)["users"].as_array().map(Vec::len), Some(8));
}

#[test]
fn a_wrong_file_is_not_changed_and_not_shown() {
    let ca = ca();
    let (talos, kube) = (talos(&ca, TalosRole::Admin, 8, later(0)), kube(&ca, URL, 8));
    for (config, text, want) in [
        (&talos, "contexts: [{name: hunter2}]", "not a talosconfig"),
        (&talos, "machine: {token: hunter2}", "not a talosconfig"),
        (&talos, "contexts: {a: {key: hunter2}, a: {}}", "(line 1)"),
        (&kube, "contexts: {a: {key: hunter2}}", "not a kubeconfig"),
        (&kube, "{kind: Secret, data: hunter2}", "not a kubeconfig"),
        (&kube, "users: [hunter2]", "not a kubeconfig"),
        (&kube, "kind: Config\nusers: [hunter2", "not a valid YAML"),
        (&kube, "hunter2", "not a valid YAML"),
        (&kube, "users: []\n---\nusers: []", "several YAML documents"),
    ] {
        let (_folder, file) = folder();
        fs::write(&file, text).expect("written");
        let error = config.merge_into(Some(&file), later(0)).expect_err(text);
        let error = format!("{error:#}");
        assert!(
            error.contains(want) && !error.contains("hunter2"),
            "{error}"
        );
        assert_eq!(fs::read_to_string(&file).expect("text"), text);
    }
    let (folder, _) = folder();
    let error = kube.merge_into(Some(folder.path()), later(0));
    assert!(format!("{:#}", error.expect_err("a folder")).contains("not a regular file"));
}
