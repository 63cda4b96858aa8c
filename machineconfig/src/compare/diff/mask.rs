//! Hides in a whole configuration what a difference would hide [never-show-secrets].

use super::{Place, is_blank};
use crate::compare::conceal::{Concealed, HIDDEN};
use crate::config::{Config, Id};
use crate::talos::schema::{Leaf, Type};
use serde_json::{Value, json};

impl Concealed {
    /// Returns the documents of `config`, with `(hidden)` for each value that [`Self::diff`] hides.
    /// A value stays if `public`, which must have no secrets, has it in the same place.
    pub fn mask_documents(&self, config: &Config, public: &Config) -> Vec<Value> {
        let config = config.clone().hide_unknown();
        let documents = config.documents().iter().map(|document| {
            let other = public
                .documents()
                .iter()
                .find(|other| other.id == document.id);
            let top = Place::top(document);
            let mut masked = document.value.clone();
            for (key, value) in masked.as_object_mut().into_iter().flatten() {
                if !Id::FIELDS.contains(&key.as_str()) {
                    let public = other.and_then(|other| other.value.get(key));
                    self.mask_value(value, public, &top.field(key));
                }
            }
            masked
        });
        documents.collect()
    }

    /// Whether a status may show the value at a path of a document.
    pub(crate) fn shows_setting(&self, document: &Id, path: &[String], value: &Value) -> bool {
        let nest = |value, key: &String| json!({key: value});
        let whole = path.iter().rev().fold(value.clone(), nest);
        self.shows_whole(&whole, &Place::of(document))
    }

    fn shows_whole(&self, value: &Value, place: &Place) -> bool {
        let holds_no_secret = |key: &str| {
            let is_header = place.path.is_empty() && Id::FIELDS.contains(&key);
            is_header
                || matches!(
                    place
                        .ty
                        .and_then(|ty| ty.exact_field(key))
                        .map(Type::without_pointer),
                    Some(Type::Enum(_) | Type::Leaf(Leaf::ByteSize | Leaf::Duration | Leaf::Size))
                )
        };
        match value {
            Value::Array(items) => {
                let mut items = items.iter().enumerate();
                items.all(|(index, item)| self.shows_whole(item, &place.item(index)))
            }
            Value::Object(fields) => {
                let shows = |(key, field): (&String, &Value)| {
                    holds_no_secret(key)
                        || (!self.is_stray_key(key) && self.shows_whole(field, &place.field(key)))
                };
                !place.is_opaque() && fields.iter().all(shows)
            }
            Value::String(_) | Value::Number(_) => is_blank(value) || place.shows(value, self),
            Value::Null | Value::Bool(_) => true,
        }
    }

    fn mask_value(&self, value: &mut Value, public: Option<&Value>, place: &Place) {
        match value {
            Value::Object(_) if place.is_opaque() => *value = HIDDEN.into(),
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    let public = public.and_then(|list| list.get(index));
                    self.mask_value(item, public, &place.item(index));
                }
            }
            Value::Object(fields) => {
                let count = fields.len();
                fields.retain(|key, _| !self.is_stray_key(key));
                if fields.len() < count {
                    fields.insert(HIDDEN.to_owned(), Value::Null);
                }
                for (key, field) in fields {
                    let public = public.and_then(|object| object.get(key));
                    self.mask_value(field, public, &place.field(key));
                }
            }
            Value::String(_) | Value::Number(_) => {
                if !is_blank(value) && public != Some(value) && !place.shows(value, self) {
                    *value = HIDDEN.into();
                }
            }
            Value::Null | Value::Bool(_) => {}
        }
    }
}
