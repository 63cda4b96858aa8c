//! The objects of a cluster before or after a commit.

use crate::config::configuration::Objects;
use crate::config::patch_text::is_unread;
use crate::config::target::applies;
use crate::git::pruned::Count;
use crate::machines::patches::{hostnames, targets};
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage};
use kube::ResourceExt as _;
use std::collections::{BTreeMap, BTreeSet};

/// The objects of a cluster. There is no `Debug`, because patches have the texts of their Secrets.
#[derive(Clone)]
pub struct Side {
    /// The cluster.
    pub cluster: TalosCluster,
    /// Its approved machines.
    pub machines: Vec<TalosMachine>,
    /// Its patches. A Secret is read on both sides, or on neither.
    pub patches: Vec<TalosConfigPatch>,
    /// Its storages.
    pub storages: Vec<TalosStorage>,
    /// What stands for the text of each unread patch, such as its ciphertext, by the name of the patch.
    pub sealed: BTreeMap<String, String>,
    /// The machines that have left the files, and whose objects stay.
    pub unlisted: BTreeSet<String>,
    /// The number of patches and storages.
    pub declared: Count,
}

impl Side {
    /// Returns the objects of a machine, without the unread patches.
    pub(super) fn objects(&self, machine: &TalosMachine) -> Objects {
        let patches = self
            .patches
            .iter()
            .filter(|patch| targets(patch, machine) && !is_unread(&patch.spec));
        let storages = self.storages.iter().filter(|storage| {
            applies(
                &storage.spec.cluster_ref,
                storage.spec.target.as_ref(),
                machine,
            )
        });
        Objects {
            machine: machine.clone(),
            cluster: self.cluster.clone(),
            patches: patches.cloned().collect(),
            storages: storages.cloned().collect(),
        }
    }

    /// Returns the host name of a machine, unless it comes from a Secret.
    pub(super) fn hostname(&self, machine: &TalosMachine) -> Option<String> {
        let mut patches = self.objects(machine).patches;
        patches.retain(|patch| patch.spec.secret_ref.is_none());
        hostnames::of_machine(machine, &patches)
    }

    /// Returns the unread patches of a machine in their order: the name of each, and all else that decides its effect.
    pub(super) fn unread(&self, machine: &TalosMachine) -> Vec<(String, String)> {
        let mut patches: Vec<_> = self
            .patches
            .iter()
            .filter(|patch| is_unread(&patch.spec) && targets(patch, machine))
            .collect();
        patches.sort_by_key(|patch| (patch.spec.priority, &patch.metadata.name));
        let describe = |patch: &TalosConfigPatch| {
            let name = patch.name_any();
            let allowed = patch.annotations().get(ichor_crds::ALLOW_UNKNOWN);
            let contracts = [&patch.spec.contract, &self.cluster.spec.version_contract];
            let state = format!(
                "{:?} {} {contracts:?} {allowed:?}",
                self.sealed.get(&name),
                patch.spec.priority
            );
            (name, state)
        };
        patches.into_iter().map(describe).collect()
    }
}
