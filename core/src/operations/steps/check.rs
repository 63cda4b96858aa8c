//! Compiles and evaluates a cluster's health checks, which are CEL expressions about its objects.
//!
//! A result names the object, but never shows the values of its fields. A user who can read the
//! status may have no permission to read the object in the checked cluster.

use crate::common::expression::{to_cel, with_stack};
use crate::common::text::{LINE_MAX, shorten};
use crate::talos::halt::Wait;
use cel::parser::Parser;
use cel::{Context, ExecutionError, IdedExpr};
use ichor_crds::conditions::machine::HEALTH_CHECK_FAILED;
use ichor_crds::conditions::operation::HEALTH_CHECK_INVALID;
use ichor_crds::text::bounded;
use ichor_crds::{HealthCheck, is_object_name};
use serde_json::Value;

/// Maximum length of an expression, in bytes.
const LENGTH_MAX: usize = 512;
/// Maximum nesting of an expression.
const DEPTH_MAX: u16 = 32;
/// Maximum number of loops in an expression. The interpreter has no cost limit.
const LOOPS_MAX: usize = 2;
/// Maximum length of an object's name or namespace in a message. Kubernetes has the same limit for
/// names.
const NAME_LENGTH_MAX: usize = 253;
/// Maximum length of a parser's error in a message.
const PARSE_ERROR_LENGTH_MAX: usize = 200;
/// The macros that loop.
const LOOPS: [&str; 5] = ["all", "exists", "exists_one", "existsOne", "filter"];

/// The functions that an expression may call. The interpreter is built without its time functions.
const FUNCTIONS: [&str; 9] = [
    "size",
    "contains",
    "startsWith",
    "endsWith",
    "matches",
    "string",
    "int",
    "uint",
    "double",
];

/// A health check whose fields are valid.
#[derive(Debug)]
pub struct Check<'a> {
    /// The validated spec. Its fields are safe to use in the path of an API request.
    pub spec: &'a HealthCheck,
    expression: IdedExpr,
}

/// Why a check does not pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The objects are not as the check wants them, or were not read. Time may change that.
    Unmet(String),
    /// The check cannot be evaluated, so a person must correct it.
    Invalid(String),
}

impl Failure {
    /// Returns the wait that a rollout reports while `spec.healthChecks[index]` does not pass.
    pub fn into_wait(self, index: usize) -> Wait {
        let (why, cause) = match self {
            Self::Unmet(why) => (why, HEALTH_CHECK_FAILED),
            Self::Invalid(why) => (why, HEALTH_CHECK_INVALID),
        };
        let message =
            format!("spec.healthChecks[{index}] of the TalosCluster does not pass: {why}");
        Wait::new(HEALTH_CHECK_FAILED, shorten(&message, LINE_MAX)).because(cause)
    }
}

impl<'a> Check<'a> {
    /// Validates and compiles a check. The error contains the name of the invalid field and the
    /// problem.
    pub fn new(spec: &'a HealthCheck) -> Result<Self, (&'static str, String)> {
        let invalid = |field, why: &str| Err((field, why.to_owned()));
        let parts: Vec<&str> = spec.api_version.split('/').collect();
        if parts.len() > 2 || !parts.iter().all(|part| is_object_name(part)) {
            return invalid(
                "apiVersion",
                "must be a version such as v1, or a group and a version such as ceph.rook.io/v1",
            );
        }
        if parts.len() == 1 && spec.kind.to_lowercase().starts_with("secret") {
            return invalid(
                "kind",
                "a health check never reads Secrets; check the object that uses the Secret",
            );
        }
        if spec
            .namespace
            .as_deref()
            .is_some_and(|namespace| !is_object_name(namespace))
        {
            return invalid("namespace", "must be the name of a namespace");
        }
        if spec
            .name
            .as_deref()
            .is_some_and(|name| name.contains([',', '=', '\\', '/']))
        {
            return invalid("name", "must be the name of an object");
        }
        let expression = compile(&spec.expression).map_err(|why| ("expression", why))?;
        Ok(Self { spec, expression })
    }

    /// Returns why the expression cannot be evaluated, if it has a variable that is neither `object`
    /// nor that of a loop. [`Self::new`] allows this, because a stored check may never reach that variable.
    pub fn unknown_variable(&self) -> Option<String> {
        let source = &self.spec.expression;
        let is_of_loop = |name: &str| {
            let arguments = source.split('(').skip(1);
            let mut calls = called_names(source).into_iter().zip(arguments);
            calls.any(|(called, arguments)| {
                LOOPS.contains(&called) && arguments.split(',').next().map(str::trim) == Some(name)
            })
        };
        let references = self.expression.references();
        let mut names = references.variables();
        // The names that the parser adds begin with a sign.
        names.retain(|name| *name != "object" && !name.starts_with('@') && !is_of_loop(name));
        names.into_iter().min().map(describe_unknown_variable)
    }

    /// Returns why an object does not pass the check, or `None` if it passes.
    pub fn problem(&self, object: &Value) -> Option<Failure> {
        let result = with_stack(|| {
            let mut context = Context::default();
            context.add_variable_from_value("object", to_cel(object));
            context.resolve(&self.expression)
        });
        let (failure, why): (fn(String) -> Failure, String) = match result {
            Some(Ok(cel::Value::Bool(true))) => return None,
            Some(Ok(cel::Value::Bool(false))) => (Failure::Unmet, "is false".to_owned()),
            Some(Ok(_)) => (Failure::Invalid, "is neither true nor false".to_owned()),
            // Show the key only if the user wrote it. A computed key may be a value of the object.
            Some(Err(ExecutionError::NoSuchKey(key)))
                if self.spec.expression.contains(key.as_str()) =>
            {
                (Failure::Unmet, format!("needs the missing field {key}"))
            }
            Some(Err(ExecutionError::UndeclaredReference(name))) => {
                (Failure::Invalid, describe_unknown_variable(&name))
            }
            // The cause may pass, as a list that is empty for a moment.
            Some(Err(_)) | None => (
                Failure::Unmet,
                "cannot be evaluated with the types of its fields".to_owned(),
            ),
        };
        let names: Vec<String> = ["namespace", "name"]
            .into_iter()
            .filter_map(|field| object["metadata"][field].as_str())
            .map(|name| bounded(name, NAME_LENGTH_MAX))
            .collect();
        let kind = &self.spec.kind;
        let expression = &self.spec.expression;
        let names = names.join("/");
        Some(failure(format!("for {kind} {names}, {expression} {why}")))
    }
}

fn describe_unknown_variable(name: &str) -> String {
    format!("uses the unknown variable {name}; to read a field, write object.{name}")
}

/// Parses an expression, and rejects it if it could be too costly, calls an unknown function, or
/// ignores the object.
fn compile(source: &str) -> Result<IdedExpr, String> {
    if source.len() > LENGTH_MAX {
        return Err(format!("may have at most {LENGTH_MAX} bytes"));
    }
    // Loops are counted below by the name before each `(`. A comment between the name and its
    // parenthesis would hide a loop from that count.
    if source
        .trim_end()
        .split_once("//")
        .is_some_and(|(_, rest)| rest.contains(['\n', '\r']))
    {
        return Err("may have a comment only in its last line".to_owned());
    }
    let parse = || {
        let parsed = Parser::new().max_recursion_depth(DEPTH_MAX).parse(source);
        parsed.map_err(|failure| {
            failure
                .errors
                .first()
                .map(|error| bounded(&error.msg, PARSE_ERROR_LENGTH_MAX))
        })
    };
    let parsed = with_stack(parse).unwrap_or(Err(None));
    let expression =
        parsed.map_err(|why| format!("is not a CEL expression: {}", why.unwrap_or_default()))?;
    let calls = called_names(source);
    let loop_count = calls.iter().filter(|name| LOOPS.contains(name)).count();
    if calls.contains(&"map") || loop_count > LOOPS_MAX {
        return Err(format!(
            "may use all, exists, exists_one and filter {LOOPS_MAX} times in total, and may not use map; split it into several checks"
        ));
    }
    let references = expression.references();
    let is_unknown =
        |name: &&str| name.starts_with(char::is_alphabetic) && !FUNCTIONS.contains(name);
    if let Some(name) = references.functions().into_iter().filter(is_unknown).min() {
        return Err(format!(
            "calls the unknown function {name}; the known ones are has, all, exists, exists_one, filter, {}",
            FUNCTIONS.join(", ")
        ));
    }
    if !references.has_variable("object") {
        return Err(
            "must use the variable object, such as object.status.phase == \"Ready\"".to_owned(),
        );
    }
    Ok(expression)
}

/// Returns the name before each opening parenthesis in the source of an expression.
fn called_names(source: &str) -> Vec<&str> {
    let is_separator = |character: char| !character.is_ascii_alphanumeric() && character != '_';
    source
        .match_indices('(')
        .filter_map(|(index, _)| source[..index].trim_end().rsplit(is_separator).next())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn ceph(expression: &str) -> HealthCheck {
        HealthCheck {
            api_version: "ceph.rook.io/v1".to_owned(),
            kind: "CephCluster".to_owned(),
            expression: expression.to_owned(),
            ..HealthCheck::default()
        }
    }

    #[test]
    fn only_the_object_and_the_variables_of_loops_are_known() {
        for (expression, want) in [
            ("object.spec.x && status.y", Some("status")),
            ("true || object.a == Ready", Some("Ready")),
            ("has(status.y) && object.a", Some("status")),
            ("object.items.all(item, item.ok && other.ok)", Some("other")),
            ("object.items.all( a , a.list.exists(b, b == a.x))", None),
            ("size(object.items.filter(a, a.ok)) == 1", None),
            ("object.status.phase == 'status'", None),
        ] {
            let spec = ceph(expression);
            let found = Check::new(&spec).expect(expression).unknown_variable();
            assert_eq!(found, want.map(describe_unknown_variable), "{expression}");
        }
    }

    #[test]
    fn a_check_names_its_problem_without_a_value() {
        let object = json!({
            "metadata": {"namespace": "rook", "name": "main"},
            "status": {"health": "HEALTH_WARN", "up": 3, "conditions": [{"type": "Ready", "status": "True"}]},
        });
        for (expression, want) in [
            ("object.status.health != 'HEALTH_ERR'", None),
            (
                "object.status.up == 3 && object.status.up >= 2 && object.status.up - 1 == 2",
                None,
            ),
            (
                "object.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')",
                None,
            ),
            ("!has(object.spec)", None),
            (
                "object.status.health.matches('^H') && size(object.status.conditions.filter(c, c.type in ['Ready'])) == int('1')",
                None,
            ),
            ("object.status.health == 'HEALTH_OK'", Some("is false")),
            (
                "object.status.helth == 'HEALTH_OK'",
                Some("the missing field helth"),
            ),
            (
                "object.status.health == status.health",
                Some("the unknown variable status; to read a field, write object.status"),
            ),
            ("object.status.health", Some("neither true nor false")),
            ("object.status.health > 1", Some("the types of its fields")),
            (
                "object[object.status.health]",
                Some("the types of its fields"),
            ),
        ] {
            let spec = ceph(expression);
            let problem = Check::new(&spec).expect(expression).problem(&object);
            assert_eq!(
                problem.is_some(),
                want.is_some(),
                "{expression}: {problem:?}"
            );
            for (failure, want) in problem.iter().zip(want) {
                let (Failure::Unmet(problem) | Failure::Invalid(problem)) = failure;
                let may_pass = !want.contains("neither") && !want.contains("variable");
                assert_eq!(matches!(failure, Failure::Unmet(_)), may_pass, "{problem}");
                assert!(
                    problem.starts_with("for CephCluster rook/main, "),
                    "{problem}"
                );
                assert!(
                    problem.ends_with(want) && !problem.contains("WARN"),
                    "{problem}"
                );
            }
        }
    }

    #[test]
    fn a_mistake_in_a_check_names_its_field() {
        type Change = fn(&mut HealthCheck);
        let rows: [(&str, Change); 14] = [
            ("expression", |spec| {
                spec.expression = "object.a.exist(c, c)".to_owned();
            }),
            ("expression", |spec| {
                spec.expression = "object.a.all(c, c.startswith('a'))".to_owned();
            }),
            ("expression", |spec| {
                spec.expression = "object.a.map // c\n(x, x) == []".to_owned();
            }),
            ("apiVersion", |spec| {
                spec.api_version = "v1/secrets/..".to_owned();
            }),
            ("apiVersion", |spec| spec.api_version = "../api".to_owned()),
            ("kind", |spec| {
                (spec.api_version, spec.kind) = ("v1".to_owned(), "Secret".to_owned());
            }),
            ("namespace", |spec| {
                spec.namespace = Some("default/secrets?".to_owned());
            }),
            ("name", |spec| spec.name = Some("a,type=b".to_owned())),
            ("expression", |spec| {
                spec.expression = "object.status.health = 'HEALTH_OK'".to_owned();
            }),
            ("expression", |spec| {
                spec.expression = "status.health == 'HEALTH_OK'".to_owned();
            }),
            ("expression", |spec| {
                spec.expression = "object.a.map (x, x + x) == []".to_owned();
            }),
            ("expression", |spec| {
                spec.expression = "object.a.all(x, x.all(y, y.all(z, z)))".to_owned();
            }),
            ("expression", |spec| {
                spec.expression = format!("{}object{}", "(".repeat(250), ")".repeat(250));
            }),
            ("expression", |spec| {
                spec.expression = format!("object{}", "+1".repeat(250));
            }),
        ];
        for (want, change) in rows {
            let mut spec = ceph("object.status.ready");
            change(&mut spec);
            assert_eq!(
                Check::new(&spec).err().map(|(field, _)| field),
                Some(want),
                "{spec:?}"
            );
        }
    }
}
