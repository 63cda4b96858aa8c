//! Validates the CEL expression of a disk selector, in the environment that Talos 1.13 uses for disks. Errors are then
//! reported to the author and not by a machine later. `oracle.rs` compares the results with Talos itself. The crate
//! `cel` parses expressions but does not check types [own-selector-parser]. Every expression that Talos accepts is
//! accepted. Talos also rejects some expressions that are accepted here:
//!
//! - names in the packages `google` and `talos`, and types that depend on `dyn`, on a list of several types or on a
//!   very long type,
//! - chains of more than 250 operators,
//! - fields, functions, units and syntax that are newer than the Talos of the cluster.

mod calls;
mod lexer;
#[cfg(test)]
mod oracle;
mod parser;
#[cfg(test)]
mod tests;
mod types;

use types::Type;

/// Maximum nesting of expressions in Talos.
const NESTED: usize = 250;

/// An error in an expression.
#[derive(Debug)]
struct SelectorError {
    /// Position in bytes.
    at: usize,
    why: String,
}

impl SelectorError {
    fn new(at: usize, why: impl Into<String>) -> Self {
        let why = why.into();
        Self { at, why }
    }

    fn unclosed(at: usize, what: &str) -> Self {
        Self::new(at, format!("this {what} is not closed"))
    }
}

/// Returns the error in an expression, if there is one.
pub(super) fn validate(expression: &str) -> Option<String> {
    let error = match parser::read(expression) {
        Ok(Type::Bool | Type::Unsure) => return None,
        Ok(other) => {
            let why = format!(
                "returns {other}, but must return true or false; compare it, as in disk.size > 100u * GB"
            );
            return Some(why);
        }
        Err(error) => error,
    };
    let before = expression.get(..error.at).unwrap_or(expression);
    Some(format!(
        "at character {}: {}",
        before.chars().count() + 1,
        error.why
    ))
}
