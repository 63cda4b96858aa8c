//! Finds values that Talos cannot read as the type of their field.
//!
//! Ichor reads many fields more loosely than Talos, because stored patches must stay readable
//! [same-input-same-bytes]. The findings never quote a value, which may be secret.

use super::values::{PROBLEMS_MAX, has_variable};
use super::{Finding, printable};
use crate::Allowed;
use crate::config::Document;
use crate::parse::decode::{below, is_scalar_of};
use crate::parse::leaf;
use crate::talos::schema::{self, Type};
use serde_json::Value;

pub(super) fn check(document: &Document, allowed: &Allowed, found: &mut Vec<Finding>) {
    // The main document is read with Talos's own types.
    let Some(kind) = document.kind_entry().filter(|_| !document.id.is_main()) else {
        return;
    };
    let mut check = TypeCheck {
        allowed,
        problems: Vec::new(),
    };
    check.value(&kind.ty, document.value(), &document.id.prefix());
    found.extend(check.problems.iter().map(|text| Finding::rejected(text)));
}

struct TypeCheck<'a> {
    allowed: &'a Allowed,
    problems: Vec<String>,
}

impl TypeCheck<'_> {
    fn value(&mut self, ty: &'static Type, value: &Value, path: &str) {
        match (ty, value) {
            (Type::Any, _)
            | (_, Value::Null)
            | (Type::Object | Type::Args | Type::Pem(_), Value::Object(_)) => {}
            (Type::Pointer(inner), _) => self.value(inner, value, path),
            (Type::Struct(name), Value::String(_)) if schema::shorthand(name).is_some() => {}
            (Type::Struct(name), Value::Object(fields)) => {
                for (key, inner) in fields {
                    self.field(name, key, inner, path);
                }
            }
            (Type::Map(of), Value::Object(fields)) => {
                for (key, inner) in fields {
                    self.value(of, inner, &below(path, printable(key)));
                }
            }
            (Type::List(_) | Type::Keyed(_), Value::Array(items)) => {
                for (index, item) in items.iter().enumerate() {
                    self.value(ty.item(), item, &format!("{path}[{index}]"));
                }
            }
            _ if has_variable(value) || is_scalar_of(value, ty) => {}
            _ => self.report(path, &format!("must be {}", leaf::expected(ty))),
        }
    }

    fn field(&mut self, parent: &str, key: &str, value: &Value, path: &str) {
        let path = below(path, printable(key));
        match schema::fields(parent)
            .get(key)
            .and_then(|field| field.exact.as_ref())
        {
            Some(exact) => self.value(&exact.ty, value, &path),
            None => self.report(&path, "is not a field of Talos"),
        }
    }

    fn report(&mut self, path: &str, problem: &str) {
        if self.problems.len() < PROBLEMS_MAX && !self.allowed.has(path) {
            self.problems.push(format!("{path} {problem}"));
        }
    }
}
