//! Finds entries of `machine.files` that Talos's validator accepts, but with which every boot
//! fails.
//!
//! The rules come from `WriteUserFiles` in
//! `internal/app/machined/pkg/runtime/v1alpha1/v1alpha1_sequencer_tasks.go`.

use super::{Finding, Weight, shown};
use crate::Allowed;
use crate::config::{Config, Document};
use crate::settings::network::items;
use crate::talos::kinds::effects::CRI_FILE;

const STATIC_POD_DIRECTORY: &str = "/etc/kubernetes/manifests";

/// Returns the paths of the files that a configuration creates in the directory of static Pods.
pub fn static_pod_files(config: &Config) -> impl Iterator<Item = &str> {
    config
        .documents()
        .iter()
        .filter(|document| document.id.is_main())
        .flat_map(|main| items(&main.value()["machine"]["files"]))
        .filter(|file| file["op"] == "create")
        .filter_map(|file| file["path"].as_str())
        .filter(|path| is_static_pod(path))
}

pub(super) fn check(main: &Document, allowed: &Allowed, found: &mut Vec<Finding>) {
    for file in items(&main.value()["machine"]["files"]) {
        let path = file["path"].as_str().unwrap_or_default();
        let problem = match file["op"].as_str() {
            Some("create") if is_static_pod(path) => {
                if !allowed.has("machine.files") {
                    found.push(static_pod_finding(path));
                }
                continue;
            }
            Some("create") if !may_create(path) => {
                "is outside /var; create it below /var, use op: overwrite for an existing file, or machine.pods for a static Pod"
            }
            Some("create" | "overwrite" | "append") => continue,
            _ => "has no valid op; use create, overwrite or append",
        };
        found.push(Finding::invalid(format!(
            "machine.files: Talos would not boot, because {} {problem}",
            shown(path)
        )));
    }
}

fn is_static_pod(path: &str) -> bool {
    path.rsplit_once('/')
        .is_some_and(|(directory, _)| directory == STATIC_POD_DIRECTORY)
}

/// Reports a file in the directory of static Pods. Talos 1.10 to 1.13 write the files before
/// `/etc/kubernetes` is writable. The finding is only advice, because a configuration does not say
/// which release of Talos will run it. Callers that know the release refuse [`static_pod_files`].
fn static_pod_finding(path: &str) -> Finding {
    let text = format!(
        "machine.files: Talos 1.10 to 1.13 would not boot with {}; declare a static Pod in machine.pods",
        shown(path)
    );
    Finding {
        text,
        weight: Weight::Advice,
    }
}

fn may_create(path: &str) -> bool {
    let top_directory = path.trim_start_matches('/').split('/').next();
    top_directory == Some("var") || path == CRI_FILE
}
