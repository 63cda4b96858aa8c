//! Chooses the spec of a cluster by rendering its members with each candidate.

use super::render::Renderer;
use super::specs::{OF_CLUSTER, networks, plain};
use super::{Input, Member};
use crate::common::version::Minor;
use ichor_crds::{MachineRole, TalosCluster};
use ichor_machineconfig::CONTRACTS;
use std::cmp::Reverse;

/// Number of members, control planes first, by which the spec of a cluster is chosen.
const SAMPLE: usize = 24;

/// Returns the cluster that describes the members best. Talos does not record the contract of a configuration, and upgrades do not change
/// it. So of those that describe a control plane, it is the one with the fewest blocked machines, then the one with the fewest settings in
/// patches, and then the newest. `None` without a control plane.
pub(super) fn choose(
    input: &Input<'_>,
    renderer: &Renderer<'_>,
    members: &[&Member],
) -> Option<TalosCluster> {
    let control_planes = members.iter().copied();
    let control_planes = control_planes.filter(|it| it.role() == MachineRole::ControlPlane);
    let control_planes: Vec<_> = control_planes.collect();
    let oldest = members.iter().filter_map(|it| Minor::of(&it.talos_version));
    let oldest = oldest.min();
    let sample = members.get(..SAMPLE).unwrap_or(members);
    let settings = |cluster: &TalosCluster| -> usize {
        let drafts = sample.iter().flat_map(|it| renderer.draft(cluster, it));
        drafts.map(|it| it.settings.len()).sum()
    };
    // One control plane may differ from the others in what no patch can change.
    let mut models = control_planes.clone();
    models.dedup_by_key(|it| networks(&it.config));
    let contracts = CONTRACTS.iter().rev();
    let contracts = contracts.filter(|it| Minor::of(&format!("{it}.0")) <= oldest);
    let pairs = contracts.flat_map(|contract| models.iter().map(move |model| (contract, model)));
    let candidates = pairs.filter_map(|(contract, model)| {
        let mut cluster = plain(input, contract, model, &control_planes)?;
        for propose in OF_CLUSTER {
            let mut other = cluster.clone();
            propose(&mut other.spec, &model.config);
            if settings(&other) < settings(&cluster) {
                cluster = other;
            }
        }
        Some(cluster)
    });
    candidates.min_by_key(|cluster| {
        let described = sample
            .iter()
            .filter(|it| renderer.describe(cluster, it).is_ok());
        let roles: Vec<_> = described.map(|it| it.role()).collect();
        let lacks_control_plane = !roles.contains(&MachineRole::ControlPlane);
        (lacks_control_plane, Reverse(roles.len()), settings(cluster))
    })
}
