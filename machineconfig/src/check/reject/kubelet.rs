//! Finds settings of the kubelet that Talos's validator accepts, but that Talos cannot decode when
//! it starts the kubelet.
//!
//! The rules come from `prepareExtraConfig` in
//! `internal/app/machined/pkg/controllers/k8s/kubelet_spec.go`. The findings are only advice,
//! because a newer Talos may know more fields than Ichor.

use super::{Finding, VARIABLE, Weight, printable};
use crate::Allowed;
use crate::config::Document;
use crate::parse::decode::{below, decode};
use crate::parse::leaf;
use crate::parse::spelling;
use crate::parse::yaml::Node;
use crate::talos::schema::{self, KUBELET, MAIN, Type};
use serde_json::Value;

/// Maximum number of findings in one document. The limit bounds the work, because each spelling
/// suggestion compares a name with all fields.
const PROBLEMS_MAX: usize = 16;

pub(super) fn check(document: &Document, allowed: &Allowed, found: &mut Vec<Finding>) {
    let (pointer, path) = match document.kind() {
        MAIN => (
            "/machine/kubelet/extraConfig",
            "machine.kubelet.extraConfig",
        ),
        "KubeletConfig" => ("/config", "KubeletConfig: config"),
        _ => return,
    };
    let Some(settings) = document.value().pointer(pointer) else {
        return;
    };
    let mut schema_check = SchemaCheck {
        allowed,
        problems: Vec::new(),
    };
    schema_check.visit(settings, &Type::Struct(KUBELET.to_owned()), path);
    found.extend(schema_check.problems.into_iter().map(|text| Finding {
        text,
        weight: Weight::Advice,
    }));
}

/// Checks the kubelet's settings against their schema. Unlike the decoder, the search continues
/// after a problem, so that an existing problem cannot hide a new problem.
struct SchemaCheck<'a> {
    allowed: &'a Allowed,
    problems: Vec<String>,
}

impl SchemaCheck<'_> {
    fn visit(&mut self, value: &Value, ty: &Type, path: &str) {
        match (ty, value) {
            (Type::Any, _) | (_, Value::Null) => {}
            (_, Value::String(text)) if text.contains(VARIABLE) => {}
            (Type::Struct(name), Value::Object(fields)) => {
                for (key, inner) in fields {
                    let path = below(path, printable(key));
                    match schema::fields(name).get(key) {
                        Some(field) => self.visit(inner, &field.ty, &path),
                        None if key.contains(VARIABLE) => {}
                        None => self.report(&path, || {
                            let remark = spelling::hint_for_key(name, key);
                            format!("is not a field of the kubelet that Ichor knows{remark}; check its spelling")
                        }),
                    }
                }
            }
            (Type::Map(of), Value::Object(entries)) => {
                for (key, inner) in entries {
                    self.visit(inner, of, &below(path, printable(key)));
                }
            }
            (Type::List(of), Value::Array(elements)) => {
                for (index, element) in elements.iter().enumerate() {
                    self.visit(element, of, &format!("{path}[{index}]"));
                }
            }
            (Type::Text, Value::Number(_) | Value::Bool(_)) => {
                self.report(path, || "must be text; put it in quotes".to_owned());
            }
            _ if is_scalar_of(value, ty) => {}
            (Type::Int { .. } | Type::Float | Type::Bool, Value::String(_)) => {
                self.report(path, || {
                    format!("must be {}, without quotes", leaf::expected(ty))
                });
            }
            _ => self.report(path, || format!("must be {}", leaf::expected(ty))),
        }
    }

    /// Adds a problem, unless the setting is explicitly allowed or there are too many problems.
    fn report(&mut self, path: &str, problem: impl FnOnce() -> String) {
        if self.problems.len() < PROBLEMS_MAX && !self.allowed.has(path) {
            self.problems.push(format!(
                "{path} {}, or the next boot may have no kubelet",
                problem()
            ));
        }
    }
}

/// Whether a value is a valid scalar of a type. Unlike Talos's decoder, Kubernetes never converts
/// between strings and other types.
fn is_scalar_of(value: &Value, ty: &Type) -> bool {
    !(value.is_array() || value.is_object())
        && value.is_string() == matches!(ty, Type::Text | Type::Leaf(_))
        && decode(&Node::from_value(value), ty, "", &Allowed::default()).is_ok()
}
