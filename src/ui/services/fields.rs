//! Checks the fields of requests. Names become parts of URLs and selectors.

use crate::runtime::names;
use crate::ui::error::invalid;
use connectrpc::ConnectError;
use ichor_crds::{MachineRole, NodeAddress};

/// Returns the text unless it is empty.
pub fn given(text: &str) -> Option<String> {
    Some(text.trim())
        .filter(|it| !it.is_empty())
        .map(str::to_owned)
}

pub fn name(field: &str, text: &str) -> Result<String, ConnectError> {
    names::object(text.trim()).map_err(|why| invalid(field, why))
}

pub fn cluster(text: &str) -> Result<Option<String>, ConnectError> {
    given(text).map(|it| name("cluster", &it)).transpose()
}

pub fn machine(text: &str) -> Result<String, ConnectError> {
    names::machine(text.trim()).map_err(|why| invalid("machine", why))
}

pub fn address(field: &str, text: &str) -> Result<NodeAddress, ConnectError> {
    text.trim().parse().map_err(|why| invalid(field, why))
}

pub fn role(text: &str) -> Result<Option<MachineRole>, ConnectError> {
    let role = given(text)
        .map(|it| serde_json::from_value(it.into()))
        .transpose();
    role.map_err(|_| invalid("role", "must be controlplane or worker"))
}
