//! Validates the names of objects in references.

use crate::review::field::FieldError;
use ichor_crds::{LocalReference, SystemUuid, is_object_name};

/// The name in a reference, if it is valid.
pub(crate) fn named(reference: Option<&LocalReference>) -> Option<&str> {
    let name = &reference?.name;
    is_object_name(name).then_some(name)
}

/// The name of the TalosMachine that a person wrote as `text`: a UUID in upper case is the same machine.
pub(crate) fn machine_name(text: &str) -> String {
    let uuid = text.parse::<SystemUuid>();
    uuid.map_or_else(|_| text.to_owned(), |uuid| uuid.to_string())
}

/// Rejects an invalid name before it is looked up.
pub(crate) fn validate_reference(
    path: &'static str,
    reference: Option<&LocalReference>,
) -> Option<FieldError> {
    let name = &reference?.name;
    let why = "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"";
    (!is_object_name(name)).then(|| FieldError::invalid(path, name, why))
}
