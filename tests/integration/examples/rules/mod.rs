//! Tests every rule of the CRDs with an object that it refuses, its message, and a similar object that it accepts.

mod access;
mod backup;
mod case;
mod cluster;
mod machine;
mod operation;
mod patch;
mod reclaim;
mod storage;

use crate::examples::ground::Ground;
use anyhow::{Result, ensure};
use case::{Case, Rule};
use ichor_core::common::schema::Schemas;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use std::collections::BTreeSet;

#[tokio::test]
async fn every_rule_refuses_and_accepts_an_example() -> Result<()> {
    let ground = Ground::start().await?;
    let mut schemas = Schemas::default();
    let mut shown = BTreeSet::new();
    let mut wrong = Vec::new();
    for (number, case) in cases().iter().enumerate() {
        match case.check(&ground, &mut schemas, number).await {
            Ok(rule) => {
                shown.insert(rule);
            }
            Err(error) => wrong.push(format!("{error:#}")),
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    let rules = rules();
    let omitted: Vec<_> = rules.difference(&shown).collect();
    ensure!(omitted.is_empty(), "rules without a case: {omitted:#?}");
    println!("{} rules shown by {} cases", rules.len(), cases().len());
    Ok(())
}

fn cases() -> Vec<Case> {
    [
        cluster::cases(),
        machine::cases(),
        patch::cases(),
        operation::cases(),
        backup::cases(),
        storage::cases(),
        reclaim::cases(),
        access::cases(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn rules() -> BTreeSet<Rule> {
    let mut rules = BTreeSet::new();
    for (_, crd) in ichor_crds::all_crds() {
        let kind = &crd.spec.names.kind;
        for version in &crd.spec.versions {
            let schema = version.schema.as_ref();
            if let Some(schema) = schema.and_then(|s| s.open_api_v3_schema.as_ref()) {
                collect(kind, "", schema, &mut rules);
            }
        }
    }
    rules
}

fn collect(kind: &str, path: &str, schema: &JSONSchemaProps, rules: &mut BTreeSet<Rule>) {
    for rule in schema.x_kubernetes_validations.iter().flatten() {
        let field = format!("{path}{}", rule.field_path.as_deref().unwrap_or_default());
        rules.insert(Rule {
            kind: kind.to_owned(),
            field: field.trim_start_matches('.').to_owned(),
            message: rule.message.clone().unwrap_or_default(),
        });
    }
    for (name, property) in schema.properties.iter().flatten() {
        collect(kind, &format!("{path}.{name}"), property, rules);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = &schema.items {
        collect(kind, &format!("{path}[]"), items, rules);
    }
    // The API server puts the key of a map in brackets, like an index of a list.
    if let Some(JSONSchemaPropsOrBool::Schema(values)) = &schema.additional_properties {
        collect(kind, &format!("{path}[]"), values, rules);
    }
}
