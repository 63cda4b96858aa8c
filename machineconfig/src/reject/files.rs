//! Files that Talos's validator accepts, although the machine then fails every boot (`WriteUserFiles` in
//! `internal/app/machined/pkg/runtime/v1alpha1/v1alpha1_sequencer_tasks.go`).

use super::{Finding, shown};
use crate::config::Document;
use crate::effects::CRI_FILE;
use crate::network::items;

const MANIFESTS: &str = "/etc/kubernetes/manifests";

pub(super) fn check(main: &Document, found: &mut Vec<Finding>) {
    for file in items(&main.value()["machine"]["files"]) {
        let path = file["path"].as_str().unwrap_or_default();
        let problem = match file["op"].as_str() {
            Some("create") if !may_create(path) => format!(
                "is outside /var; create it below /var or in {MANIFESTS}, or use op: overwrite for an existing file"
            ),
            Some("create" | "overwrite" | "append") => continue,
            _ => "has no valid op; use create, overwrite or append".to_owned(),
        };
        found.push(Finding::invalid(format!(
            "machine.files: Talos would not boot, because {} {problem}",
            shown(path)
        )));
    }
}

fn may_create(path: &str) -> bool {
    let directory = path.rsplit_once('/').map(|(directory, _)| directory);
    let first = path.trim_start_matches('/').split('/').next();
    first == Some("var") || directory == Some(MANIFESTS) || path == CRI_FILE
}
