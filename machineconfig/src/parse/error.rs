//! Errors of configurations and patches. They contain fields and lines, but no values, which may be secret.

use crate::parse::allowed::name_of;
use crate::parse::limits::{MAP, MAX_DELETES};
use crate::parse::spelling;
use ichor_crds::ALLOW_UNKNOWN;

/// Why a configuration or a patch is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text is not YAML.
    #[error(
        "line {line} is not valid YAML; check quotes, brackets and indentation in this and the previous lines"
    )]
    NotYaml {
        /// Line of the error, starting at 1.
        line: usize,
    },
    /// The text contains a character that YAML does not allow.
    #[error(
        "line {line} contains a control character; escape it in double quotes, such as \"\\u0007\", or remove it"
    )]
    ControlCharacter {
        /// Line of the character, starting at 1.
        line: usize,
    },
    /// The text or the number of documents exceeds its limit.
    #[error("the text has more than {limit}; split it")]
    TooLarge {
        /// The limit.
        limit: &'static str,
    },
    /// The configuration has too many values, probably because of nested aliases.
    #[error(
        "line {line}: the text has more than {most} values (including aliases, and {MAP} more for each map); use fewer"
    )]
    TooManyNodes {
        /// Line where the limit is exceeded.
        line: usize,
        /// The limit.
        most: usize,
    },
    /// The nesting is too deep.
    #[error("line {line} is nested more than 100 levels deep, but no field of Talos is that deep")]
    TooDeep {
        /// Line where the limit is exceeded.
        line: usize,
    },
    /// A list or map is used as a key.
    #[error("line {line}: a field name cannot be a list or map; quote it if it is text")]
    KeyNotText {
        /// Line of the key.
        line: usize,
    },
    /// A map contains the same key twice.
    #[error("line {line}: this field occurs twice; remove one of them")]
    KeyTwice {
        /// Line of the second key.
        line: usize,
    },
    /// A map in braces has a key without a value. The key is probably a part of a value, so it is not named.
    #[error(
        "line {line}: a key in braces has no value; quote values that contain a comma, and put a space after each colon"
    )]
    KeyWithoutValue {
        /// Line of the key.
        line: usize,
    },
    /// A key or value without quotes contains a character that only looks like a space.
    #[error("line {line} has a no-break space; replace it with a space, or quote the value")]
    NoBreakSpace {
        /// Line where the key or value starts.
        line: usize,
    },
    /// The text contains a YAML tag.
    #[error(
        "line {line}: YAML tags (such as !!binary) are not supported; write the plain value, in quotes if it begins with !"
    )]
    Tag {
        /// Line of the tag.
        line: usize,
    },
    /// A document is a list or a single value.
    #[error(
        "line {line}: a document must be a map of fields (machine:, cluster:, or apiVersion: and kind:)"
    )]
    NotADocument {
        /// Line of the document's start.
        line: usize,
    },
    /// The text contains no document.
    #[error("the configuration is empty; it requires at least one document")]
    EmptyConfig,
    /// The patch is empty.
    #[error(
        "the patch is empty: it has no field, document or operation; add one, or delete the patch"
    )]
    EmptyPatch,
    /// A document has no kind.
    #[error(
        "line {line}: the document has no kind; add kind and apiVersion: v1alpha1, or move its fields below machine: or cluster:"
    )]
    NoKind {
        /// Line of the document's start.
        line: usize,
    },
    /// A document has a kind but no apiVersion.
    #[error("line {line}: the document has no apiVersion; add apiVersion: v1alpha1")]
    NoApiVersion {
        /// Line of the document's start.
        line: usize,
    },
    /// Ichor does not know this kind of document.
    #[error(
        "line {line}: this version of Ichor knows no document kind {kind:?} with this apiVersion{}; check its spelling. If your Talos has it, name it in the annotation {ALLOW_UNKNOWN} of the patch", spelling::hint_for_kind(.kind)
    )]
    UnknownKind {
        /// The kind in the document.
        kind: String,
        /// Line of the document's start.
        line: usize,
    },
    /// Ichor does not know this field.
    #[error("{path}{} is not a field of Talos that this version of Ichor knows{}; check its spelling and its parent. If your Talos has it, annotate the patch with {ALLOW_UNKNOWN}: {}", at(*.line), spelling::hint_for_field(.path), name_of(.path))]
    UnknownField {
        /// The field.
        path: String,
        /// Line of the field, or 0 if unknown.
        line: usize,
    },
    /// A value has the wrong type.
    #[error("{path}{} must be {expected}", at(*.line))]
    WrongType {
        /// The field.
        path: String,
        /// Line of the field, or 0 if unknown.
        line: usize,
        /// The expected type.
        expected: String,
    },
    /// A document occurs twice.
    #[error("the document {document} occurs twice; remove one of them")]
    DocumentTwice {
        /// Kind and name.
        document: String,
    },
    /// Two documents conflict.
    #[error(
        "the documents {one} and {other} conflict, because they configure the same setting; delete one of them ($patch: delete)"
    )]
    Conflict {
        /// Kind and name of one document.
        one: String,
        /// Kind and name of the other one.
        other: String,
    },
    /// A JSON patch for a configuration of several documents.
    #[error(
        "a JSON patch (RFC 6902) can change only a configuration with one document, but this one has {documents}; use a strategic merge patch instead"
    )]
    JsonPatchOnDocuments {
        /// Number of documents.
        documents: usize,
    },
    /// An operation is invalid.
    #[error(
        "operation {number} of the JSON patch is invalid (RFC 6902): it requires op (add, remove, replace, move, copy or test), path, and value or from"
    )]
    BadOperation {
        /// Number of the operation, starting at 1.
        number: usize,
    },
    /// An operation could not be applied.
    #[error("operation {number} of the JSON patch cannot be applied at {path}: {reason}")]
    Operation {
        /// Number of the operation, starting at 1.
        number: usize,
        /// The path in the operation.
        path: String,
        /// The reason.
        reason: &'static str,
    },
    /// An optional entry of a secrets bundle is wrong.
    #[error("{field} {problem}; write the bundle again with ichor config bundle")]
    BundleEntry {
        /// The entry.
        field: &'static str,
        /// What is wrong with it.
        problem: &'static str,
    },
    /// A deletion has the spelling that talhelper needs.
    #[error("$$patch{} is talhelper's spelling; write $patch with one dollar sign", at(*.line))]
    EscapedDelete {
        /// The line.
        line: usize,
    },
    /// The text describes a whole cluster for another tool.
    #[error(
        "a file with clusterName and nodes, such as talhelper's talconfig.yaml, describes a cluster and is not a patch; to let Ichor manage that cluster, use ichor adopt"
    )]
    ClusterDescription,
    /// `$patch: delete` is not allowed here.
    #[error("$patch: delete is not allowed at {path}{}: {reason}", at(*.line))]
    BadDelete {
        /// The path.
        path: String,
        /// The line.
        line: usize,
        /// The reason.
        reason: &'static str,
    },
    /// The patch contains too many `$patch: delete`.
    #[error("the patch has more than {MAX_DELETES} $patch: delete; split it")]
    TooManyDeletes,
    /// The value to delete does not exist.
    #[error("there is nothing to delete at {path}; check the name, or remove $patch: delete")]
    NothingToDelete {
        /// The path.
        path: String,
    },
    /// Two values cannot be merged.
    #[error("{path} cannot be merged: {reason}")]
    Unmergeable {
        /// The field.
        path: String,
        /// The reason.
        reason: &'static str,
    },
}

impl Error {
    /// Returns the line that the message names, from 1. A caller can change it if the text is a
    /// part of a larger file.
    pub fn line_mut(&mut self) -> Option<&mut usize> {
        match self {
            Self::NotYaml { line }
            | Self::ControlCharacter { line }
            | Self::TooManyNodes { line, .. }
            | Self::TooDeep { line }
            | Self::KeyNotText { line }
            | Self::KeyTwice { line }
            | Self::KeyWithoutValue { line }
            | Self::NoBreakSpace { line }
            | Self::Tag { line }
            | Self::NotADocument { line }
            | Self::NoKind { line }
            | Self::NoApiVersion { line }
            | Self::UnknownKind { line, .. }
            | Self::UnknownField { line, .. }
            | Self::WrongType { line, .. }
            | Self::EscapedDelete { line }
            | Self::BadDelete { line, .. } => (*line > 0).then_some(line),
            Self::TooLarge { .. }
            | Self::EmptyConfig
            | Self::EmptyPatch
            | Self::DocumentTwice { .. }
            | Self::Conflict { .. }
            | Self::JsonPatchOnDocuments { .. }
            | Self::BadOperation { .. }
            | Self::Operation { .. }
            | Self::BundleEntry { .. }
            | Self::ClusterDescription
            | Self::TooManyDeletes
            | Self::NothingToDelete { .. }
            | Self::Unmergeable { .. } => None,
        }
    }
}

fn at(line: usize) -> String {
    if line == 0 {
        String::new()
    } else {
        format!(" (line {line})")
    }
}
