//! Validates the schematic in the spec of a cluster or of a machine.

use crate::review::field::FieldError;
use ichor_core::config::image::Schematic;

/// Requires a new schematic that an Image Factory would accept, and that has no secrets. The error does not repeat it [never-show-secrets].
pub(crate) fn validate_schematic(
    path: &'static str,
    new: Option<&str>,
    old: Option<&str>,
) -> Vec<FieldError> {
    let changed = new.filter(|_| new != old);
    let why = changed.and_then(|text| Schematic::parse(text).err());
    let error = why.map(|why| FieldError::forbidden(path, format!("the schematic {why}")));
    error.into_iter().collect()
}
