//! Keeps the host names that patches set unique in their cluster, like those in the specs [unique-approved-machines].

use super::targets;
use ichor_crds::text::quoted;
use ichor_crds::{TalosConfigPatch, TalosConfigPatchSpec, TalosMachine, node_name};
use ichor_machineconfig::{Allowed, CONTRACTS, Patch, network, sample};
use kube::ResourceExt;

/// Whether a patch may give its machine a host name. This is much faster than parsing it.
pub fn may_assign(spec: &TalosConfigPatchSpec) -> bool {
    spec.only_machine().is_some() && spec.patch.contains("hostname")
}

/// Returns the host name that a patch gives its only machine.
pub fn assigned(spec: &TalosConfigPatchSpec) -> Option<String> {
    let patch =
        may_assign(spec).then(|| Patch::parse_allowing(&spec.patch, &Allowed::all()).ok())??;
    // Each form of patch applies to the oldest contract, which has one document.
    let base = sample(CONTRACTS.first()?, true)?;
    network::hostname(&patch.apply_skipping(base).ok()?).map(str::to_owned)
}

/// Returns the host name of a machine: from its spec, or from the last of its patches.
pub fn of_machine(machine: &TalosMachine, patches: &[TalosConfigPatch]) -> Option<String> {
    machine.spec.hostname.clone().or_else(|| {
        let names = patches.iter();
        let names =
            names.filter_map(|it| Some((it.spec.priority, it.name_any(), assigned(&it.spec)?)));
        names.max().map(|(_, _, hostname)| hostname)
    })
}

/// Whether another machine may have the host name of this one. That specs are unique is checked by admission.
pub fn is_contested<'a>(
    machine: &TalosMachine,
    hostname: &str,
    mut patches: impl Iterator<Item = &'a TalosConfigPatch>,
) -> bool {
    let node = node_name(hostname).unwrap_or_default();
    machine.spec.hostname.is_none() || patches.any(|it| mentions(&it.spec, &node))
}

/// Fails if the machine with this name would have the same Node as another approved machine of its cluster.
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
    let patches = patches.filter(|it| mentions(&it.spec, &node));
    let patches: Vec<_> = patches
        .filter(|it| assigned(&it.spec).is_some_and(|name| is_same(&name)))
        .collect();
    let others = machines.filter(|it| {
        let reference = it.spec.cluster_ref.as_ref();
        it.is_approved()
            && reference.is_some_and(|it| it.name == cluster)
            && it.name_any() != machine
    });
    let rivals = others.filter_map(|other| {
        let registered = other.status.as_ref().and_then(|it| it.node_name.as_deref());
        let source = if other.spec.hostname.as_deref().is_some_and(is_same) {
            "spec.hostname".to_owned()
        } else if let Some(patch) = patches.iter().find(|it| targets(it, other)) {
            format!("TalosConfigPatch {}", patch.name_any())
        } else {
            (registered? == node).then(|| "status.nodeName".to_owned())?
        };
        Some((other.name_any(), source))
    });
    // A message names the same machine each time [steady-state-writes-nothing].
    rivals.min().map_or(Ok(()), |(other, source)| {
        Err(format!(
            "host name {shown} is taken: approved machine {other} is also Node {node:?} ({source}); use another name, or delete that TalosMachine if its machine is gone"
        ))
    })
}

fn mentions(spec: &TalosConfigPatchSpec, node: &str) -> bool {
    let text = || spec.patch.to_ascii_lowercase().replace('_', "-");
    may_assign(spec) && text().contains(node)
}
