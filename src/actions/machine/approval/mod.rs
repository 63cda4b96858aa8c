//! Approves and rejects machines with the rights of the user.

mod fingerprint;
mod installation;
mod joining;
mod plan;
mod rows;
#[cfg(test)]
mod tests;

pub(crate) use fingerprint::{MIN_TYPED_CHARS, confirms_fingerprint, fingerprint};
pub(crate) use installation::Installation;
pub(crate) use joining::{Joining, joining};
pub use plan::ApprovalRequest;
pub(crate) use plan::{Approval, describe as describe_disk, name_server};
pub(crate) use rows::{device_rows, hardware_rows};

use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::{merge, siblings};
use ichor_crds::TalosMachine;
use installation::disks;
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};

/// Maximum number of attempts while the status of the machine changes.
const ATTEMPTS: u32 = 10;

/// Writes an approval that a person has confirmed. Fails if the machine or its hardware has changed since it was shown
/// [approve-what-was-shown].
pub async fn approve(
    client: &Client,
    machine: &TalosMachine,
    request: &ApprovalRequest,
    confirmed: &Approval,
) -> Result<TalosMachine, ActionError> {
    let (machines, name) = (siblings(client, machine), machine.name_any());
    let mut seen = machine.clone();
    for _ in 0..ATTEMPTS {
        let patch = approval_patch(&seen, confirmed).map_err(kube::Error::SerdeError)?;
        match merge(client, machine, patch, "approving the machine").await {
            Err(ActionError::Kube(kube::Error::Api(status))) if status.is_conflict() => {}
            answer => return answer,
        }
        seen = bounded("reading the machine", machines.get(&name)).await?;
        let is_same = request.plan(&seen).ok().as_ref() == Some(confirmed)
            // They determine on which disks Talos creates volumes.
            && (seen.labels(), disks(&seen)) == (machine.labels(), disks(machine));
        if !is_same {
            return Err(ActionError::Changed(format!("talosmachine/{name}")));
        }
    }
    Err(ActionError::Contended {
        object: format!("talosmachine/{name}"),
        attempts: ATTEMPTS,
    })
}

/// Rejects a machine, so that Ichor does nothing with it.
pub(crate) async fn reject(
    client: &Client,
    machine: &TalosMachine,
) -> Result<TalosMachine, ActionError> {
    let patch =
        json!({"metadata": {"uid": machine.metadata.uid}, "spec": {"approval": "Rejected"}});
    merge(client, machine, patch, "rejecting the machine").await
}

/// Returns the merge patch for the approval. The API server accepts it only for the version that was seen.
fn approval_patch(seen: &TalosMachine, confirmed: &Approval) -> serde_json::Result<Value> {
    let [old, new] = [&seen.spec, &confirmed.spec].map(serde_json::to_value);
    Ok(json!({
        "metadata": {"uid": seen.metadata.uid, "resourceVersion": seen.metadata.resource_version},
        "spec": changes(&old?, &new?),
    }))
}

/// Returns the merge patch (RFC 7386) from one value to another. Fields that this version does not know are in neither, so they stay.
fn changes(old: &Value, new: &Value) -> Value {
    let (Some(old), Some(new)) = (old.as_object(), new.as_object()) else {
        return new.clone();
    };
    let removed = old.keys().filter(|key| !new.contains_key(*key));
    let removed = removed.map(|key| (key.clone(), Value::Null));
    let set = new.iter().filter_map(|(key, value)| match old.get(key) {
        Some(same) if same == value => None,
        Some(old) => Some((key.clone(), changes(old, value))),
        None => Some((key.clone(), value.clone())),
    });
    removed.chain(set).collect()
}
