//! Checks the size limits of an object before it is decoded and validated.
//!
//! The API server validates an object against its CRD before it calls the webhook, but any Pod that can reach the port
//! can call it too. Therefore every size limit of the CRD (`maxItems`, `maxLength`, `maxProperties`, `maximum`) is
//! checked again here. The limits come from the schema of the CRD (`schema`), and one pass over the text checks them
//! without allocating memory for the object (`walk`). Parts without a schema are limited by their number of values.
//! serde_json limits the nesting to 128 levels.

mod schema;
#[cfg(test)]
mod tests;
mod walk;

pub(crate) use schema::prepare;

use crate::review::field::FieldError;
use walk::Walk;

/// Maximum number of values (strings, numbers, lists and maps) in an object, including its managed fields. etcd stores
/// at most 1.5 MiB, which contains fewer.
const MAX_VALUES: usize = 100_000;
/// Maximum number of values in a spec, including fields that only a newer version of Ichor knows.
const MAX_SPEC_VALUES: usize = 16_384;
/// Maximum size of all annotations of an object in bytes, as in the API server.
const MAX_ANNOTATION_BYTES: usize = 256 << 10;
/// Maximum number of owner references. Ichor itself sets none.
const MAX_OWNERS: usize = 1024;
/// Maximum number of errors in one answer.
const MAX_ERRORS: usize = 16;

/// Why an object is rejected before it is decoded.
#[derive(Debug)]
pub(crate) enum BoundsError {
    /// The object is not valid JSON, or nested too deeply.
    Unreadable(serde_json::Error),
    /// Fields exceed their limits.
    Over(Vec<FieldError>),
}

/// Checks the object in `text` against the limits of `resource`.
pub(crate) fn check(resource: &str, text: &str) -> Result<(), BoundsError> {
    let mut walk = Walk::new(MAX_VALUES, MAX_ERRORS);
    let walked = walk.object(schema::of(resource), text);
    let over = walk.into_errors();
    if !over.is_empty() {
        return Err(BoundsError::Over(over));
    }
    walked.map_err(BoundsError::Unreadable)
}

/// Whether `text` contains at most `most` values.
pub(crate) fn holds_at_most(most: usize, text: &str) -> bool {
    // Each value has at least one byte.
    if text.len() < most {
        return true;
    }
    let mut walk = Walk::new(most, 1);
    let walked = walk.object(schema::any(), text);
    walked.is_ok() || walk.into_errors().is_empty()
}
