//! Evaluates the CEL validation rules of a CRD.
//!
//! Of the functions that Kubernetes adds to CEL, only those that Ichor's rules use are available.

use super::Mistake;
use crate::common::expression::to_cel;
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

/// Evaluates CEL rules, and compiles each rule only once.
pub(super) struct Rules {
    environment: Arc<Env>,
    /// The programs by their source; `None` for a rule that does not compile.
    compiled: HashMap<String, Option<Program>>,
    /// The cached results of rules that call `matches()`, by rule and value. These rules are slow,
    /// because the `cel` crate compiles the regular expression in each evaluation.
    cached_results: HashMap<(String, String), Option<bool>>,
}

impl Default for Rules {
    fn default() -> Self {
        let mut environment = Env::stdlib().with_optional_support(true);
        // An error can be ignored here: the rules that call a missing function then fail.
        environment.add_extension(cel::extensions::strings).ok();
        Self {
            environment: Arc::new(environment),
            compiled: HashMap::new(),
            cached_results: HashMap::new(),
        }
    }
}

impl Rules {
    /// Returns a mistake for each rule of `schema` that a new value breaks. Skips transition rules,
    /// which need the old value.
    pub(super) fn check(&mut self, schema: &Value, path: &str, value: &Value) -> Vec<Mistake> {
        self.broken_rules(schema, path, None, value)
    }

    /// Returns a mistake for each transition rule of `schema` that the change from `old` to `new`
    /// breaks.
    pub(super) fn check_update(
        &mut self,
        schema: &Value,
        path: &str,
        old: &Value,
        new: &Value,
    ) -> Vec<Mistake> {
        self.broken_rules(schema, path, Some(old), new)
    }

    /// Evaluates the transition rules if there is an `old` value, and the other rules if there is
    /// none. A rule that cannot be evaluated is reported as broken.
    fn broken_rules(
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
            let is_applicable = needs_old == old.is_some();
            let is_broken =
                is_applicable && self.evaluate_cached(text("rule"), old, value) != Some(true);
            is_broken.then(|| Mistake::new(path.trim_start_matches('.'), text("message")))
        });
        broken.collect()
    }

    /// Returns the result of a rule, from the cache if possible; `None` if the evaluation fails.
    fn evaluate_cached(
        &mut self,
        source: &str,
        old: Option<&Value>,
        value: &Value,
    ) -> Option<bool> {
        if old.is_some() || !source.contains("matches(") {
            return self.evaluate(source, old, value);
        }
        let key = (source.to_owned(), value.to_string());
        if let Some(known) = self.cached_results.get(&key) {
            return *known;
        }
        let result = self.evaluate(source, None, value);
        self.cached_results.insert(key, result);
        result
    }

    fn evaluate(&mut self, source: &str, old: Option<&Value>, value: &Value) -> Option<bool> {
        let program = self
            .compiled
            .entry(source.to_owned())
            .or_insert_with(|| self.environment.compile(source).ok());
        let mut context = Context::with_env(Arc::clone(&self.environment));
        add_functions(&mut context).ok()?;
        context.add_variable_from_value("self", to_cel(value));
        context.add_variable_from_value(
            "oldSelf",
            old.map_or_else(
                || cel::Value::Opaque(Arc::new(OptionalValue::none())),
                to_cel,
            ),
        );
        Some(program.as_ref()?.execute(&context).ok()? == cel::Value::Bool(true))
    }
}

/// Adds simplified versions of Kubernetes' CEL functions. They represent a URL as a string, and a
/// duration as a number of seconds.
fn add_functions(context: &mut Context<'_, '_>) -> Result<(), DeclarationError> {
    let url_getter = |part: fn(&Uri) -> &str| {
        move |This(url): This<Text>| url.parse().map_or_default(|uri| part(&uri).to_owned())
    };
    context.add_function("isIP", |text: Text| text.parse().is_ok_and(is_canonical))?;
    context.add_function("isCIDR", |text: Text| {
        text.parse()
            .is_ok_and(|network: IpNet| is_canonical(network.addr()))
    })?;
    context.add_function("isURL", |text: Text| text.parse::<Uri>().is_ok())?;
    context.add_function("url", |text: Text| text)?;
    context.add_function(
        "getScheme",
        url_getter(|uri| uri.scheme_str().unwrap_or_default()),
    )?;
    context.add_function("getEscapedPath", url_getter(Uri::path))?;
    context.add_function("getSeconds", |This(seconds): This<i64>| seconds)?;
    context.add_function("duration", |text: Text| {
        text.parse()
            .map_or(0, |duration: SignedDuration| duration.as_secs())
    })
}

/// Whether Kubernetes accepts an address. It rejects only IPv4-mapped IPv6 addresses.
fn is_canonical(address: IpAddr) -> bool {
    address == address.to_canonical()
}
