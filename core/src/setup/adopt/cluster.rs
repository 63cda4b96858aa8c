//! Chooses the spec of an adopted cluster by rendering its members with each candidate spec.

use super::render::Renderer;
use super::specs::{CLUSTER_PROPOSALS, minimal_cluster, networks};
use super::{Input, Member};
use crate::common::version::Minor;
use ichor_crds::{MachineRole, TalosCluster};
use ichor_machineconfig::CONTRACTS;
use std::cmp::Reverse;

/// Maximum number of members that are rendered with each candidate. Control planes come first.
const SAMPLE_SIZE: usize = 24;

/// Returns the TalosCluster that describes the members best, or `None` without a control plane.
///
/// Talos does not record the version contract that a configuration was generated for, and upgrades
/// do not change the contract. So every contract up to the oldest running release is tried. Among
/// the candidates that describe a control plane, the best blocks the fewest machines. On a tie, the
/// candidate with the fewest settings in patches wins, and then the newest contract.
pub(super) fn choose(
    input: &Input<'_>,
    renderer: &Renderer<'_>,
    members: &[&Member],
) -> Option<TalosCluster> {
    let control_planes: Vec<_> = members
        .iter()
        .copied()
        .filter(|member| member.role() == MachineRole::ControlPlane)
        .collect();
    let oldest = members
        .iter()
        .filter_map(|member| Minor::of(&member.talos_version))
        .min();
    let sample = members.get(..SAMPLE_SIZE).unwrap_or(members);
    let count_settings = |cluster: &TalosCluster| -> usize {
        sample
            .iter()
            .flat_map(|member| renderer.draft(cluster, member))
            .map(|draft| draft.settings.len())
            .sum()
    };
    // No patch can change the networks of a cluster, and one control plane may have other networks
    // than the rest. So try each control plane as the model from which the spec is derived.
    let mut models = control_planes.clone();
    models.dedup_by_key(|model| networks(&model.config));
    let contracts = CONTRACTS
        .iter()
        .rev()
        .filter(|contract| Minor::of(&format!("{contract}.0")) <= oldest);
    let pairs = contracts.flat_map(|contract| models.iter().map(move |model| (contract, model)));
    let candidates = pairs.filter_map(|(contract, model)| {
        let mut cluster = minimal_cluster(input, contract, model, &control_planes)?;
        for propose in CLUSTER_PROPOSALS {
            let mut other = cluster.clone();
            propose(&mut other.spec, &model.config);
            if count_settings(&other) < count_settings(&cluster) {
                cluster = other;
            }
        }
        Some(cluster)
    });
    candidates.min_by_key(|cluster| {
        let adoptable_roles: Vec<_> = sample
            .iter()
            .filter(|member| renderer.describe(cluster, member).is_ok())
            .map(|member| member.role())
            .collect();
        let lacks_control_plane = !adoptable_roles.contains(&MachineRole::ControlPlane);
        (
            lacks_control_plane,
            Reverse(adoptable_roles.len()),
            count_settings(cluster),
        )
    })
}
