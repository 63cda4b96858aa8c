//! Lists what Talos's library has, but nobody has judged.

use crate::talos::features::{Followed, SWITCHES};
use crate::talos::releases::version::Minor;
use crate::talos::replaced::{BOTH, BY_VALUE};
use crate::talos::schema::{self, MAIN, TAGS, Type};
use crate::talos::table::{self, Redacted};
use crate::talos::{kinds, releases};
use crate::{Config, diff};
use serde_json::{Value, json};

/// A secret that looks like a plain word. It is valid base64.
const PLAIN_SECRET: &str = "mountain";

/// Returns a line for each fact in `data/talos.json` that lacks a judgement. `has_credential` says
/// whether Ichor finds a credential in the text of a patch.
pub fn unjudged(has_credential: impl Fn(&str) -> bool) -> Vec<String> {
    let table = table::talos();
    let mut found = Vec::new();
    if Minor::of(table.library).and_then(releases::of).is_none() {
        found.push(format!("Talos {} has no row in releases.rs", table.library));
    }
    for (kind, entry) in &table.kinds {
        if kinds::of(kind).is_none() {
            found.push(format!("{kind} has no row in kinds.rs"));
        }
        let mut replacing = BOTH
            .iter()
            .filter_map(|(document, ..)| document.split(' ').next());
        if entry.replaces_fields
            && !replacing.any(|other| other == *kind)
            && !BY_VALUE.contains(kind)
        {
            found.push(format!(
                "{kind} conflicts with the main document, but has no row in replaced.rs"
            ));
        }
        for redacted in &entry.redacted {
            if !is_protected(kind, redacted, &has_credential) {
                found.push(format!(
                    "Talos redacts {} of {kind}, but Ichor does not treat it as a credential",
                    redacted.path
                ));
            }
        }
    }
    for (name, fields) in &table.structs {
        for (key, notation) in fields {
            for tag in notation
                .split(' ')
                .skip(1)
                .filter(|tag| !TAGS.contains(tag))
            {
                found.push(format!(
                    "{name}.{key} has the tag {tag}, which Ichor does not follow"
                ));
            }
        }
    }
    for name in &table.unknown {
        found.push(format!(
            "{name} is merged or read in a way that Ichor does not follow"
        ));
    }
    for (switch, contracts) in &table.switches {
        let is_followed = SWITCHES.iter().any(|(name, followed)| {
            name == switch
                && match followed {
                    Followed::By(feature) => *contracts == [feature.since().to_string()],
                    Followed::InDefaults | Followed::NoField | Followed::InBundle => true,
                }
        });
        if !is_followed {
            found.push(format!(
                "the switch {switch} changes with contract {}, but SWITCHES in features.rs does not say so",
                contracts.join(" and ")
            ));
        }
    }
    found
}

/// Whether a value in a redacted field counts as a credential, and is hidden in a diff.
fn is_protected(kind: &str, redacted: &Redacted, has_credential: impl Fn(&str) -> bool) -> bool {
    let Some(entry) = schema::kind(kind) else {
        return false;
    };
    let path: Vec<&str> = redacted.path.split('.').collect();
    let document = |secret: &str| {
        let mut document = nested(&entry.ty, &path, secret);
        if kind != MAIN {
            document["apiVersion"] = "v1alpha1".into();
            document["kind"] = kind.into();
        }
        if let Some(switch) = &redacted.r#if {
            document[switch] = true.into();
        }
        document.to_string()
    };
    let secret = redacted.example.as_deref().unwrap_or(PLAIN_SECRET);
    let [Ok(with), Ok(without)] = [secret, ""].map(|text| Config::parse(&document(text))) else {
        return false;
    };
    let differences = diff(&without, &with);
    let is_shown = differences
        .iter()
        .any(|difference| difference.to_string().contains(secret));
    has_credential(&document(secret)) && !differences.is_empty() && !is_shown
}

/// Returns a value of a type that has `secret` at or below a path.
fn nested(ty: &'static Type, path: &[&str], secret: &str) -> Value {
    let below =
        |key: &str, rest| json!({key: nested(ty.field(key).unwrap_or(&Type::Any), rest, secret)});
    match (ty, path) {
        (Type::Pointer(inner), _) => nested(inner, path, secret),
        (Type::Map(_), []) => below("a", path),
        (Type::Struct(name), []) => {
            let text = schema::fields(name)
                .iter()
                .find(|(_, field)| field.ty == Type::Text);
            text.map_or_default(|(key, _)| below(key, path))
        }
        (_, []) => secret.into(),
        (Type::Map(_), ["*", rest @ ..]) => below("a", rest),
        (_, ["*", rest @ ..]) => json!([nested(ty.item(), rest, secret)]),
        (_, [key, rest @ ..]) => below(key, rest),
    }
}
