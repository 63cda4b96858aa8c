//! Renders the configuration of a machine: Talos's default one with the values of the cluster, then the settings of the
//! machine, its volumes, and the patches.

mod cluster;
mod draft;
mod empty;
mod error;
mod install;
mod keys;
mod machine;
mod network;
mod running;

pub use error::RenderError;
pub use install::disk_expression;
pub use running::{Running, kubernetes_version};

use crate::merge::delete::Missing;
use crate::talos::releases::version::Minor;
use crate::talos::releases::version::contract_of;
use crate::talos::schema::Merging;
use crate::{Config, RankedPatch, Secrets};
use draft::Draft;
use ichor_crds::{MachineRole, TalosCluster, TalosMachineSpec, UserVolume};
use std::collections::HashSet;

/// Everything that determines the configuration of a machine. The same input gives the same bytes in every release
/// [same-input-same-bytes].
#[derive(Clone, Copy)]
pub struct Input<'a> {
    /// The cluster.
    pub cluster: &'a TalosCluster,
    /// The machine.
    pub machine: &'a TalosMachineSpec,
    /// The secrets of the cluster.
    pub secrets: &'a Secrets,
    /// What the machine runs.
    pub running: Running<'a>,
    /// The volumes of every TalosStorage that targets the machine, in any order.
    pub volumes: &'a [&'a UserVolume],
    /// The patches that target the machine, in any order.
    pub patches: &'a [RankedPatch<'a>],
}

/// A deletion in a patch that has no effect, because neither the objects nor an earlier patch set the value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skipped {
    /// The name of the TalosConfigPatch.
    pub patch: String,
    /// The path of the value.
    pub path: String,
}

/// Renders the configuration of a machine. Without volumes, patches and settings of the machine, it is equivalent to
/// that of Talos's own generator for the contract of the cluster [render-like-talos].
pub fn render(input: &Input<'_>) -> Result<Config, RenderError> {
    patched(input).map(|(config, _)| config)
}

/// Like [`render`], but merges the patches as talosctl does, whatever the contract is.
pub fn render_like_talosctl(input: &Input<'_>) -> Result<Config, RenderError> {
    Ok(patched_with(input, Merging::TALOSCTL)?.0)
}

/// Like [`render`], and also returns the deletions that it has skipped. Two patches may delete the same default, so that each works by itself.
pub fn render_noting(input: &Input<'_>) -> Result<(Config, Vec<Skipped>), RenderError> {
    let (config, mut skipped) = patched(input)?;
    for patch in input.patches.iter().filter(|_| input.patches.len() > 1) {
        if skipped.iter().any(|(name, _)| *name == patch.name)
            && let Ok((_, alone)) = patched(&Input {
                patches: std::slice::from_ref(patch),
                ..*input
            })
        {
            // Compare the targets, because without the other patches, the whole document may be missing.
            let skipped_alone: HashSet<_> =
                alone.iter().map(|(_, missing)| &missing.target).collect();
            skipped.retain(|(name, missing)| {
                *name != patch.name || skipped_alone.contains(&missing.target)
            });
        }
    }
    let skipped = skipped.into_iter().map(|(name, missing)| Skipped {
        patch: name.to_owned(),
        path: missing.path,
    });
    Ok((config, skipped.collect()))
}

/// The skipped deletions of a render, each with the name of its patch.
type Deletions<'a> = Vec<(&'a str, Missing)>;

fn patched<'a>(input: &Input<'a>) -> Result<(Config, Deletions<'a>), RenderError> {
    patched_with(input, Merging::of(contract_of(&input.cluster.spec)))
}

fn patched_with<'a>(
    input: &Input<'a>,
    merging: Merging,
) -> Result<(Config, Deletions<'a>), RenderError> {
    let mut draft = draft(input)?;
    cluster::fill(&mut draft, input);
    machine::fill(&mut draft, input.machine)?;
    install::fill(&mut draft, input)?;
    network::fill(&mut draft, input.machine)?;
    let control_plane = input.cluster.spec.control_plane.as_ref();
    if let Some(size) = control_plane.and_then(|it| it.etcd_partition_size.as_deref()) {
        machine::add_etcd_partition(&mut draft, input.running.etcd_partition(size))?;
    }
    let mut volumes = input.volumes.to_vec();
    volumes.sort_by_key(|volume| &volume.name);
    // While a TalosStorage is renamed, it exists twice.
    volumes.dedup();
    for volume in volumes {
        machine::add_volume(&mut draft, volume)?;
    }
    let mut patches: Vec<_> = input.patches.iter().collect();
    patches.sort_by_key(|it| (it.priority, it.name));
    let contract = draft.contract;
    let (mut config, mut skipped) = (draft.finish()?, Vec::new());
    for RankedPatch { name, patch, .. } in patches {
        let mut missing = Vec::new();
        let changed = patch.change(config, merging, &mut missing);
        config = changed.map_err(|error| RenderError::Patch {
            name: (*name).to_owned(),
            error,
        })?;
        skipped.extend(missing.into_iter().map(|deletion| (*name, deletion)));
    }
    if !input.patches.is_empty() {
        input.running.keep_upgrades(&mut config);
    }
    if input.machine.adopted
        && let Some(running) = input.running.config
    {
        empty::keep_spelling(&mut config, running);
    }
    // No sample has accepted CAs, so the trial of a patch would not notice their deletion.
    cluster::accept_cas(&mut config, input.secrets);
    keys::finish(&mut config, contract, input.running.config, input.secrets);
    Ok((config, skipped))
}

fn draft(input: &Input<'_>) -> Result<Draft, RenderError> {
    let contract = contract_of(&input.cluster.spec);
    let role = input.machine.role.ok_or(RenderError::Machine {
        field: "spec.role",
        problem: "is required: controlplane or worker",
    })?;
    let control_plane = role == MachineRole::ControlPlane;
    let draft = Minor::of_contract(contract).and_then(|minor| Draft::new(minor, control_plane));
    draft.ok_or_else(|| RenderError::Contract {
        contract: contract.to_owned(),
    })
}
