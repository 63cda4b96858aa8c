//! TalosAccessRequest: a request for a client certificate of the Talos API.

use crate::LocalReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request for access to the Talos API of a cluster.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "ichor.maesh.dev",
    version = "v1alpha1",
    kind = "TalosAccessRequest",
    namespaced,
    status = "TalosAccessRequestStatus",
    shortname = "tar",
    category = "ichor",
    derive = "PartialEq",
    doc = "A request for access to the Talos API of a cluster. After another person with the RBAC verb \"approve\" approves the request, Ichor signs a client certificate. The private key stays with the requester. Talos cannot revoke the certificate. A request that is not signed within 7 days expires.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name"
    ),
    printcolumn(name = "Role", type_ = "string", json_path = ".spec.role"),
    printcolumn(
        name = "Requester",
        type_ = "string",
        json_path = r".metadata.annotations.ichor\.maesh\.dev/requested-by"
    ),
    printcolumn(name = "Approval", type_ = "string", json_path = ".spec.approval"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".spec.reason",
        priority = 1
    ),
    printcolumn(
        name = "Expires",
        type_ = "string",
        json_path = ".status.expiresAt",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = crate::rules::pem("csr", "CERTIFICATE REQUEST", "one certificate signing request"),
    validation = Rule::new("self.clusterRef == oldSelf.clusterRef && self.role == oldSelf.role && self.reason == oldSelf.reason && self.duration == oldSelf.duration && self.csr == oldSelf.csr")
        .message("only approval can change after creation; create another TalosAccessRequest"),
    validation = Rule::new("self.approval == oldSelf.approval || oldSelf.approval == 'Pending'")
        .message("a decision is final; create another TalosAccessRequest")
        .field_path(".approval"),
    validation = Rule::new("(has(self.inspect) && self.inspect) == (has(oldSelf.inspect) && oldSelf.inspect)")
        .message("only approval can change after creation; create another TalosAccessRequest"),
    validation = Rule::new("!has(self.inspect) || !self.inspect || (self.role == 'os:reader' && self.duration.matches('^(1h|60m|[1-5][0-9]m)$'))")
        .message("requires the role os:reader, and a duration of 10m to 60m or 1h; for more, leave it out and ask for an approval")
        .field_path(".inspect"),
)]
pub struct TalosAccessRequestSpec {
    /// Cluster to access. Immutable.
    pub cluster_ref: LocalReference,
    /// Role in the Talos API: os:reader, os:operator or os:admin. Immutable.
    pub role: TalosRole,
    /// Reason for the access, for the approver. Immutable.
    #[schemars(length(max = 1024))]
    #[x_kube(validation = Rule::new("self.trim() != ''").message("must say why you need access"))]
    pub reason: String,
    /// Validity of the certificate, from 10m to 168h, such as 8h. Immutable.
    #[schemars(length(max = 32))]
    #[x_kube(validation = crate::rules::duration("10m", "168h", "8h"))]
    pub duration: String,
    /// Certificate signing request in PEM, of which only the public key is used. Immutable.
    #[schemars(length(max = 16_384))]
    pub csr: String,
    /// Decision about the request: Pending (default), Approved or Denied. A decision cannot be changed. Deciding requires the RBAC verb "approve", and requesters cannot decide their own requests.
    #[serde(default)]
    #[x_kube(validation = Rule::new("oldSelf.hasValue() || self == 'Pending'").message("must be Pending on create; another person approves or denies the request").optional_old_self(true))]
    pub approval: AccessApproval,
    /// Asks for a read-only certificate that needs no approval. The requester needs the RBAC verb "inspect" on the TalosCluster. The role must be os:reader, and the duration 10m to 60m, or 1h. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inspect: Option<bool>,
}

impl TalosAccessRequestSpec {
    /// Whether the request relies on the verb "inspect" instead of an approval.
    pub fn is_inspection(&self) -> bool {
        self.inspect == Some(true)
    }
}

/// A role in the Talos API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum TalosRole {
    /// Read the machines. That includes the token with which a Node joins, inline manifests and machine.env, but no key of a CA.
    #[serde(rename = "os:reader")]
    Reader,
    /// Read, reboot, shut down, and take snapshots of etcd.
    #[serde(rename = "os:operator")]
    Operator,
    /// Full access.
    #[serde(rename = "os:admin")]
    Admin,
}

impl TalosRole {
    /// The role in the subject of a certificate.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Reader => "os:reader",
            Self::Operator => "os:operator",
            Self::Admin => "os:admin",
        }
    }
}

/// Decision about a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum AccessApproval {
    /// Not decided.
    #[default]
    Pending,
    /// Approved; the certificate is signed.
    Approved,
    /// Denied.
    Denied,
}

/// Observed state of a request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TalosAccessRequestStatus {
    /// Generation of the spec that was last processed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The signed certificate in PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16_384))]
    pub certificate: Option<String>,
    /// CA certificate of the cluster's Talos API in PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32_768))]
    pub ca: Option<String>,
    /// Addresses of the cluster's control planes, for the talosconfig.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64)))]
    pub endpoints: Vec<String>,
    /// Time when the certificate was signed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issued_at: Option<Time>,
    /// Time when the certificate expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Time>,
    /// Conditions. "Ready" is true while there is a valid certificate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
