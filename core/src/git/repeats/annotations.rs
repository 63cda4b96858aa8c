//! Keeps annotations that request one action out of applied files, if a repeat does harm
//! [git-repeats-nothing].
//!
//! The controller removes such an annotation when it has acted (record 0095), so each apply would set
//! it again.

use super::Harm;
use crate::common::schema::Mistake;
use ichor_crds::{BACKUP_NOW, OperationKind, RETRY, YES, is_object_name};
use serde::Deserialize as _;
use serde_json::Value;

/// An action that a file may not request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OneTimeAction {
    /// Another Bootstrap of a TalosCluster.
    Bootstrap,
    /// The retry of a wipe or a restore, whose failure nobody would have looked at.
    RetryOfWipe,
    /// A snapshot of a TalosEtcdBackup.
    Snapshot,
}

impl OneTimeAction {
    /// Returns `None` for a kind of operation whose steps are safe to repeat.
    pub fn retry_of(kind: OperationKind) -> Option<Self> {
        (Harm::of(kind) == Some(Harm::Wipe)).then_some(Self::RetryOfWipe)
    }

    /// Returns the annotation that requests the action.
    pub fn annotation(self) -> &'static str {
        match self {
            Self::Bootstrap | Self::RetryOfWipe => RETRY,
            Self::Snapshot => BACKUP_NOW,
        }
    }

    /// Returns the refusal for the object with this name and namespace.
    pub fn refusal(self, name: &str, namespace: &str) -> Mistake {
        let (effect, resource) = match self {
            Self::Bootstrap => ("may bootstrap etcd again", "taloscluster"),
            Self::RetryOfWipe => (
                "would run a failed step of the wipe or restore again",
                "talosoperation",
            ),
            Self::Snapshot => (
                "would take a snapshot, until the retention has deleted all older ones",
                "talosetcdbackup",
            ),
        };
        let annotation = self.annotation();
        // The name of a file is not validated yet, and `generateName` leaves none.
        let name = if is_object_name(name) { name } else { "NAME" };
        let text = format!(
            "may not be set in an applied file, because every apply {effect}. Remove it from the file. To request it once: kubectl annotate {resource} {name} -n {namespace} {annotation}={YES}"
        );
        Mistake::new(format!("metadata.annotations[{annotation}]"), text)
    }
}

/// Returns the refusal that admission gives when this file is applied in `namespace`, if any.
pub fn refusal_of_file(file: &Value, namespace: &str) -> Option<Mistake> {
    let action = match file["kind"].as_str()? {
        "TalosCluster" => OneTimeAction::Bootstrap,
        "TalosOperation" => {
            OneTimeAction::retry_of(OperationKind::deserialize(&file["spec"]["kind"]).ok()?)?
        }
        "TalosEtcdBackup" => OneTimeAction::Snapshot,
        _ => return None,
    };
    let is_requested = file["metadata"]["annotations"][action.annotation()] == YES;
    let name = file["metadata"]["name"].as_str().unwrap_or_default();
    is_requested.then(|| action.refusal(name, namespace))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_file_may_not_request_a_bootstrap_the_retry_of_a_wipe_or_a_snapshot() {
        for (kind, operation, value, want) in [
            ("TalosCluster", "", "true", true),
            ("TalosCluster", "", "false", false),
            ("TalosOperation", "reset", "true", true),
            ("TalosOperation", "etcdRestore", "true", true),
            ("TalosOperation", "reboot", "true", false),
            ("TalosEtcdBackup", "", "true", true),
            ("TalosMachine", "", "true", false),
        ] {
            let file = json!({"kind": kind, "metadata": {"annotations": {RETRY: value, BACKUP_NOW: value}}, "spec": {"kind": operation}});
            let refusal = refusal_of_file(&file, "ichor-system");
            assert_eq!(refusal.is_some(), want, "{file}");
        }
    }
}
