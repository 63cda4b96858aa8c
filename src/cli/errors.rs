//! Formats errors like kubectl, because people and scripts know its format. `ichor` puts the fields of a spec into words.

use crate::actions::api::error::{ActionError, explain_silent_webhook, failed_request};
use crate::actions::api::permission::explain_forbidden;
use crate::actions::api::refusal::in_plain_words;
use crate::runtime::api_server::{describe_auth, describe_proxy};
use ichor_crds::text::escape_lines;
use kube::client::AuthError;
use kube::core::Status;
use kube::core::response::StatusDetails;
use std::io::Write as _;

/// A command makes up the names of these kinds, so the name of a refused one says nothing.
const REQUESTS: [&str; 3] = ["TalosOperation", "MachineReclaim", "TalosAccessRequest"];

const WITHOUT_API_SERVER: &str = "\
If the cluster is down, see docs/guides/own-cluster-down.md. These commands need no API server:
  ichor talosconfig --objects FOLDER --file talosconfig
  ichor machine show ADDRESS --talosconfig talosconfig";

/// How a refused field is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fields {
    /// `version "v2": …`
    InWords,
    /// `spec.talosUpgrade.version: Invalid value: "v2": …`
    AsPaths,
}

/// Returns the text of an error, without a line break at the end. Hidden characters are escaped, because the text may come from an API
/// server, a file or a plugin.
pub fn render(error: &anyhow::Error) -> String {
    escape_lines(&as_kubectl(error, Fields::InWords)).into_owned()
}

/// Prints an error on standard error. If that is closed, the error is lost.
pub fn print(error: &anyhow::Error) {
    writeln!(std::io::stderr(), "{}", render(error)).ok();
    let is_late = error
        .chain()
        .any(|cause| matches!(cause.downcast_ref(), Some(ActionError::Deadline(_))));
    let has_no_login = error.chain().any(<dyn std::error::Error>::is::<AuthError>);
    if is_late
        || (!has_no_login
            && matches!(
                failed_request(error),
                Some(kube::Error::Service(_) | kube::Error::HyperError(_))
            ))
    {
        writeln!(std::io::stderr(), "{WITHOUT_API_SERVER}").ok();
    }
}

/// Does the same for `kubectl create machinereclaim`, whose output is exactly that of `kubectl create`.
pub fn print_with_paths(error: &anyhow::Error) {
    let text = as_kubectl(error, Fields::AsPaths);
    writeln!(std::io::stderr(), "{}", escape_lines(&text)).ok();
}

fn as_kubectl(error: &anyhow::Error, fields: Fields) -> String {
    let mut causes = error.chain();
    if let Some(auth) = causes.find_map(|cause| cause.downcast_ref::<AuthError>()) {
        return format!("Unable to connect to the server: {}", describe_auth(auth));
    }
    match failed_request(error) {
        Some(kube::Error::Api(status)) => render_status(status, fields),
        Some(kube::Error::Service(_) | kube::Error::HyperError(_)) => {
            // The outer errors only say that a request failed.
            format!("Unable to connect to the server: {}", error.root_cause())
        }
        Some(kube::Error::ProxyProtocolUnsupported { proxy_url }) => {
            format!("error: {}", describe_proxy(proxy_url))
        }
        _ => format!("error: {error:#}"),
    }
}

/// Formats an error response of the API server.
fn render_status(status: &Status, fields: Fields) -> String {
    if let Some(text) = explain_silent_webhook(&status.message) {
        return format!("error: {text}");
    }
    match status.reason.as_str() {
        // Only the answer about a missing object has this reason. Here, the API server does not know the kind.
        reason if status.code == 404 && reason != "NotFound" => {
            "error: the server doesn't have the resource types of Ichor. Check the context of your kubeconfig, or install Ichor"
                .to_owned()
        }
        "Invalid" if fields == Fields::InWords => in_plain_words(&render_invalid(status, fields)),
        "Invalid" => render_invalid(status, fields),
        "Unauthorized" => format!(
            "error: You must be logged in to the server ({})",
            status.message
        ),
        "Forbidden" if fields == Fields::InWords && let Some(remedy) = explain_forbidden(&status.message) => {
            format!("Error from server (Forbidden): {}. {remedy}", status.message)
        }
        "" => format!("Error from server: {}", status.message),
        reason => format!("Error from server ({reason}): {}", status.message),
    }
}

/// `The TalosCluster "x" is invalid: …`, with a list if there are several causes.
fn render_invalid(status: &Status, fields: Fields) -> String {
    let Some(details) = &status.details else {
        return format!("The request is invalid: {}", status.message);
    };
    let head = if fields == Fields::InWords && REQUESTS.contains(&details.kind.as_str()) {
        "error".to_owned()
    } else {
        format!("The {} \"{}\" is invalid", details.kind, details.name)
    };
    match causes(details).as_slice() {
        [] => format!("{head}: {}", status.message),
        [one] => format!("{head}: {one}"),
        many => format!("{head}: \n* {}", many.join("\n* ")),
    }
}

fn causes(details: &StatusDetails) -> Vec<String> {
    let mut causes: Vec<String> = Vec::new();
    for cause in &details.causes {
        let text = if cause.field.is_empty() {
            cause.message.clone()
        } else {
            format!("{}: {}", cause.field, cause.message)
        };
        if !causes.contains(&text) {
            causes.push(text);
        }
    }
    causes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actions::api::error::ActionError;
    use serde_json::{Value, json};

    fn rendered(status: Value) -> String {
        let status: Status = serde_json::from_value(status).expect("Status");
        let error = ActionError::from(kube::Error::Api(Box::new(status)));
        render(&anyhow::Error::from(error).context("while creating"))
    }

    #[test]
    fn errors_are_formatted_like_in_kubectl() {
        for (status, want) in [
            (
                json!({"status": "Failure", "code": 500, "reason": "InternalError",
                    "message": "Internal error occurred: failed calling webhook \"m.ichor.maesh.dev\": no endpoints available"}),
                "error: Ichor's webhook does not respond, so this request was not stored (no endpoints available). To see whether the controller runs: ichor status",
            ),
            (
                json!({"status": "Failure", "code": 403, "reason": "Forbidden", "message": "admission webhook \"w\" denied the request: no"}),
                "Error from server (Forbidden): admission webhook \"w\" denied the request: no",
            ),
            (
                json!({"status": "Failure", "code": 400, "message": "admission webhook \"w\" denied the request: no"}),
                "Error from server: admission webhook \"w\" denied the request: no",
            ),
            (
                json!({"status": "Failure", "code": 404, "reason": "NotFound", "message": "talosclusters.ichor.maesh.dev \"a\" not found"}),
                "Error from server (NotFound): talosclusters.ichor.maesh.dev \"a\" not found",
            ),
            (
                json!({"status": "Failure", "code": 404, "reason": "Failed to parse error data", "message": "404 page not found"}),
                "error: the server doesn't have the resource types of Ichor. Check the context of your kubeconfig, or install Ichor",
            ),
            (
                json!({"status": "Failure", "code": 401, "reason": "Unauthorized", "message": "Unauthorized"}),
                "error: You must be logged in to the server (Unauthorized)",
            ),
            (
                json!({"status": "Failure", "code": 422, "reason": "Invalid", "message": "long", "details": {
                    "name": "a", "kind": "MachineReclaim", "causes": [{"field": "spec.address", "message": "Invalid value: \"x\": must be an IP address"}]}}),
                "error: address \"x\": must be an IP address",
            ),
            (
                json!({"status": "Failure", "code": 422, "reason": "Invalid", "message": "long", "details": {
                    "name": "a", "kind": "TalosCluster", "causes": [{"field": "spec", "message": "one"}, {"message": "two"}, {"field": "spec", "message": "one"}]}}),
                "The TalosCluster \"a\" is invalid: \n* spec: one\n* two",
            ),
        ] {
            assert_eq!(rendered(status), want);
        }
    }

    #[test]
    fn hidden_characters_of_an_api_server_are_escaped() {
        let status =
            json!({"status": "Failure", "code": 500, "message": "\u{1b}[2J\u{202e}lla\u{e0041}"});
        assert_eq!(
            rendered(status),
            r"Error from server: \u{1b}[2J\u{202e}lla\u{e0041}"
        );
    }

    #[test]
    fn other_errors_show_all_causes() {
        let error = anyhow::anyhow!("no such file").context("reading FILE");
        assert_eq!(render(&error), "error: reading FILE: no such file");
    }
}
