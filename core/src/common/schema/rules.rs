//! Evaluates the CEL rules of a CRD, with those functions of Kubernetes that Ichor's rules use.

use super::Mistake;
use crate::common::expression::converted;
use cel::extractors::This;
use cel::objects::OptionalValue;
use cel::{Context, DeclarationError, Env, Program};
use http::Uri;
use ipnet::IpNet;
use jiff::SignedDuration;
use serde_json::Value;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

type Text = Arc<String>;

/// The rules that were compiled so far, by their source.
pub(super) struct Rules {
    environment: Arc<Env>,
    compiled: HashMap<String, Option<Program>>,
    /// The results of rules with a pattern, by rule and value. The library compiles the pattern in each evaluation.
    matched: HashMap<(String, String), Option<bool>>,
}

impl Default for Rules {
    fn default() -> Self {
        let mut environment = Env::stdlib().with_optional_support(true);
        // Without a function, the rules that call it fail.
        environment.add_extension(cel::extensions::strings).ok();
        Self {
            environment: Arc::new(environment),
            compiled: HashMap::new(),
            matched: HashMap::new(),
        }
    }
}

impl Rules {
    /// Returns a mistake for each rule of `schema` that does not hold. Rules about changes do not apply to a new object.
    pub(super) fn check(&mut self, schema: &Value, path: &str, value: &Value) -> Vec<Mistake> {
        self.broken(schema, path, None, value)
    }

    /// Does the same for the rules about changes.
    pub(super) fn check_update(
        &mut self,
        schema: &Value,
        path: &str,
        old: &Value,
        new: &Value,
    ) -> Vec<Mistake> {
        self.broken(schema, path, Some(old), new)
    }

    fn broken(
        &mut self,
        schema: &Value,
        path: &str,
        old: Option<&Value>,
        value: &Value,
    ) -> Vec<Mistake> {
        let rules = schema["x-kubernetes-validations"]
            .as_array()
            .into_iter()
            .flatten();
        let broken = rules.filter_map(|rule| {
            let text = |field: &str| rule[field].as_str().unwrap_or_default();
            let needs_old = text("rule").contains("oldSelf") && rule["optionalOldSelf"] != true;
            let path = format!("{path}{}", text("fieldPath"));
            (needs_old == old.is_some() && self.holds(text("rule"), old, value) != Some(true))
                .then(|| Mistake::new(path.trim_start_matches('.'), text("message")))
        });
        broken.collect()
    }

    fn holds(&mut self, source: &str, old: Option<&Value>, value: &Value) -> Option<bool> {
        if old.is_some() || !source.contains("matches(") {
            return self.evaluate(source, old, value);
        }
        let key = (source.to_owned(), value.to_string());
        if let Some(known) = self.matched.get(&key) {
            return *known;
        }
        let result = self.evaluate(source, None, value);
        self.matched.insert(key, result);
        result
    }

    fn evaluate(&mut self, source: &str, old: Option<&Value>, value: &Value) -> Option<bool> {
        let program = self.compiled.entry(source.to_owned());
        let program = program.or_insert_with(|| self.environment.compile(source).ok());
        let mut context = Context::with_env(Arc::clone(&self.environment));
        add_functions(&mut context).ok()?;
        context.add_variable_from_value("self", converted(value));
        context.add_variable_from_value(
            "oldSelf",
            old.map_or_else(
                || cel::Value::Opaque(Arc::new(OptionalValue::none())),
                converted,
            ),
        );
        Some(program.as_ref()?.execute(&context).ok()? == cel::Value::Bool(true))
    }
}

/// A URL stays text here, and a duration becomes a number of seconds.
fn add_functions(context: &mut Context<'_, '_>) -> Result<(), DeclarationError> {
    let part = |part: fn(&Uri) -> &str| {
        move |This(url): This<Text>| {
            url.parse()
                .map(|it| part(&it).to_owned())
                .unwrap_or_default()
        }
    };
    context.add_function("isIP", |it: Text| it.parse().is_ok_and(is_plain))?;
    context.add_function("isCIDR", |it: Text| {
        it.parse().is_ok_and(|it: IpNet| is_plain(it.addr()))
    })?;
    context.add_function("isURL", |it: Text| it.parse::<Uri>().is_ok())?;
    context.add_function("url", |it: Text| it)?;
    context.add_function("getScheme", part(|it| it.scheme_str().unwrap_or_default()))?;
    context.add_function("getEscapedPath", part(Uri::path))?;
    context.add_function("getSeconds", |This(seconds): This<i64>| seconds)?;
    context.add_function("duration", |it: Text| {
        it.parse().map_or(0, |it: SignedDuration| it.as_secs())
    })
}

/// Kubernetes refuses an IPv4 address that is written as one of IPv6.
fn is_plain(address: IpAddr) -> bool {
    address == address.to_canonical()
}
