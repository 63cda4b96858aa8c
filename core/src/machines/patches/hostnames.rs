//! Ensures that a host name from a patch is unique in its cluster, as admission does for
//! `spec.hostname` [unique-approved-machines].

use super::targets;
use crate::MachineExt as _;
use crate::common::text::namespace_flag;
use ichor_crds::text::quoted;
use ichor_crds::{TalosConfigPatch, TalosConfigPatchSpec, TalosMachine, node_name};
use ichor_machineconfig::Merging;
use ichor_machineconfig::{Allowed, CONTRACTS, Patch, network, sample};
use kube::ResourceExt;

/// Whether a patch may set the host name of a single machine. This text search is much faster than
/// parsing the patch.
pub fn may_assign(spec: &TalosConfigPatchSpec) -> bool {
    spec.only_machine().is_some() && spec.patch.contains("hostname")
}

/// Returns the host name that a patch gives its only machine.
pub fn assigned(spec: &TalosConfigPatchSpec) -> Option<String> {
    if !may_assign(spec) {
        return None;
    }
    let patch = Patch::parse_allowing(&spec.patch, &Allowed::all()).ok()?;
    // Use a sample of the oldest contract. It has a single document, so every form of patch
    // applies.
    let base = sample(CONTRACTS.first()?, true)?;
    network::hostname(&patch.apply_skipping(base, Merging::TALOSCTL).ok()?).map(str::to_owned)
}

/// Returns the host name of a machine: from its spec, or from the last of its patches.
pub(crate) fn of_machine(machine: &TalosMachine, patches: &[TalosConfigPatch]) -> Option<String> {
    machine.spec.hostname.clone().or_else(|| {
        patches
            .iter()
            .filter_map(|patch| {
                Some((
                    patch.spec.priority,
                    patch.name_any(),
                    assigned(&patch.spec)?,
                ))
            })
            .max()
            .map(|(_, _, hostname)| hostname)
    })
}

/// Whether `hostname` could collide with that of another machine, so that [`check`] is needed.
/// Admission already keeps the names in the specs unique, so a collision always involves a patch.
pub(crate) fn is_contested<'a>(
    machine: &TalosMachine,
    hostname: &str,
    mut patches: impl Iterator<Item = &'a TalosConfigPatch>,
) -> bool {
    let node = node_name(hostname).unwrap_or_default();
    machine.spec.hostname.is_none() || patches.any(|patch| may_assign_node_name(&patch.spec, &node))
}

/// Fails if `hostname` would give `machine` the same Node name as another approved machine of
/// `cluster`.
pub fn check<'a, 'm>(
    cluster: &str,
    machine: &str,
    hostname: &str,
    machines: impl Iterator<Item = &'m TalosMachine>,
    patches: impl Iterator<Item = &'a TalosConfigPatch>,
) -> Result<(), String> {
    let shown = quoted(hostname, 128);
    let node = node_name(hostname).ok_or_else(|| {
        format!("host name {shown} gives no name for a Node; start it with a letter or a digit")
    })?;
    let is_same = |other: &str| node_name(other).as_ref() == Some(&node);
    let assigning: Vec<_> = patches
        .filter(|patch| may_assign_node_name(&patch.spec, &node))
        .filter(|patch| assigned(&patch.spec).is_some_and(|name| is_same(&name)))
        .collect();
    let others = machines.filter(|other| {
        let reference = other.spec.cluster_ref.as_ref();
        other.is_approved()
            && reference.is_some_and(|reference| reference.name == cluster)
            && other.name_any() != machine
    });
    let rivals = others.filter_map(|other| {
        let source = if other.spec.hostname.as_deref().is_some_and(is_same) {
            "spec.hostname".to_owned()
        } else if let Some(patch) = assigning.iter().find(|patch| targets(patch, other)) {
            format!("TalosConfigPatch {}", patch.name_any())
        } else if other.node_name() == Some(node.as_str()) {
            "status.nodeName".to_owned()
        } else {
            return None;
        };
        let flag = namespace_flag(other.metadata.namespace.as_deref());
        Some((other.name_any(), source, flag))
    });
    // Report the first rival by name, so that the message is the same in every reconcile
    // [steady-state-writes-nothing].
    match rivals.min() {
        None => Ok(()),
        Some((other, source, flag)) => Err(format!(
            "host name {shown} is taken: approved machine {other} is also Node {node:?} ({source}); use another name. Only if that machine is destroyed or stays off: ichor machine remove {other} --unreachable{flag}"
        )),
    }
}

/// Whether a patch may set a host name that results in this Node name. It only searches the text.
fn may_assign_node_name(spec: &TalosConfigPatchSpec, node: &str) -> bool {
    let text = || spec.patch.to_ascii_lowercase().replace('_', "-");
    may_assign(spec) && text().contains(node)
}
