//! Confirmations that an operation requires before it wipes anything (record 0095).

use super::Facts;
use crate::review::field::FieldError;
use ichor_core::operations::Request;
use ichor_core::operations::preflight::{check_accepted_setting, check_confirmed_claim};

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
    let mut entries = facts
        .spec()
        .into_iter()
        .flat_map(|it| &it.confirm_data_loss);
    Vec::from_iter(entries.find_map(|entry| {
        let why = check_confirmed_claim(entry).err()?;
        Some(FieldError::invalid("spec.confirmDataLoss", entry, why))
    }))
}

/// Refuses an entry of `spec.accept` that can match no finding.
pub(super) fn accepted_settings(facts: &Facts) -> Vec<FieldError> {
    let mut entries = facts.spec().into_iter().flat_map(|spec| &spec.accept);
    Vec::from_iter(entries.find_map(|entry| {
        let why = check_accepted_setting(entry).err()?;
        let why = format!("{why}. PVCs belong in spec.confirmDataLoss");
        Some(FieldError::invalid("spec.accept", &entry.setting, why))
    }))
}
