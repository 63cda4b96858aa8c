//! Stores a talosconfig in a Secret. Only the selected context is stored, and of it only what is needed to dial the machine. The
//! talosconfig of a user may have the keys of many clusters, which are not stored.

use crate::actions::api::error::ActionError;
use crate::actions::api::object::random_name;
use crate::actions::api::permission::is_allowed;
use ichor_crds::{TALOSCONFIG_KEY, TALOSCONFIG_SECRET_TYPE};
use ichor_talos::{Talosconfig, TalosconfigError};
use k8s_openapi::api::core::v1::Secret;
use kube::Client;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The text of a talosconfig. [`Talosconfig`] can be used for connections, but does not return its keys.
#[derive(Deserialize, Serialize)]
struct Config<C> {
    context: Option<String>,
    contexts: BTreeMap<String, C>,
}

/// The fields of a context that are needed to dial a machine. The endpoints are not needed, because only the machine of the request is
/// dialled.
#[derive(Deserialize, Serialize)]
struct Context {
    ca: String,
    crt: String,
    key: String,
    /// The proxy that talosctl uses. Ichor uses none.
    #[serde(rename = "proxy-url", default, skip_serializing)]
    proxy_url: Option<String>,
}

/// A talosconfig with one context.
#[derive(Debug, PartialEq, Eq)]
pub struct SingleContext {
    /// Text of the talosconfig.
    pub text: String,
    /// Whether the context had a proxy, which was removed.
    pub had_proxy: bool,
}

/// Returns the talosconfig with only the named context, or else the current one. Fails if it does not contain a valid credential.
pub fn select_context(text: &str, name: Option<&str>) -> Result<SingleContext, TalosconfigError> {
    Talosconfig::parse(text)?.context(name)?;
    select(text, name).ok_or(TalosconfigError::NotATalosconfig { line: None })
}

/// Reduces the text to one context, which is selected like in [`Talosconfig`]; `None` if there is no such context.
fn select(text: &str, name: Option<&str>) -> Option<SingleContext> {
    // Only the selected context must have these fields. Others may use a different kind of login.
    let config: Config<serde_json::Value> = serde_saphyr::from_multiple(text).ok()?.pop()?;
    let current = config.context.filter(|name| !name.is_empty());
    let mut contexts = config.contexts;
    let name = match (name.map(str::to_owned).or(current), contexts.len()) {
        (Some(name), _) => name,
        (None, 1) => contexts.keys().next()?.clone(),
        (None, _) => return None,
    };
    let context: Context = serde_json::from_value(contexts.remove(&name)?).ok()?;
    let had_proxy = context
        .proxy_url
        .as_ref()
        .is_some_and(|url| !url.is_empty());
    let config = Config {
        context: Some(name.clone()),
        contexts: BTreeMap::from([(name, context)]),
    };
    let text = serde_saphyr::to_string(&config).ok()?;
    Some(SingleContext { text, had_proxy })
}

/// Prefix of the names of the Secrets that commands store.
pub const NAME_PREFIX: &str = "reclaim-talosconfig-";
/// What these Secrets contain, for messages.
pub const CONTENT: &str = "talosconfig";

/// Builds the Secret, which is immutable and has a random name.
pub fn secret(namespace: &str, talosconfig: String) -> Secret {
    let mut secret = Secret {
        type_: Some(TALOSCONFIG_SECRET_TYPE.to_owned()),
        string_data: Some(BTreeMap::from([(TALOSCONFIG_KEY.to_owned(), talosconfig)])),
        immutable: Some(true),
        ..Secret::default()
    };
    secret.metadata.name = Some(random_name(NAME_PREFIX));
    secret.metadata.namespace = Some(namespace.to_owned());
    secret
}

/// The verbs for Secrets that storing a talosconfig requires. Admission checks `get`, so that nobody can use the Secret of another user.
/// `patch` makes the request the owner of the Secret, and `delete` removes it when the request no longer needs it.
const VERBS: [&str; 4] = ["create", "get", "patch", "delete"];

/// Checks that the user may store the Secret and delete it again, before anything is stored.
pub async fn check_rights(client: &Client, namespace: &str) -> Result<(), ActionError> {
    let mut missing = Vec::new();
    for verb in VERBS {
        if !is_allowed::<Secret>(client, namespace, verb, None).await? {
            missing.push(verb);
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(ActionError::NotAllowed(format!(
        "you may not {} Secrets in namespace {namespace}, but storing a talosconfig requires this. Ask an administrator to store it:\n  \
         kubectl create secret generic NAME -n {namespace} --type={TALOSCONFIG_SECRET_TYPE} --from-file={TALOSCONFIG_KEY}=FILE\n\
         and to allow you to get this Secret; then use --credential-secret NAME instead of --talosconfig",
        missing.join(", ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: &str = "context: prod\ncontexts:\n  prod:\n    endpoints: [10.5.0.2]\n    nodes: [10.5.0.2]\n    \
        ca: Q0EtUFJPRA==\n    crt: Q1JULVBST0Q=\n    key: S0VZLVBST0Q=\n  lab:\n    ca: Q0EtTEFC\n    \
        crt: Q1JULUxBQg==\n    key: S0VZLUxBQg==\n  omni:\n    endpoints: [https://omni.example]\n    \
        auth:\n      siderov1:\n        identity: alice\n";

    #[test]
    fn only_the_chosen_context_is_kept() {
        let selected = |text: &str, name| select(text, name).map(|selected| selected.text);
        let current = selected(TWO, None).expect("current context");
        assert!(current.contains("S0VZLVBST0Q="), "{current}");
        assert!(!current.contains("S0VZLUxBQg=="), "{current}");
        let lab = selected(TWO, Some("lab")).expect("named context");
        assert!(
            lab.contains("S0VZLUxBQg==") && !lab.contains("S0VZLVBST0Q="),
            "{lab}"
        );
        assert!(
            lab.contains("context: lab") && !lab.contains("endpoints"),
            "{lab}"
        );
        assert_eq!(selected(&lab, None).as_deref(), Some(lab.as_str()));
        let padded = format!("---\n# prod\n---\n{TWO}---\n");
        assert_eq!(selected(&padded, None), Some(current));
        let only = "contexts: {a: {ca: QQ==, crt: Qg==, key: Qw==}}";
        assert!(selected(only, None).is_some_and(|text| text.contains("context: a")));
        assert_eq!(select(TWO, Some("prd")), None);
        assert_eq!(select(TWO, Some("omni")), None);
    }

    #[test]
    fn a_proxy_is_removed_and_reported() {
        for (proxy, want) in [
            ("", false),
            (", proxy-url: \"\"", false),
            (", proxy-url: \"http://proxy.example:3128\"", true),
        ] {
            let text = format!("contexts: {{a: {{ca: QQ==, crt: Qg==, key: Qw=={proxy}}}}}");
            let selected = select(&text, None).expect("a context");
            assert_eq!(selected.had_proxy, want, "{text}");
            assert!(!selected.text.contains("proxy"), "{}", selected.text);
        }
    }

    #[test]
    fn an_unusable_talosconfig_is_rejected_without_showing_keys() {
        for (text, name, want) in [
            ("", None, "has no contexts"),
            ("- S0VZLVBST0Q=", None, "not a talosconfig"),
            (TWO, Some("prd"), "no context \"prd\""),
            (TWO, Some("omni"), "has no ca"),
            // This talosconfig has no certificate.
            (TWO, None, "context \"prod\""),
        ] {
            let said = select_context(text, name).expect_err(text).to_string();
            assert!(said.contains(want), "{text}: {said}");
            assert!(!said.contains("S0VZ") && !said.contains("KEY-"), "{said}");
        }
    }

    #[test]
    fn the_secret_is_of_the_type_that_admission_asks_for() {
        let secret = secret("ichor-system", "text".to_owned());
        assert_eq!(secret.type_.as_deref(), Some("ichor.maesh.dev/talosconfig"));
        assert_eq!(secret.immutable, Some(true));
        let name = secret.metadata.name.expect("a name");
        assert!(name.starts_with("reclaim-talosconfig-"), "{name}");
    }
}
