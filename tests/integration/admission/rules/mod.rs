//! The rules of admission, each with an accepted and a refused example and the message. Tests try them with kubectl on a real API server,
//! and `docs/reference/admission.md` is generated from them. The conformance suite (tests/integration/conformance) tries them as well, with CRD rules and
//! policies.

mod clusters;
pub mod fixtures;
mod others;
pub mod table;
pub mod users;

use anyhow::Result;
use futures::stream::{self, StreamExt, TryStreamExt};
use ichor_ground::Kubectl;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use serde_json::{Value, json};
use users::accepted;

/// A request to the API server. Changes are JSON merge patches.
pub enum Attempt {
    /// Creates the example of the kind with a change.
    Create(Value),
    /// Changes the object with this name.
    Patch(&'static str, Value),
    /// Deletes the object with this name.
    Delete(&'static str),
    /// Sends a request with these kubectl flags, which set the user.
    As(&'static [&'static str], Box<Attempt>),
}

/// A rule of admission.
pub struct Row {
    /// The kind that it applies to.
    pub kind: &'static str,
    /// The rule in words.
    pub rule: &'static str,
    /// A request that is accepted.
    pub accepted: Attempt,
    /// A request that is refused.
    pub refused: Attempt,
    /// The message of the webhook, or of the CRD if only that has the rule.
    pub message: &'static str,
    /// The message of the CRD or the policy, which comes first where these are installed.
    pub first: Option<&'static str>,
    /// Whether the webhook leaves the rule to the CRD.
    pub is_only_in_crd: bool,
}

impl Row {
    /// Sets the message of the CRD or the policy that contains the same rule.
    pub fn first(mut self, words: &'static str) -> Self {
        self.first = Some(words);
        self
    }

    /// Marks the rule and its message as those of the CRD.
    pub fn only_in_crd(mut self) -> Self {
        self.is_only_in_crd = true;
        self
    }
}

pub fn row(
    kind: &'static str,
    rule: &'static str,
    accepted: Attempt,
    refused: Attempt,
    message: &'static str,
) -> Row {
    Row {
        kind,
        rule,
        accepted,
        refused,
        message,
        first: None,
        is_only_in_crd: false,
    }
}

/// Sends a request as a dry run, which is checked in full.
pub async fn attempt(
    admin: &Kubectl,
    kind: &str,
    what: &Attempt,
    flags: &[&str],
) -> Result<CommandOutput> {
    let dry = [&["--dry-run=server"], flags].concat();
    match what {
        Attempt::As(who, what) => {
            Box::pin(attempt(admin, kind, what, &[flags, who].concat())).await
        }
        Attempt::Create(change) => {
            let mut object = fixtures::example(kind);
            merge(&mut object, change);
            admin
                .pipe(
                    &[&["create", "-f", "-"], &dry[..]].concat(),
                    &object.to_string(),
                )
                .await
        }
        Attempt::Patch(name, change) => admin.merge(kind, name, change, &dry).await,
        Attempt::Delete(name) => {
            let args = ["delete", kind, name, "-n", NAMESPACE];
            admin.try_run(&[&args, &dry[..]].concat()).await
        }
    }
}

/// Tries the rules and returns the failures. `check` checks the output of a refused request.
pub async fn try_all(
    admin: &Kubectl,
    rows: Vec<Row>,
    check: fn(&Row, &CommandOutput) -> Result<()>,
) -> Result<Vec<String>> {
    let tried = rows.into_iter().map(async |row| -> Result<Vec<String>> {
        let output = attempt(admin, row.kind, &row.accepted, &[]).await?;
        let good = accepted(&output);
        let output = attempt(admin, row.kind, &row.refused, &[]).await?;
        let wrong = [good, check(&row, &output)]
            .into_iter()
            .filter_map(Result::err);
        Ok(wrong
            .map(|error| format!("{}, {}: {error}", row.kind, row.rule))
            .collect())
    });
    // These are dry runs, so they do not affect each other.
    let wrong: Vec<Vec<String>> = stream::iter(tried).buffered(4).try_collect().await?;
    Ok(wrong.concat())
}

/// Returns a change of the spec.
#[allow(clippy::needless_pass_by_value, reason = "callers pass json! literals")]
pub fn spec(change: Value) -> Value {
    json!({"spec": change})
}

/// Applies a JSON merge patch (RFC 7386).
fn merge(value: &mut Value, change: &Value) {
    let Value::Object(changes) = change else {
        *value = change.clone();
        return;
    };
    if !value.is_object() {
        *value = json!({});
    }
    for (key, change) in changes {
        match (change, value.as_object_mut()) {
            (Value::Null, Some(fields)) => drop(fields.remove(key)),
            _ => merge(&mut value[key], change),
        }
    }
}
