//! Hides in a whole configuration what a difference would hide [never-show-secrets].

use super::{Place, is_blank};
use crate::compare::conceal::{Concealed, HIDDEN};
use crate::config::{Config, Id};
use serde_json::Value;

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

    fn mask_value(&self, value: &mut Value, public: Option<&Value>, place: &Place) {
        match value {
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
