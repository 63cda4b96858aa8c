//! Validates the schematic in the spec of a cluster or of a machine.

use crate::review::field::FieldError;
use ichor_core::config::image::Schematic;

/// Requires a changed schematic to be one that an Image Factory would accept, and to contain no
/// secrets. The error does not repeat the schematic [never-show-secrets].
pub(crate) fn validate_schematic(
    path: &'static str,
    new: Option<&str>,
    old: Option<&str>,
) -> Vec<FieldError> {
    if new == old {
        return Vec::new();
    }
    let why = new.and_then(|text| Schematic::parse(text).err());
    let error = why.map(|why| FieldError::forbidden(path, format!("the schematic {why}")));
    error.into_iter().collect()
}
