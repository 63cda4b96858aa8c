//! Resolves `spec.node.name` to one machine (record 0095); `candidates` finds the matches.

use super::candidates::NAMED;
use super::{Facts, Snapshot};
use crate::review::field::FieldError;
use ichor_core::Parsed;
use ichor_core::operations::Kind;
use ichor_crds::TalosMachine;
use std::sync::Arc;

/// The machine that admission set earlier, if an update omits it. Applying the same file again then changes nothing
/// [reapply-changes-nothing].
pub(super) fn kept(facts: &Facts) -> Option<String> {
    let (spec, old) = facts.change_of_spec()?;
    let (node, was) = (Kind::of(spec).node()?, Kind::of(old).node()?);
    let left_out = node.machine.is_none() && node.name == was.name;
    was.machine.clone().filter(|_| left_out)
}

pub(super) fn resolves_to_one_machine(snapshot: &Snapshot) -> Vec<FieldError> {
    let Some(spec) = snapshot.facts.created() else {
        return Vec::new();
    };
    let (Some(node), Some(found)) = (Kind::of(spec).node(), &snapshot.findings.candidates) else {
        return Vec::new();
    };
    let (name, cluster) = (&node.name, &spec.cluster_ref.name);
    let error = match found.machines.as_slice() {
        [] => {
            let machines = list(&found.others);
            let why = format!(
                "no machine of cluster {cluster} has this name, hostname, Node name or address; its machines: {machines}"
            );
            FieldError::not_found("spec.node.name", name, why)
        }
        [one] if !one.is_complete() => {
            let why = format!("is machine {}{}", own_name(one), one.note());
            FieldError::invalid("spec.node.name", name, why)
        }
        [one] if !one.is_approved() => {
            let why = format!("is machine {}, which is not approved", own_name(one));
            FieldError::invalid("spec.node.name", name, why)
        }
        [one] => match node.machine.as_deref() {
            Some(given) if given == own_name(one) => return Vec::new(),
            Some(given) => {
                let why = format!(
                    "{name:?} is machine {}; remove spec.node.machine, which admission sets",
                    own_name(one)
                );
                FieldError::invalid("spec.node.machine", given, why)
            }
            None => FieldError::required(
                "spec.node.machine",
                "admission could not set this field: try again",
            ),
        },
        many => {
            let why = format!(
                "matches several machines: {}; use the name of a TalosMachine",
                list(many)
            );
            FieldError::invalid("spec.node.name", name, why)
        }
    };
    vec![error]
}

/// Lists at most ten machines for a message.
fn list(machines: &[Arc<Parsed<TalosMachine>>]) -> String {
    let one = |machine: &Arc<Parsed<TalosMachine>>| match &machine.spec.hostname {
        Some(hostname) => format!("{} ({hostname})", own_name(machine)),
        None => own_name(machine).to_owned(),
    };
    let mut names: Vec<String> = machines.iter().take(NAMED).map(one).collect();
    if machines.is_empty() {
        names.push("none".to_owned());
    }
    if machines.len() > NAMED {
        names.push("more".to_owned());
    }
    names.join(", ")
}

fn own_name(machine: &TalosMachine) -> &str {
    machine.metadata.name.as_deref().unwrap_or_default()
}
