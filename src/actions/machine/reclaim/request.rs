//! Builds MachineReclaims (record 0136).

use ichor_crds::{LocalReference, MachineReclaim, MachineReclaimSpec, NodeAddress};

/// Prefix of the names of requests.
pub const NAME_PREFIX: &str = "reclaim-";

/// The parameters of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReclaimRequest {
    /// Address of the machine.
    pub address: NodeAddress,
    /// The managed cluster. Its credentials are used, and its discovery covers the machine afterwards.
    pub cluster: Option<String>,
    /// The Secret with the talosconfig that dials the machine. Without it, a certificate is made from the bundle of the cluster.
    pub credential_secret: Option<String>,
    /// Whether to wipe even if etcd loses its quorum.
    pub force: bool,
    /// Whether to wipe without leaving etcd first.
    pub force_ungraceful: bool,
    /// Name of the request. If it is not set, the API server generates one.
    pub name: Option<String>,
}

impl ReclaimRequest {
    /// Builds the object. It never has a `confirmUUID`, because consent is only possible after the inspection.
    pub fn build(&self, namespace: &str) -> MachineReclaim {
        let spec = MachineReclaimSpec {
            address: self.address.to_string(),
            cluster_ref: self.cluster.as_deref().map(LocalReference::new),
            cluster_credentials: self.credential_secret.is_none().then_some(true),
            credential_secret_ref: self.credential_secret.as_deref().map(LocalReference::new),
            force: self.force.then_some(true),
            force_ungraceful: self.force_ungraceful.then_some(true),
            ..MachineReclaimSpec::default()
        };
        let mut request = MachineReclaim::new(self.name.as_deref().unwrap_or_default(), spec);
        if self.name.is_none() {
            request.metadata.name = None;
            request.metadata.generate_name = Some(NAME_PREFIX.to_owned());
        }
        request.metadata.namespace = Some(namespace.to_owned());
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn request(cluster: Option<&str>, credential_secret: Option<String>) -> ReclaimRequest {
        ReclaimRequest {
            address: "10.5.0.7".parse().expect("address"),
            cluster: cluster.map(str::to_owned),
            credential_secret,
            force: false,
            force_ungraceful: false,
            name: None,
        }
    }

    #[test]
    fn a_request_has_only_the_given_fields() {
        let secret = || Some("pasted".to_owned());
        for (asked, want) in [
            (
                request(Some("prod"), None),
                json!({"address": "10.5.0.7", "clusterRef": {"name": "prod"}, "clusterCredentials": true}),
            ),
            (
                request(None, secret()),
                json!({"address": "10.5.0.7", "credentialSecretRef": {"name": "pasted"}}),
            ),
            (
                request(Some("prod"), secret()),
                json!({"address": "10.5.0.7", "clusterRef": {"name": "prod"}, "credentialSecretRef": {"name": "pasted"}}),
            ),
            (
                ReclaimRequest {
                    force: true,
                    force_ungraceful: true,
                    ..request(Some("prod"), None)
                },
                json!({"address": "10.5.0.7", "clusterRef": {"name": "prod"}, "clusterCredentials": true,
                       "force": true, "forceUngraceful": true}),
            ),
        ] {
            let built = asked.build("ichor-system");
            assert_eq!(serde_json::to_value(&built.spec).expect("JSON"), want);
            assert_eq!(built.metadata.name, None);
            assert_eq!(built.metadata.generate_name.as_deref(), Some("reclaim-"));
            assert_eq!(built.metadata.namespace.as_deref(), Some("ichor-system"));
            assert_eq!(built.status, None);
        }
    }

    #[test]
    fn a_given_name_is_kept() {
        let named = ReclaimRequest {
            name: Some("worker-7".to_owned()),
            ..request(Some("prod"), None)
        };
        let built = named.build("ichor-system");
        assert_eq!(built.metadata.name.as_deref(), Some("worker-7"));
        assert_eq!(built.metadata.generate_name, None);
    }
}
