//! A test case for one rule.

use crate::examples::ground::{Ground, example};
use anyhow::{Context, Result, bail, ensure};
use ichor_core::common::schema::Schemas;
use kube::api::{DynamicObject, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

/// A rule of a CRD. Several fields may have a rule with the same message.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    pub kind: String,
    /// The field in the message, such as `spec.volumes[].name`.
    pub field: String,
    pub message: String,
}

/// The field without the indices of lists. The API server calls the whole object `<nil>`.
fn field_of(path: &str) -> String {
    let mut parts = path.trim_start_matches("<nil>").split('[');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |field, part| {
        let rest = part.split_once(']').map_or(part, |(_, rest)| rest);
        field + "[]" + rest
    })
}

/// An example with a change that a rule refuses, and with one that it accepts. Changes are merge patches of the spec.
pub struct Case {
    example: &'static str,
    message: &'static str,
    refused: Value,
    accepted: Value,
    stored: Option<Stored>,
    name: Option<String>,
}

/// The stored object before the change.
struct Stored {
    spec: Value,
    status: Value,
}

/// Creates `example` with the change `refused`, which fails with `message`, and with `accepted`, which succeeds.
pub fn rule(example: &'static str, message: &'static str, refused: Value, accepted: Value) -> Case {
    Case {
        example,
        message,
        refused,
        accepted,
        stored: None,
        name: None,
    }
}

impl Case {
    /// Changes a stored object instead: the example with the changes `spec` and `status`.
    pub fn of_stored(mut self, spec: Value, status: Value) -> Self {
        self.stored = Some(Stored { spec, status });
        self
    }

    /// Sets the name of the refused object.
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Tries both changes and returns the rule of the refusal.
    pub async fn check(
        &self,
        ground: &Ground,
        schemas: &mut Schemas,
        number: usize,
    ) -> Result<Rule> {
        let what = || format!("{} {}", self.example, self.message);
        let example = example(self.example)?;
        let kind = example.types.as_ref().context("a kind")?.kind.clone();
        let attempt = match &self.stored {
            Some(stored) => {
                let name = self.store(ground, &kind, example, stored, number).await;
                Attempt::Change(name.with_context(what)?)
            }
            None => Attempt::Create(Box::new(example)),
        };
        let refused = attempt
            .make(ground, &kind, &self.refused, self.name.as_deref())
            .await;
        let Err(kube::Error::Api(output)) = refused else {
            bail!("{}: wanted a refusal, got {refused:?}", what());
        };
        let causes = output.details.iter().flat_map(|details| &details.causes);
        let mut causes = causes.filter(|cause| cause.message.contains(self.message));
        let cause = causes
            .next()
            .with_context(|| format!("{}: refused with {}", what(), output.message))?;
        attempt
            .make(ground, &kind, &self.accepted, None)
            .await
            .with_context(what)?;
        if let Attempt::Create(example) = &attempt {
            self.check_offline(schemas, example, &cause.field)
                .with_context(what)?;
        }
        Ok(Rule {
            kind,
            field: field_of(&cause.field),
            message: self.message.to_owned(),
        })
    }

    /// `ichor config validate` must decide as the API server does.
    fn check_offline(
        &self,
        schemas: &mut Schemas,
        example: &DynamicObject,
        field: &str,
    ) -> Result<()> {
        let mut check = |change, name| schemas.check(&mut json!(changed(example, change, name)));
        let (refused, accepted) = (
            check(&self.refused, self.name.as_deref()),
            check(&self.accepted, None),
        );
        let mut same = refused
            .iter()
            .filter(|it| field_of(&it.path) == field_of(field));
        ensure!(
            same.any(|it| it.text == self.message),
            "without an API server: {refused:?}"
        );
        ensure!(accepted.is_empty(), "without an API server: {accepted:?}");
        Ok(())
    }

    async fn store(
        &self,
        ground: &Ground,
        kind: &str,
        mut object: DynamicObject,
        stored: &Stored,
        number: usize,
    ) -> Result<String> {
        let name = if kind == "TalosMachine" {
            let uuid = format!("4c4c4544-0042-3510-8052-{number:012x}");
            object.data["spec"]["identity"]["uuid"] = json!(uuid);
            uuid
        } else {
            format!("case-{number}")
        };
        object.metadata.name = Some(name.clone());
        let api = ground.api(kind);
        api.create(&PostParams::default(), &object).await?;
        let spec = Patch::Merge(json!({"spec": stored.spec}));
        api.patch(&name, &PatchParams::default(), &spec).await?;
        if !stored.status.is_null() {
            let status = Patch::Merge(json!({"status": stored.status}));
            api.patch_status(&name, &PatchParams::default(), &status)
                .await?;
        }
        Ok(name)
    }
}

enum Attempt {
    Create(Box<DynamicObject>),
    Change(String),
}

impl Attempt {
    /// Sends the request as a dry run.
    async fn make(
        &self,
        ground: &Ground,
        kind: &str,
        change: &Value,
        name: Option<&str>,
    ) -> Result<(), kube::Error> {
        let api = ground.api(kind);
        match self {
            Self::Create(example) => {
                let object = changed(example, change, name);
                let dry_run = PostParams {
                    dry_run: true,
                    ..PostParams::default()
                };
                api.create(&dry_run, &object).await.map(drop)
            }
            Self::Change(stored) => {
                let dry_run = PatchParams {
                    dry_run: true,
                    ..PatchParams::default()
                };
                let patch = Patch::Merge(json!({"spec": change}));
                api.patch(stored, &dry_run, &patch).await.map(drop)
            }
        }
    }
}

fn changed(example: &DynamicObject, change: &Value, name: Option<&str>) -> DynamicObject {
    let mut object = example.clone();
    merge(&mut object.data["spec"], change);
    if let Some(name) = name {
        object.metadata.name = Some(name.to_owned());
    }
    object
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
        if change.is_null() {
            if let Some(fields) = value.as_object_mut() {
                fields.remove(key);
            }
        } else {
            merge(&mut value[key], change);
        }
    }
}
