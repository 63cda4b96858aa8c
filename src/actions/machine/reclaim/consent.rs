//! Checks and writes the consent: the UUID of the machine, and with `force` the name of the cluster (record 0136: the typed UUID is the consent).
//! There is no flag that replaces typing.

use crate::actions::api::error::ActionError;
use crate::actions::api::object::merge;
use ichor_core::config::disks::MAY_BE_READ;
use ichor_crds::text::escape;
use ichor_crds::{MachineReclaim, ReclaimInspection, SystemUuid};
use kube::Client;
use serde_json::{Value, json};

/// The input of a person after the inspection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consent {
    /// The machine's UUID.
    pub uuid: String,
    /// The name of the cluster, if `force` is set.
    pub cluster_name: Option<String>,
}

impl Consent {
    /// Returns what a person must type for this request. With `force`, it includes the name of the cluster that may lose its quorum.
    pub fn required(request: &MachineReclaim, inspection: &ReclaimInspection) -> Self {
        let name = cluster_name(request, inspection).filter(|_| request.spec.force == Some(true));
        Self {
            uuid: inspection.identity.uuid.clone(),
            cluster_name: name.map(str::to_owned),
        }
    }
}

/// Returns the merge patch that adds the consent to the request with this UID. It fails for another request with the same name.
fn consent_patch(consent: &Consent, uid: Option<&str>) -> Value {
    let mut patch = json!({"spec": {"confirmUUID": consent.uuid}});
    if let Some(name) = &consent.cluster_name {
        patch["spec"]["confirmClusterName"] = json!(name);
    }
    if let Some(uid) = uid {
        patch["metadata"] = json!({ "uid": uid });
    }
    patch
}

/// Writes the consent with the rights of the user.
pub async fn confirm_reclaim(
    client: &Client,
    request: &MachineReclaim,
    consent: &Consent,
) -> Result<MachineReclaim, ActionError> {
    let patch = consent_patch(consent, request.metadata.uid.as_deref());
    merge(client, request, patch, "confirming the request").await
}

/// Returns the sentences that a person reads before the consent.
pub fn preamble(request: &MachineReclaim, inspection: &ReclaimInspection) -> Vec<String> {
    let wiped = match inspection.wiped.as_slice() {
        [] => "STATE and EPHEMERAL".to_owned(),
        [one] => one.clone(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    };
    let mut lines = vec![format!("Everything on {wiped} will be lost. {MAY_BE_READ}")];
    if request.spec.force == Some(true) {
        lines.push(
            "With force, the machine is wiped even if etcd loses its quorum or its last control plane."
                .to_owned(),
        );
    }
    if request.spec.force_ungraceful == Some(true) {
        lines.push("Ungraceful: the machine does not leave etcd first.".to_owned());
    }
    lines
}

/// Whether the text is the machine's UUID as shown. The other byte order is a different text, so it is not accepted.
pub fn is_uuid(typed: &str, inspection: &ReclaimInspection) -> bool {
    let shown = &inspection.identity.uuid;
    match (
        typed.trim().parse::<SystemUuid>(),
        shown.parse::<SystemUuid>(),
    ) {
        (Ok(typed), Ok(shown)) => typed == shown,
        _ => !shown.is_empty() && typed.trim().eq_ignore_ascii_case(shown),
    }
}

/// Whether the text is the name of the cluster as shown: hidden characters as escapes (`\u{202e}`), and any white space for any other,
/// because they look the same on a terminal.
pub fn is_cluster_name(typed: &str, name: &str) -> bool {
    let typed = escape(typed.trim());
    !typed.is_empty() && typed.split_whitespace().eq(name.split_whitespace())
}

/// Returns the name of the cluster that must be typed with `force`: the one that the inspection requires, or else the name of the
/// TalosCluster, or the name that the machine reports.
fn cluster_name<'a>(
    request: &'a MachineReclaim,
    inspection: &'a ReclaimInspection,
) -> Option<&'a str> {
    let cluster_ref = request
        .spec
        .cluster_ref
        .as_ref()
        .map(|cluster| &cluster.name);
    let needed = inspection.cluster_name_needed.as_ref();
    needed
        .or(inspection.managed_cluster.as_ref())
        .or(inspection.cluster_name.as_ref())
        .or(cluster_ref)
        .map(String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::{LocalReference, MachineIdentity, MachineReclaimSpec};

    fn inspection() -> ReclaimInspection {
        ReclaimInspection {
            identity: MachineIdentity {
                uuid: "4c4c4544-0042-3510-8052-b4c04f463133".to_owned(),
                ..MachineIdentity::default()
            },
            wiped: vec!["STATE".to_owned(), "EPHEMERAL".to_owned()],
            ..ReclaimInspection::default()
        }
    }

    #[test]
    fn only_the_uuid_as_shown_is_accepted() {
        for (typed, want) in [
            ("4c4c4544-0042-3510-8052-b4c04f463133", true),
            ("  4C4C4544-0042-3510-8052-B4C04F463133\r", true),
            ("4c4c4544-0042-3510-8052-b4c04f463134", false),
            // The same UUID in the other byte order.
            ("44454c4c-4200-1035-8052-b4c04f463133", false),
            ("4c4c4544", false),
            ("yes", false),
            ("", false),
        ] {
            assert_eq!(is_uuid(typed, &inspection()), want, "{typed:?}");
        }
        assert!(!is_uuid("", &ReclaimInspection::default()));
    }

    #[test]
    fn a_name_is_typed_as_it_is_shown() {
        for (typed, name, want) in [
            ("prod\r", "prod", true),
            ("Prod", "prod", false),
            ("", "prod", false),
            ("", " ", false),
            // Hidden characters, as escapes and unchanged.
            (r"lab\u{202e}1", r"lab\u{202e}1", true),
            ("lab\u{202e}1", r"lab\u{202e}1", true),
            ("lab1", r"lab\u{202e}1", false),
            // Different white space looks the same.
            ("my lab", "my\u{a0} lab ", true),
            ("mylab", "my lab", false),
        ] {
            assert_eq!(is_cluster_name(typed, name), want, "{typed:?} {name:?}");
        }
    }

    #[test]
    fn force_asks_for_the_name_of_the_machines_cluster() {
        let spec = MachineReclaimSpec {
            cluster_ref: Some(LocalReference::new("prod")),
            force: Some(true),
            ..MachineReclaimSpec::default()
        };
        let request = MachineReclaim::new("reclaim-x7k2p", spec);
        let seen = |managed: Option<&str>, named: Option<&str>| ReclaimInspection {
            managed_cluster: managed.map(str::to_owned),
            cluster_name: named.map(str::to_owned),
            ..inspection()
        };
        for (inspection, want) in [
            (seen(Some("prod"), Some("talos-prod")), Some("prod")),
            (seen(None, Some("lab")), Some("lab")),
            (seen(None, None), Some("prod")),
        ] {
            assert_eq!(cluster_name(&request, &inspection), want);
        }
        assert_eq!(
            preamble(&request, &inspection()),
            [
                "Everything on STATE and EPHEMERAL will be lost. The data is not overwritten, so it may still be read from a disk without encryption.",
                "With force, the machine is wiped even if etcd loses its quorum or its last control plane.",
            ]
        );
    }

    #[test]
    fn a_consent_is_bound_to_one_request() {
        let consent = |cluster_name: Option<&str>| Consent {
            uuid: "4c4c4544-0042-3510-8052-b4c04f463133".to_owned(),
            cluster_name: cluster_name.map(str::to_owned),
        };
        assert_eq!(
            consent_patch(&consent(None), Some("u-1")),
            json!({"metadata": {"uid": "u-1"}, "spec": {"confirmUUID": "4c4c4544-0042-3510-8052-b4c04f463133"}})
        );
        assert_eq!(
            consent_patch(&consent(Some("prod")), None),
            json!({"spec": {"confirmUUID": "4c4c4544-0042-3510-8052-b4c04f463133", "confirmClusterName": "prod"}})
        );
    }
}
