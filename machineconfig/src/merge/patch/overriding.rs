//! Finds the patches that may undo a part of an earlier patch. Every other patch only adds settings.

use super::{Form, Patch, Step};
use crate::config::Id;
use crate::parse::decode::below;
use crate::talos::schema::{self, Type};
use serde_json::Value;
use std::collections::HashSet;

/// The settings that the patches so far have written.
#[derive(Default)]
pub struct Written(HashSet<String>);

impl Written {
    /// Adds the next patch, in the order in which patches are applied. Returns whether it may change
    /// or remove a value of an earlier one.
    pub fn is_overridden_by(&mut self, patch: &Patch) -> bool {
        let Form::Merge(steps) = &patch.0 else {
            return true;
        };
        let mut overrides = false;
        for step in steps {
            overrides |= match step {
                Step::Merge(document) => {
                    let ty = document.kind_entry().map_or(&Type::Any, |kind| &kind.ty);
                    let fields = document.value.as_object().into_iter().flatten();
                    let settings = fields.filter(|(key, _)| !Id::FIELDS.contains(&key.as_str()));
                    self.add_fields(ty, settings, &document.id.prefix())
                }
                Step::Delete(..) => true,
            };
        }
        overrides
    }

    /// Adds the fields of a value of type `ty`. Returns whether one of them was written before.
    fn add_fields<'a>(
        &mut self,
        ty: &'static Type,
        fields: impl Iterator<Item = (&'a String, &'a Value)>,
        path: &str,
    ) -> bool {
        let mut was_written = false;
        for (key, value) in fields {
            let (path, field_type) = (below(path, key), ty.field(key).unwrap_or(&Type::Any));
            was_written |= match value {
                _ if is_replaced(ty, key) => !self.0.insert(path),
                Value::Object(inner) => self.add_fields(field_type, inner.iter(), &path),
                // The items are appended.
                Value::Array(_) if matches!(field_type, Type::List(_)) => false,
                _ => !self.0.insert(path),
            };
        }
        was_written
    }
}

/// Whether a patch replaces the whole value of a field, under any contract.
fn is_replaced(parent: &Type, key: &str) -> bool {
    match parent {
        Type::Pointer(inner) => is_replaced(inner, key),
        Type::Struct(name) => schema::fields(name)
            .get(key)
            .is_some_and(|field| field.exact.as_ref().is_some_and(|exact| exact.replace)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_patch_overrides_only_if_it_may_change_an_earlier_value() {
        let mirror =
            "{apiVersion: v1alpha1, kind: RegistryMirrorConfig, name: NAME, skipFallback: true}";
        let mut written = Written::default();
        for (text, want) in [
            ("machine: {sysctls: {a: '1'}}", false),
            ("machine: {sysctls: {b: '1'}}", false),
            ("machine: {sysctls: {a: '2'}}", true),
            ("machine: {certSANs: [a]}", false),
            ("machine: {certSANs: [b]}", false),
            ("cluster: {network: {podSubnets: [10.1.0.0/16]}}", false),
            ("cluster: {network: {podSubnets: [10.2.0.0/16]}}", true),
            (&mirror.replace("NAME", "a.example.com"), false),
            (&mirror.replace("NAME", "b.example.com"), false),
            (&mirror.replace("NAME", "a.example.com"), true),
            ("machine: {env: {$patch: delete}}", true),
            ("[{op: add, path: /machine/env, value: {}}]", true),
        ] {
            let patch = Patch::parse(text).expect("a patch");
            assert_eq!(written.is_overridden_by(&patch), want, "{text}");
        }
    }
}
