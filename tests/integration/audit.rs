//! Compares the rights of the controller's roles with its requests in the whole test run [least-privilege]: no request was forbidden, and
//! every right was used.
//!
//! This is `make test-rights`. Each tier of the tests writes the audit logs of its API servers to its own `ICHOR_AUDIT_DIR`.
//! Tests that act as the controller's account write theirs elsewhere (`ControlPlane::start_unaudited`).

use anyhow::{Context, Result, ensure};
use ichor_ground::ensure_eq;
use serde::Deserialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;

const ACCOUNT: &str = "system:serviceaccount:ichor-system:ichor-controller";
const NAMESPACE: &str = "ichor-system";

/// The fields of an audit event that this test reads.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    verb: String,
    user: User,
    impersonated_user: Option<User>,
    #[serde(rename = "requestURI")]
    request_uri: String,
    object_ref: Option<ObjectRef>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct User {
    username: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[derive(Default)]
struct ObjectRef {
    api_group: String,
    resource: String,
    subresource: String,
    namespace: String,
    name: String,
}

impl Event {
    /// Returns `allow` or `forbid`; `None` if the request has failed before its authorisation.
    fn decision(&self) -> Option<&str> {
        let decision = self.annotations.get("authorization.k8s.io/decision");
        decision.map(String::as_str)
    }

    /// Returns the verb and the path, without the query.
    fn request(&self) -> String {
        let path = self.request_uri.split('?').next().unwrap_or_default();
        format!("{} {path}", self.verb)
    }
}

/// One verb on one resource, from a rule of a role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Right {
    role: String,
    namespaced: bool,
    group: String,
    resource: String,
    verb: String,
    names: Vec<String>,
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            role,
            group,
            resource,
            verb,
            names,
            ..
        } = self;
        let dot = if group.is_empty() { "" } else { "." };
        write!(f, "{role}: {verb} {resource}{dot}{group}")?;
        if names.is_empty() {
            Ok(())
        } else {
            write!(f, " {}", names.join(", "))
        }
    }
}

impl Right {
    fn covers(&self, event: &Event) -> bool {
        let Some(object) = &event.object_ref else {
            return false;
        };
        let resource = match object.subresource.as_str() {
            "" => object.resource.clone(),
            sub => format!("{}/{sub}", object.resource),
        };
        self.verb == event.verb
            && self.group == object.api_group
            && self.resource == resource
            && (!self.namespaced || object.namespace == NAMESPACE)
            && (self.names.is_empty() || self.names.contains(&object.name))
    }
}

/// A document of the manifests. Only roles have rules.
#[derive(Deserialize)]
struct Document {
    kind: String,
    #[serde(default)]
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    api_groups: Vec<String>,
    resources: Vec<String>,
    verbs: Vec<String>,
    #[serde(default)]
    resource_names: Vec<String>,
}

/// Returns every right of the Role and the ClusterRole.
fn rights() -> Result<Vec<Right>> {
    let path = ichor_ground::paths::workspace().join("manifests/base/rbac/controller.yaml");
    let text = std::fs::read_to_string(&path)?;
    let mut rights = Vec::new();
    for document in text.split("\n---\n") {
        let document: Document = serde_saphyr::from_str(document)?;
        for rule in &document.rules {
            for group in &rule.api_groups {
                for resource in &rule.resources {
                    for verb in &rule.verbs {
                        rights.push(Right {
                            role: document.kind.clone(),
                            namespaced: document.kind == "Role",
                            group: group.clone(),
                            resource: resource.clone(),
                            verb: verb.clone(),
                            names: rule.resource_names.clone(),
                        });
                    }
                }
            }
        }
    }
    ensure!(rights.len() > 10, "no roles found in {}", path.display());
    Ok(rights)
}

/// Returns the paths of the audit logs.
fn logs() -> Result<Vec<PathBuf>> {
    let remedy = "this test reads the audit logs of all other tests, so run `make test test-more test-rights`";
    let folders = std::env::var_os("ICHOR_AUDIT_DIRS")
        .with_context(|| format!("ICHOR_AUDIT_DIRS is not set: {remedy}"))?;
    let mut logs = Vec::new();
    for folder in std::env::split_paths(&folders) {
        let missing = || format!("no audit log in {}: {remedy}", folder.display());
        let before = logs.len();
        for entry in std::fs::read_dir(&folder).with_context(missing)? {
            let path = entry?.path();
            if path.extension().is_some_and(|kind| kind == "log") {
                logs.push(path);
            }
        }
        ensure!(logs.len() > before, missing());
    }
    Ok(logs)
}

/// Calls `handle` for the events of the controller's account, without those of users who impersonate it.
fn for_each_controller_event(mut handle: impl FnMut(Event)) -> Result<()> {
    for log in logs()? {
        let file = std::fs::File::open(&log)?;
        for line in BufReader::new(file).lines() {
            let line = line?;
            // Most lines are about other accounts, and the last line of a log may be incomplete.
            if !line.contains(ACCOUNT) {
                continue;
            }
            let Ok(event) = serde_json::from_str::<Event>(&line) else {
                continue;
            };
            if event.user.username == ACCOUNT && event.impersonated_user.is_none() {
                handle(event);
            }
        }
    }
    Ok(())
}

/// The requests of the controller, compared with its rights.
struct Audit {
    rights: Vec<Right>,
    unused: BTreeSet<Right>,
    allowed: BTreeSet<String>,
    /// How often each request that no right covers was forbidden.
    forbidden: BTreeMap<String, u32>,
}

impl Audit {
    fn new(rights: Vec<Right>) -> Self {
        Self {
            unused: rights.iter().cloned().collect(),
            allowed: BTreeSet::new(),
            forbidden: BTreeMap::new(),
            rights,
        }
    }

    fn add(&mut self, event: &Event) {
        if event.decision() == Some("allow") {
            self.unused.retain(|right| !right.covers(event));
            self.allowed.insert(event.request());
        } else if event.decision() == Some("forbid")
            && !self.rights.iter().any(|right| right.covers(event))
        {
            *self.forbidden.entry(event.request()).or_default() += 1;
        }
    }

    /// Returns the requests for which a right is missing. An API server that starts forbids everything until it has read the roles. So a
    /// request is no evidence if a right covers it, or if it was allowed at another time, as by the roles that every account has.
    fn lacking(&self) -> BTreeMap<String, u32> {
        let mut lacking = self.forbidden.clone();
        lacking.retain(|request, _| !self.allowed.contains(request));
        lacking
    }
}

#[test]
fn a_starting_api_server_is_told_from_a_missing_right() -> Result<()> {
    let event = |decision: &str, verb: &str, resource: &str| {
        let object =
            (resource != "version").then(|| json!({"resource": resource, "namespace": NAMESPACE}));
        serde_json::from_value::<Event>(json!({
            "verb": verb, "user": {"username": ACCOUNT}, "requestURI": format!("/{resource}?for={decision}"),
            "objectRef": object, "annotations": {"authorization.k8s.io/decision": decision},
        }))
    };
    let mut audit = Audit::new(rights()?);
    for (decision, verb, resource) in [
        ("forbid", "get", "secrets"),
        ("forbid", "get", "version"),
        ("allow", "get", "version"),
        ("forbid", "deletecollection", "secrets"),
        ("", "deletecollection", "secrets"),
    ] {
        audit.add(&event(decision, verb, resource)?);
    }
    let lacking = [("deletecollection /secrets".to_owned(), 1)];
    ensure_eq!(audit.lacking(), BTreeMap::from(lacking));
    // A right that no binding grants is never used, so the audit still finds it.
    ensure_eq!(audit.unused.len(), Audit::new(rights()?).unused.len());
    Ok(())
}

#[test]
#[ignore = "reads the audit logs of all other tests: make test-rights"]
fn the_controller_has_exactly_the_rights_that_it_uses() -> Result<()> {
    let mut audit = Audit::new(rights()?);
    let mut count = 0_u64;
    for_each_controller_event(|event| {
        count += 1;
        audit.add(&event);
    })?;
    let forbidden = audit.lacking();
    ensure!(
        count > 100,
        "only {count} requests of {ACCOUNT} are in the logs"
    );
    ensure!(
        forbidden.is_empty(),
        "the controller lacks rights for these requests: {forbidden:#?}"
    );
    let unused: Vec<String> = audit.unused.iter().map(ToString::to_string).collect();
    ensure!(
        unused.is_empty(),
        "the controller never used these rights: {unused:#?}"
    );
    Ok(())
}
