//! Translates one deprecated field of a patch into lines in the format of a newer contract, according
//! to the [`Fate`] of the field.
//!
//! If the value has to be written differently, the old field is kept as a `# was …` comment.

use super::document::{Need, Piece, commented_out};
use crate::migration::effective::disk_match;
use crate::migration::outline::{Block, Entry, comments_in};
use crate::migration::table::{
    ADMISSION, API_SERVER, AUTHORIZER, CLUSTER, CONTROL_PLANE, DISCOVERY, DNS, FLANNEL, Fate,
    HOSTNAME, INSTALL, NODE, POD_SECURITY, RESOLVER, SECCOMP, default_value, implied_refusal,
};
use ichor_machineconfig::DENIED_API_SERVER_ARGUMENTS;
use serde_json::Value;

const NO_SUCCESSOR: &str = "has no successor in the new contract";
const UNREADABLE: &str =
    "becomes another form, so it cannot be a variable, an alias or a deletion; write its value";

/// The deletions of control plane defaults that a migration writes. Each may occur only once,
/// because Talos fails if two patches delete the same key.
pub const SINGLE_DELETIONS: [&str; 2] = [WITHOUT_TAINT, WITHOUT_LABEL];
const WITHOUT_TAINT: &str =
    "taints:\n  node-role.kubernetes.io/control-plane:\n    $patch: delete\n";
const WITHOUT_LABEL: &str =
    "labels:\n  node.kubernetes.io/exclude-from-external-load-balancers:\n    $patch: delete\n";
const BALANCER_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// Returns the new lines for a field. The error is the rest of a sentence that starts with the
/// field's path.
pub(super) fn translate(path: &str, fate: Fate, entry: &Entry) -> Result<Vec<Piece>, String> {
    let was_comment = as_was_comment(path, entry);
    let is_deletion = entry.is_deletion();
    if is_deletion && let Some(default) = default_value(path, fate) {
        // Deleting the field means its default, so translate an entry that sets the default.
        let comments = comments_in(&entry.above) + &comments_in(&entry.text);
        let text = format!(
            "{comments}# The default of Talos, because {path} was deleted.\nit: {default}\n"
        );
        let block = Block::parse(&text).ok_or(UNREADABLE)?;
        return translate(path, fate, block.get("it").ok_or(UNREADABLE)?);
    }
    let value = || entry.value().ok_or(UNREADABLE);
    let flag = || value()?.as_bool().ok_or(UNREADABLE);
    let piece = match fate {
        Fate::Stays => return Ok(Vec::new()),
        // In the old format, control planes keep their role label even if all labels are deleted.
        // So only the load balancer label is deleted here.
        Fate::Moves(NODE, "labels") if is_deletion => {
            control_plane_piece(was_comment + WITHOUT_LABEL)
                .with_need(Need::Key("labels", BALANCER_LABEL))
        }
        Fate::Moves(CLUSTER, "endpoint") if is_deletion => {
            return Err("is deleted, but contract v1.14 requires it; remove the deletion".into());
        }
        // The new format cannot express these deletions, so they become comments. The proof detects
        // whether that changes a machine.
        Fate::Moves(NODE, "taints")
        | Fate::Moves(CLUSTER, _)
        | Fate::Implied(..)
        | Fate::Lost(_)
        | Fate::Disk
            if is_deletion =>
        {
            Piece::comments_only(was_comment)
        }
        Fate::Moves(document, "image") if is_deletion && document != DNS => {
            Piece::comments_only(was_comment)
        }
        Fate::Moves(document, to) => move_field(entry, document, to),
        Fate::Inverts(document) => {
            Piece::new(document, format!("{was_comment}enabled: {}\n", !flag()?))
        }
        Fate::Switch(document, on) if flag()? == on => Piece::new(document, was_comment),
        Fate::Switch(document, _) => Piece::deletion(document, &was_comment),
        // The Kubernetes registry matters only while discovery is on, so leave the decision to the
        // proof.
        Fate::Implied(DISCOVERY, ..) => Piece::comments_only(was_comment),
        Fate::Implied(_, only, _) if flag() == Ok(only) => Piece::comments_only(was_comment),
        Fate::Implied(_, only, remedy) => return Err(implied_refusal(only, remedy)),
        Fate::Lost(remedy) => {
            return Err(format!("{NO_SUCCESSOR}; {remedy}, and remove the field"));
        }
        Fate::Owned => {
            return Err("belongs to the secrets of the cluster; remove it from the patch".into());
        }
        Fate::Named(kind) => return list_to_documents(kind, entry, &was_comment),
        Fate::Addresses => move_name_servers(entry)?,
        Fate::Arguments => move_api_server_arguments(entry, &value()?)?,
        Fate::Cni => match value()?.as_str() {
            Some("flannel") => Piece::new(
                FLANNEL,
                was_comment + "backendType: vxlan\nbackendPort: 4789\n",
            ),
            Some("none" | "custom") => Piece::deletion(FLANNEL, &was_comment),
            _ => return Err(UNREADABLE.into()),
        },
        Fate::Disk => move_install_disk(&value()?, &was_comment)?,
        Fate::Hostname => {
            let mut piece = move_field(entry, HOSTNAME, "hostname");
            piece.text.push_str("auto: \"off\"\n");
            piece
        }
        Fate::StableName if flag()? => {
            Piece::new(HOSTNAME, was_comment + "auto: stable\n").with_need(Need::NoHostnameDocument)
        }
        // Without the document, Talos names a machine after its address.
        Fate::StableName => Piece::deletion(HOSTNAME, &was_comment).with_need(Need::NoHostname),
        Fate::Scheduling if flag()? => control_plane_piece(was_comment + WITHOUT_TAINT)
            .with_need(Need::Key("taints", CONTROL_PLANE)),
        Fate::Scheduling => control_plane_piece(format!(
            "{was_comment}taints:\n  {CONTROL_PLANE}: NoSchedule\n"
        ))
        .with_need(Need::NoTaint),
    };
    Ok(vec![piece])
}

/// Returns the comments above a field, followed by the field itself as a `# was …` comment.
pub(super) fn as_was_comment(path: &str, entry: &Entry) -> String {
    comments_in(&entry.above) + &commented_out(&entry.with_key_replaced(&format!("was {path}:")))
}

/// Creates a piece of the `KubeNodeConfig` that only control planes get.
fn control_plane_piece(text: String) -> Piece {
    Piece {
        is_for_control_planes: true,
        ..Piece::new(NODE, text)
    }
}

/// Moves a field to the path `to` in a document, and keeps the text of its value.
fn move_field(entry: &Entry, document: &str, to: &'static str) -> Piece {
    let mut parents: Vec<_> = to.split('.').collect();
    let key = parents.pop().unwrap_or_default();
    let text = comments_in(&entry.above) + &entry.with_key_replaced(&format!("{key}:"));
    Piece {
        parents,
        ..Piece::new(document, text)
    }
}

/// Moves the extra arguments of the API server. Fails if the new document rejects any of them.
fn move_api_server_arguments(entry: &Entry, value: &Value) -> Result<Piece, String> {
    let names = value
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, _)| name);
    let mut denied = names.filter_map(|name| {
        DENIED_API_SERVER_ARGUMENTS
            .iter()
            .find(|prefix| name.starts_with(**prefix))
    });
    match denied.next() {
        None => Ok(move_field(entry, API_SERVER, "extraArgs")),
        Some(start) => Err(format!(
            "may not have {start}* in contract v1.14; remove these settings here, and write them as a KubeAuthenticationConfig or a KubeAuthorizerConfig in a new patch, with spec.contract: v1.14 if that is a TalosConfigPatch"
        )),
    }
}

/// Turns each name server into a map with an `address`.
fn move_name_servers(entry: &Entry) -> Result<Piece, String> {
    let items = entry.children().ok_or(UNREADABLE)?;
    if items.entries.iter().all(|child| child.key.is_some()) {
        return Ok(move_field(entry, RESOLVER, "nameservers"));
    }
    let mut text = comments_before(entry) + "nameservers:\n";
    for server in &items.entries {
        let lines = comments_in(&server.above) + &server.with_key_replaced("- address:");
        text.extend(lines.lines().flat_map(|line| ["  ", line, "\n"]));
    }
    Ok(Piece::new(RESOLVER, text + &comments_in(&items.below)))
}

/// Turns the path or selector of the installation disk into a CEL expression.
fn move_install_disk(value: &Value, was_comment: &str) -> Result<Piece, String> {
    // A variable is refused. It may stand for a device or for a symlink to one, and the two need
    // different expressions.
    let expression = disk_match(value).filter(|expression| !expression.contains("${")).ok_or(
        "cannot be written as an expression; use spec.install of the TalosMachine, or a disk or selector without a variable or a name",
    )?;
    let text = format!("{was_comment}match: '{}'\n", expression.replace('\'', "''"));
    Ok(Piece {
        parents: vec!["provisioning", "diskSelector"],
        need: if value.is_string() {
            Need::NoSelector
        } else {
            Need::Always
        },
        ..Piece::new(INSTALL, text)
    })
}

/// Turns the admission plugins, the authorizers or the seccomp profiles into documents.
fn list_to_documents(kind: &str, entry: &Entry, was_comment: &str) -> Result<Vec<Piece>, String> {
    let list = entry.children().ok_or(UNREADABLE)?;
    if list.get("$patch").is_some() && kind == ADMISSION {
        return Ok(vec![Piece::deletion(POD_SECURITY, was_comment)]);
    }
    let items: Vec<_> = list
        .entries
        .iter()
        .map(|element| Some((element, element.children()?)))
        .collect::<Option<_>>()
        .ok_or(UNREADABLE)?;
    let mut moved = Vec::new();
    // In the old format, Talos adds the default Node and RBAC authorizers only if the list has none
    // of that type. So delete the default document if the list has its own.
    for (default_type, default) in [("Node", "node"), ("RBAC", "rbac")] {
        let has_type =
            |(_, fields): &(_, Block)| text_of(fields, "type").as_deref() == Some(default_type);
        if kind == AUTHORIZER && items.iter().any(has_type) {
            moved.push(Piece::deletion(&format!("{kind} {default}"), ""));
        }
    }
    for (element, fields) in &items {
        let name = text_of(fields, "name").ok_or("has an item without a name; add one")?;
        let mut text = comments_in(&element.above);
        for field in &fields.entries {
            text.push_str(&comments_in(&field.above));
            if field.key.as_deref() == Some("name") {
                text.push_str(&comments_in(&field.text));
            } else if kind == SECCOMP && field.key.as_deref() == Some("value") {
                text.push_str(&field.with_key_replaced("profile:"));
            } else {
                text.push_str(&field.outdented());
            }
        }
        text.push_str(&comments_in(&fields.below));
        moved.push(Piece::new(&format!("{kind} {name}"), text));
    }
    let Some(first) = moved.first_mut() else {
        return Ok(vec![Piece::comments_only(was_comment.to_owned())]);
    };
    let comments = comments_before(entry) + &comments_in(&list.below);
    first.text.insert_str(0, &comments);
    Ok(moved)
}

fn text_of(fields: &Block, key: &str) -> Option<String> {
    Some(fields.get(key)?.value()?.as_str()?.to_owned())
}

/// Returns the comments above a field, and the comment after its key.
fn comments_before(entry: &Entry) -> String {
    comments_in(&entry.above) + &comments_in(entry.comment().unwrap_or_default())
}
