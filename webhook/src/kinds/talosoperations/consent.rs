//! Confirmations that an operation requires before it wipes anything (record 0095).

use super::Facts;
use crate::review::field::FieldError;
use ichor_core::cluster::volumes::{ALL, UNKNOWN};
use ichor_core::operations::Request;
use ichor_crds::Acceptance;

/// Requires the name of the machine in `confirm`, as typed or resolved. A restore and `force` require the name of the
/// cluster.
pub(super) fn confirmation(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.created() else {
        return Vec::new();
    };
    let request = Request::of(spec);
    let cluster = &spec.cluster_ref.name;
    let mut errors = Vec::new();
    let mut check =
        |path: &'static str, text: Option<&str>, wanted: &[&str], why: String| match text {
            None => errors.push(FieldError::required(path, why)),
            Some(text) if !wanted.contains(&text) => {
                errors.push(FieldError::invalid(path, text, why));
            }
            Some(_) => {}
        };
    if let Some(node) = request.kind().node()
        && request.kind().wipes()
    {
        let own = node.machine.as_deref().unwrap_or(&node.name);
        let why = format!(
            "set it to the name of the machine, {:?}, to confirm the wipe",
            node.name
        );
        check(
            "spec.node.confirm",
            node.confirm.as_deref(),
            &[&node.name, own],
            why,
        );
        if node.force == Some(true) {
            let why = format!("set it to the name of the cluster, {cluster:?}, to confirm force");
            let text = node.confirm_cluster_name.as_deref();
            check("spec.node.confirmClusterName", text, &[cluster], why);
        }
    }
    if let Some(restore) = request.restore() {
        let why = format!(
            "set it to the name of the cluster, {cluster:?}, to confirm that its etcd data is replaced"
        );
        check(
            "spec.etcdRestore.confirm",
            Some(&restore.confirm),
            &[cluster],
            why,
        );
    }
    if let Some(block) = request.kind().replacement() {
        let why = format!(
            "set it to the name of the replaced machine, {:?}, to confirm the wipe",
            block.machine
        );
        check(
            "spec.replaceControlPlane.confirm",
            Some(&block.confirm),
            &[&block.machine],
            why,
        );
    }
    errors
}

/// Refuses an entry of `spec.confirmDataLoss` that can match no claim.
pub(super) fn claim_names(facts: &Facts) -> Vec<FieldError> {
    let is_name = |it: &str| !it.is_empty() && !it.contains(['/', '*', ',', ' ']);
    let is_valid = |entry: &str| match entry.split_once('/') {
        Some((namespace, name)) => is_name(namespace) && is_name(name),
        None => [ALL, UNKNOWN].contains(&entry),
    };
    let mut entries = facts
        .spec()
        .into_iter()
        .flat_map(|it| &it.confirm_data_loss);
    let why = "each entry must be one NAMESPACE/NAME, \"*\" for all PVCs, or \"unknown\" for PVCs that cannot be listed";
    let wrong = entries.find(|it| !is_valid(it));
    Vec::from_iter(wrong.map(|it| FieldError::invalid("spec.confirmDataLoss", it, why)))
}

/// Refuses an entry of `spec.accept` that can match no finding.
pub(super) fn accepted_settings(facts: &Facts) -> Vec<FieldError> {
    let mut entries = facts.spec().into_iter().flat_map(|spec| &spec.accept);
    let why = "the setting must be overlay, removeFromImage, lastHealthyNode, closedBudget, lastReplica, blockingPod, cephWarning, \
               failingController or tryAgain. PVCs belong in spec.confirmDataLoss";
    // `tryAgain` is for changes, and also for the reboot into a change that has failed elsewhere.
    let wrong =
        entries.find(|entry| !entry.is_for_operations() && entry.setting != Acceptance::TRY_AGAIN);
    Vec::from_iter(wrong.map(|entry| FieldError::invalid("spec.accept", &entry.setting, why)))
}
