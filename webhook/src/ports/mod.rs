//! Ports to the API server. Tests implement them with tables, and the controller with [`crate::LiveCluster`].

pub(crate) mod cache;
pub(crate) mod fixed;
pub(crate) mod live;
pub(crate) mod recent;

use crate::ports::recent::{ANY, Field};
use async_trait::async_trait;
use ichor_certs::BundleError;
use ichor_certs::bundle::ValueError;
use k8s_openapi::api::authentication::v1::UserInfo;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Secret;
use serde_json::Value;
use serde_json::value::RawValue;

/// A SubjectAccessReview for a resource.
#[derive(Clone, Copy, Debug)]
pub struct AccessQuestion<'a> {
    /// The caller as authenticated by the API server, with all attributes: a verb may be granted to a group only, and
    /// impersonated users have only their own permissions [check-the-whole-caller].
    pub user: &'a UserInfo,
    /// The verb, such as `reclaim`.
    pub verb: &'a str,
    /// API group; empty for the core group.
    pub group: &'a str,
    /// Plural name of the resource.
    pub resource: &'a str,
    /// Namespace of the object.
    pub namespace: &'a str,
    /// Name of the object; empty if it has none yet (`generateName`) [expect-empty-names].
    pub name: &'a str,
}

/// The result of an access review.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The caller has the permission.
    Allowed,
    /// The caller lacks the permission.
    Denied,
}

/// Why a lookup failed. The request is then denied with this reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// The API server did not answer in time.
    #[error("the API server did not answer in time")]
    Deadline,
    /// The API server returned an error.
    #[error("the API server returned {0}")]
    Refused(String),
    /// The request requires more lookups than allowed.
    #[error(
        "the request requires more than {0} lookups at the API server, the limit for one request: reduce the number of addresses and references in it, or delete objects that are no longer needed"
    )]
    TooMany(u32),
    /// The API server could not be reached.
    #[error("the API server could not be reached; see the log of the controller")]
    Unreachable,
    /// The stored object cannot be decoded.
    #[error(
        "this version of Ichor cannot read the stored object (see the log of the controller): upgrade Ichor, or correct the object with kubectl edit"
    )]
    Unreadable,
}

/// The state of a secrets bundle in a Secret. It contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BundleLookup {
    /// The Secret does not exist.
    NoSecret,
    /// The Secret has no such key.
    NoKey,
    /// The bundle is invalid.
    Defect(BundleError),
    /// The bundle is valid.
    Sound {
        /// ID of the cluster in the bundle.
        cluster_id: String,
    },
}

/// One page of a list.
#[derive(Debug, Default)]
pub struct Page {
    /// The objects as JSON.
    pub items: Vec<Box<RawValue>>,
    /// The token for the next page; `None` on the last one.
    pub next: Option<String>,
}

/// Selects the objects to list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selector {
    /// All objects of the namespace.
    All,
    /// Objects whose field has this value. The field must be selectable in the CRD.
    Field(&'static str, String),
}

impl Selector {
    /// Selects one object by name.
    pub fn name(name: impl Into<String>) -> Self {
        Self::Field("metadata.name", name.into())
    }

    /// The field with its value.
    pub(crate) fn field(&self) -> Field<'_> {
        match self {
            Self::All => ANY,
            Self::Field(field, value) => (field, value),
        }
    }

    /// Whether it may match a large part of all objects. An empty value matches all objects without the field.
    pub(crate) fn is_broad(&self) -> bool {
        /// Fields whose values are unique or nearly unique.
        const NARROW: [&str; 7] = [
            "metadata.name",
            "spec.address",
            "spec.confirmUUID",
            "spec.endpoint",
            "spec.hostname",
            "status.nodeName",
            "status.observedEndpoint",
        ];
        match self {
            Self::All => true,
            Self::Field(field, value) => value.is_empty() || !NARROW.contains(field),
        }
    }

    /// Whether it matches the object in `text`.
    pub(crate) fn selects(&self, text: &RawValue) -> bool {
        let Self::Field(_, value) = self else {
            return true;
        };
        // Most objects do not contain the value at all. An escaped value contains a backslash.
        let text = text.get();
        if !text.contains(value.as_str()) && !text.contains('\\') {
            return false;
        }
        self.matches(&serde_json::from_str(text).unwrap_or_default())
    }

    /// Whether it matches the object.
    pub(crate) fn matches(&self, object: &Value) -> bool {
        let Self::Field(field, value) = self else {
            return true;
        };
        let mut fields = field.split('.');
        let found = fields.try_fold(object, |object, field| object.get(field));
        found.and_then(Value::as_str) == Some(value)
    }
}

/// Checks permissions.
#[async_trait]
pub trait AccessReviewer: Send + Sync {
    /// Checks the permission of the caller in `question`.
    async fn review(&self, question: AccessQuestion<'_>) -> Result<Access, LookupError>;
}

/// Reads the objects that a request refers to from the API server. Every refusal is based on these reads, because a
/// cache may not contain an object yet that was just created [refuse-only-after-live-read].
#[async_trait]
pub trait References: Send + Sync {
    /// Lists objects of Ichor's `resource`: at most `limit`, starting at the token `from`.
    async fn list(
        &self,
        namespace: &str,
        resource: &str,
        selector: &Selector,
        limit: u32,
        from: Option<&str>,
    ) -> Result<Page, LookupError>;

    /// The type of the Secret `name`; `None` if it does not exist. Its data is not kept.
    async fn secret_type(&self, namespace: &str, name: &str)
    -> Result<Option<String>, LookupError>;

    /// Reads the secrets bundle in the Secret `name`.
    async fn bundle(&self, namespace: &str, name: &str) -> Result<BundleLookup, LookupError>;

    /// Why no machine may be installed with the secrets bundle in the Secret `name`. By default, there is no reason.
    async fn bundle_defect(
        &self,
        _namespace: &str,
        _name: &str,
    ) -> Result<Option<ValueError>, LookupError> {
        Ok(None)
    }

    /// Returns the results of [`Self::bundle`] and [`Self::bundle_defect`]. Implement it to read the Secret only once.
    async fn bundle_with_defect(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<(BundleLookup, Option<ValueError>), LookupError> {
        let bundle = self.bundle(namespace, name).await?;
        let defect = match bundle {
            BundleLookup::Sound { .. } | BundleLookup::Defect(_) => {
                self.bundle_defect(namespace, name).await?
            }
            BundleLookup::NoSecret | BundleLookup::NoKey => None,
        };
        Ok((bundle, defect))
    }

    /// Reads the Secret `name`, for the text of a patch; `None` if it does not exist.
    async fn secret(&self, namespace: &str, name: &str) -> Result<Option<Secret>, LookupError>;

    /// Reads the Lease `name`; `None` if it does not exist.
    async fn lease(&self, namespace: &str, name: &str) -> Result<Option<Lease>, LookupError>;

    /// The system UUID in the status of Node `name` in Ichor's own cluster; `None` if the Node does not exist.
    async fn node_system_uuid(&self, name: &str) -> Result<Option<String>, LookupError>;

    /// Whether the namespace is being deleted.
    async fn is_terminating(&self, namespace: &str) -> Result<bool, LookupError>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_is_broad_unless_few_objects_have_its_value() {
        let field = |field, value: &str| Selector::Field(field, value.to_owned());
        for (selector, want) in [
            (Selector::All, true),
            (field("spec.clusterRef.name", "prod"), true),
            (field("spec.network.addressing", "static"), true),
            (field("spec.hostname", ""), true),
            (field("spec.hostname", "worker-7"), false),
            (Selector::name("worker-7"), false),
        ] {
            assert_eq!(selector.is_broad(), want, "{selector:?}");
        }
    }
}
