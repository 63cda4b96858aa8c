//! Converts the lines of a diff to their form in the API.

use crate::actions::text::diff::DiffLine;
use ichor_api as api;
use std::borrow::Cow;

/// Converts a line. `escape` makes the hidden characters of its texts visible.
pub fn line(line: &DiffLine, escape: fn(&str) -> Cow<'_, str>) -> api::DiffLine {
    match line {
        DiffLine::Text(text) => api::DiffLine {
            text: escape(text).into_owned(),
            ..Default::default()
        },
        DiffLine::Change { setting, old, new } => api::DiffLine {
            text: escape(setting).into_owned(),
            change: api::ValueChange {
                old_value: escape(old).into_owned(),
                new_value: escape(new).into_owned(),
                ..Default::default()
            }
            .into(),
            ..Default::default()
        },
    }
}
