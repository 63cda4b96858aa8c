//! Validates the fields of requests. Names must be validated because they become parts of URLs and
//! selectors.

use crate::runtime::names;
use crate::ui::error::invalid;
use connectrpc::ConnectError;
use ichor_crds::{MachineRole, NodeAddress};

/// Returns the trimmed text, or `None` if it is empty.
pub fn non_empty(text: &str) -> Option<String> {
    Some(text.trim())
        .filter(|trimmed| !trimmed.is_empty())
        .map(str::to_owned)
}

/// Validates the name of a Kubernetes object. `field` names the field in the error.
pub fn name(field: &str, text: &str) -> Result<String, ConnectError> {
    names::object(text.trim()).map_err(|why| invalid(field, why))
}

/// Validates a cluster's name, which may be left empty.
pub fn cluster(text: &str) -> Result<Option<String>, ConnectError> {
    non_empty(text)
        .map(|cluster| name("cluster", &cluster))
        .transpose()
}

/// Validates the name by which a request refers to a machine.
pub fn machine(text: &str) -> Result<String, ConnectError> {
    names::machine(text.trim()).map_err(|why| invalid("machine", why))
}

/// Parses an IP address. `field` names the field in the error.
pub fn address(field: &str, text: &str) -> Result<NodeAddress, ConnectError> {
    text.trim().parse().map_err(|why| invalid(field, why))
}

/// Parses a machine's role, which may be left empty.
pub fn role(text: &str) -> Result<Option<MachineRole>, ConnectError> {
    non_empty(text)
        .map(|role| serde_json::from_value(role.into()))
        .transpose()
        .map_err(|_| invalid("role", "must be controlplane or worker"))
}
