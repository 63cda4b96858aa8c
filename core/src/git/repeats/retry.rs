//! Keeps the annotation `retry` out of the applied file of a cluster, a wipe or a restore
//! [git-repeats-nothing].
//!
//! The controller removes the annotation when it has acted (record 0095), so each apply would set it
//! again. Nobody would have looked at the failure that it retries.

use super::Harm;
use crate::common::schema::Mistake;
use ichor_crds::{OperationKind, RETRY, YES};
use serde::Deserialize as _;
use serde_json::Value;

/// An object whose file may not request a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retried {
    /// A TalosCluster, whose retry sends another Bootstrap.
    Cluster,
    /// A TalosOperation that wipes a machine or restores etcd.
    Wipe,
}

impl Retried {
    /// Returns `None` for a kind of operation whose steps are safe to repeat.
    pub fn of_operation(kind: OperationKind) -> Option<Self> {
        (Harm::of(kind) == Some(Harm::Wipe)).then_some(Self::Wipe)
    }

    /// Returns the refusal for an object in this namespace.
    pub fn refusal(self, namespace: &str) -> Mistake {
        let (effect, resource) = match self {
            Self::Cluster => ("may bootstrap etcd again", "taloscluster"),
            Self::Wipe => (
                "would run a failed step of the wipe or restore again",
                "talosoperation",
            ),
        };
        let text = format!(
            "may not be set in an applied file, because every apply {effect}. Remove it from the file. To retry once: kubectl annotate {resource} NAME -n {namespace} {RETRY}={YES}"
        );
        Mistake::new(format!("metadata.annotations[{RETRY}]"), text)
    }
}

/// Returns the refusal that admission gives when this file is applied in `namespace`, if any.
pub fn refusal_of_file(file: &Value, namespace: &str) -> Option<Mistake> {
    if file["metadata"]["annotations"][RETRY] != YES {
        return None;
    }
    let retried = match file["kind"].as_str()? {
        "TalosCluster" => Retried::Cluster,
        "TalosOperation" => {
            Retried::of_operation(OperationKind::deserialize(&file["spec"]["kind"]).ok()?)?
        }
        _ => return None,
    };
    Some(retried.refusal(namespace))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_file_of_a_cluster_or_a_wipe_may_not_request_a_retry() {
        for (kind, operation, value, want) in [
            ("TalosCluster", "", "true", true),
            ("TalosCluster", "", "false", false),
            ("TalosOperation", "reset", "true", true),
            ("TalosOperation", "etcdRestore", "true", true),
            ("TalosOperation", "reboot", "true", false),
            ("TalosMachine", "", "true", false),
        ] {
            let file = json!({"kind": kind, "metadata": {"annotations": {RETRY: value}}, "spec": {"kind": operation}});
            let refusal = refusal_of_file(&file, "ichor-system");
            assert_eq!(refusal.is_some(), want, "{file}");
        }
    }
}
