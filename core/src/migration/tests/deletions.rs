//! Deletes each old field, and compares the result with the answers of Talos's library (`deletions.json`). See "Answers of Talos" in
//! `docs/development.md`.

use super::judge::{check, render};
use super::{cluster_file, file, moved, options};
use crate::config::configuration::hash;
use crate::migration::table::{Fate, TABLE};
use serde_json::{Value, json};

/// The fields that the new format cannot omit, each with the accessor that changes.
#[rustfmt::skip]
const FORCED: [(&str, &str); 3] = [
    ("cluster.clusterName", "K8sClusterConfig.ClusterName"),
    ("cluster.proxy.image", "K8sProxyConfig.Image"),
    ("machine.kubelet.disableManifestsDirectory", "K8sKubeletConfig.DisableManifestsDirectory"),
];

/// An answer lists only the differences that a move without patches does not have.
#[test]
fn a_deletion_is_refused_or_leaves_what_talos_read_before() {
    let answers: Value = serde_json::from_str(include_str!("deletions.json")).expect("JSON");
    let folder = std::env::var_os("ICHOR_CONFIGS").map(std::path::PathBuf::from);
    let fields = TABLE
        .iter()
        .filter(|(_, fate)| !matches!(fate, Fate::Stays | Fate::Owned));
    for (path, _) in fields {
        let keys = path.rsplit('.');
        let patch = keys.fold(
            json!({"$patch": "delete"}),
            |value, key| json!({ key: value }),
        );
        let before = cluster_file("v1.13", &[&patch.to_string()]);
        let (files, report) = moved(&[file("all.yaml", &before)], &options(&[]));
        // Admission refuses what a spec sets, but a plain file may have it.
        let is_in_spec = path.ends_with("Subnets") || path.ends_with("dnsDomain");
        if !report.refusals.is_empty() || is_in_spec {
            assert!(
                folder.is_some() || answers.get(path).is_none(),
                "{path}: {:?}",
                report.refusals
            );
            continue;
        }
        let mut all = String::new();
        for role in ["controlplane", "worker"] {
            for (when, text) in [("before", &before), ("after", &files[0].text)] {
                let config = render(text, role);
                if let Some(folder) = &folder {
                    let name = format!("{path}-{role}.{when}.yaml");
                    std::fs::write(folder.join(name), &config).expect("a file");
                }
                all.push_str(&config);
            }
        }
        if folder.is_some() {
            continue;
        }
        let answer = &answers[path];
        assert_eq!(answer["sha256"], hash(&all), "{path} needs a new answer");
        assert_eq!(answer["invalid"], json!([]), "{path}");
        for role in ["controlplane", "worker"] {
            let differences = answer[role].as_array().expect("a list").iter();
            let mut differences: Vec<_> = differences.filter_map(Value::as_str).collect();
            if let Some((_, accessor)) = FORCED.iter().find(|(field, _)| field == path) {
                assert!(report.has_exceptions, "{path}");
                differences.retain(|difference| !difference.starts_with(accessor));
            }
            check(&format!("{path}-{role}"), &differences);
        }
    }
}
