//! Determines who has created, edited or decided about an object: a user, a service account, or a
//! policy of the cluster.

use ichor_crds::{
    AUTOMATIC, DECIDED_AT, DECIDED_BY, EDITED_AT, EDITED_BY, EDITED_FIELDS, REQUESTED_BY,
};
use k8s_openapi::jiff::Timestamp;
use kube::core::ObjectMeta;

/// The beginning of the name of each shutdown that `spec.powerCut` creates.
pub(crate) const POWER_CUT_PREFIX: &str = "power-cut-";

/// The field manager of the controller, which is the same under any user name.
pub const CONTROLLER_MANAGER: &str = "ichor-controller";

/// Who has created an object. The names are not escaped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester<'a> {
    /// The controller, for `spec.powerCut`.
    PowerCutPolicy,
    /// The controller, for another policy of the cluster.
    ClusterPolicy,
    /// Another service account, by its name without the namespace.
    ServiceAccount(&'a str),
    /// Any other user.
    User(&'a str),
}

impl<'a> Requester<'a> {
    /// Returns the requester that the admission webhook recorded in the object.
    ///
    /// Anybody can copy the label that marks a policy's operation, so the label is ignored if the
    /// recorded user is not a service account. The shutdown for a power cut skips the webhook. It
    /// has no recorded user, and is recognised by its label and name.
    pub fn of(metadata: &'a ObjectMeta) -> Option<Self> {
        let is_automatic = metadata
            .labels
            .as_ref()
            .is_some_and(|labels| labels.contains_key(AUTOMATIC));
        let name = metadata.name.as_deref().unwrap_or_default();
        let is_for_power_cut = is_automatic && name.starts_with(POWER_CUT_PREFIX);
        let Some(user) = recorded_user(metadata) else {
            return is_for_power_cut.then_some(Self::PowerCutPolicy);
        };
        Some(match Self::named(user) {
            Self::ServiceAccount(_) if is_for_power_cut => Self::PowerCutPolicy,
            Self::ServiceAccount(_) if is_automatic => Self::ClusterPolicy,
            other => other,
        })
    }

    /// Returns the user or the service account with this Kubernetes user name.
    pub fn named(user: &'a str) -> Self {
        let account = user
            .strip_prefix("system:serviceaccount:")
            .and_then(|account| account.split_once(':'));
        match account {
            Some((_namespace, name)) => Self::ServiceAccount(name),
            None => Self::User(user),
        }
    }

    /// Returns the requester as a part of a sentence, such as `service account flux`.
    pub fn in_words(self) -> String {
        match self {
            Self::PowerCutPolicy => "the power-cut policy".to_owned(),
            Self::ClusterPolicy => "the cluster's policy".to_owned(),
            Self::ServiceAccount(name) => format!("service account {name}"),
            Self::User(name) => name.to_owned(),
        }
    }
}

/// Who has done something to an object, and when, as admission has recorded it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp<'a> {
    /// The Kubernetes user name. It is not escaped.
    pub by: &'a str,
    /// The time of the request.
    pub at: Timestamp,
}

impl<'a> Stamp<'a> {
    /// Returns the last edit of a declaration's spec.
    pub fn of_edit(metadata: &'a ObjectMeta) -> Option<Self> {
        Self::read(metadata, EDITED_BY, EDITED_AT)
    }

    /// Returns the approval of a machine, the confirmation of a reclaim, or the last resume of an
    /// operation.
    pub fn of_decision(metadata: &'a ObjectMeta) -> Option<Self> {
        Self::read(metadata, DECIDED_BY, DECIDED_AT)
    }

    fn read(metadata: &'a ObjectMeta, user_key: &str, time_key: &str) -> Option<Self> {
        let annotations = metadata.annotations.as_ref()?;
        Some(Self {
            by: annotations.get(user_key)?,
            at: annotations.get(time_key)?.parse().ok()?,
        })
    }
}

/// Whether the last edit of a declaration has changed this field of its spec, or has set this annotation.
pub(crate) fn has_edited(metadata: &ObjectMeta, field: &str) -> bool {
    let fields = metadata
        .annotations
        .as_ref()
        .and_then(|all| all.get(EDITED_FIELDS));
    fields.is_some_and(|fields| fields.split(',').any(|edited| edited == field))
}

/// Returns the Kubernetes user name of an object's creator, for machine-readable output.
///
/// The shutdown for a power cut has no recorded user. It is attributed to the controller, because
/// nobody else can create an operation that skips the webhook.
pub fn user_name(metadata: &ObjectMeta) -> Option<String> {
    if let Some(user) = recorded_user(metadata) {
        return Some(user.to_owned());
    }
    let namespace = metadata.namespace.as_deref()?;
    (Requester::of(metadata) == Some(Requester::PowerCutPolicy))
        .then(|| format!("system:serviceaccount:{namespace}:ichor-controller"))
}

fn recorded_user(metadata: &ObjectMeta) -> Option<&str> {
    Some(metadata.annotations.as_ref()?.get(REQUESTED_BY)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_shutdown_for_a_power_cut_has_a_requester_without_admission() {
        const ICHOR: Option<&str> = Some("system:serviceaccount:lab:ichor-controller");
        const ALICE: Option<&str> = Some("alice");
        // The name, the label, the recorded user, the expected words, and the expected user name.
        #[rustfmt::skip]
        let cases = [
            ("power-cut-1", AUTOMATIC, None, Some("the power-cut policy"), ICHOR),
            ("power-cut-1", AUTOMATIC, ICHOR, Some("the power-cut policy"), ICHOR),
            ("power-cut-1", AUTOMATIC, ALICE, ALICE, ALICE),
            ("power-cut-1", "other", None, None, None),
            ("reboot-1", AUTOMATIC, None, None, None),
            ("reboot-1", AUTOMATIC, ICHOR, Some("the cluster's policy"), ICHOR),
            ("reboot-1", "other", ICHOR, Some("service account ichor-controller"), ICHOR),
        ];
        for (name, label, recorded, words, user) in cases {
            let annotations = recorded.map(|user| json!({REQUESTED_BY: user}));
            let metadata = json!({"name": name, "namespace": "lab", "labels": {label: "true"}, "annotations": annotations});
            let metadata: ObjectMeta = serde_json::from_value(metadata).expect("metadata");
            let requester = Requester::of(&metadata).map(Requester::in_words);
            assert_eq!(requester.as_deref(), words, "{metadata:?}");
            assert_eq!(user_name(&metadata).as_deref(), user, "{metadata:?}");
        }
    }
}
