//! Holds the objects of a cluster on one side of a commit: before it, or after it.

use crate::config::configuration::Objects;
use crate::config::patch_text::is_unread;
use crate::config::target::applies;
use crate::git::pruned::Count;
use crate::machines::patches::{hostnames, targets};
use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage};
use kube::ResourceExt as _;
use std::collections::{BTreeMap, BTreeSet};

/// The objects of a cluster before or after a commit. The type does not implement `Debug`, because
/// the patches contain the texts of their Secrets.
#[derive(Clone)]
pub struct Side {
    /// The cluster.
    pub cluster: TalosCluster,
    /// The approved machines of the cluster.
    pub machines: Vec<TalosMachine>,
    /// The patches of the cluster. The Secret of a patch is read on both sides of the commit, or on
    /// neither.
    pub patches: Vec<TalosConfigPatch>,
    /// The storages of the cluster.
    pub storages: Vec<TalosStorage>,
    /// A stand-in for the text of each patch whose Secret was not read, such as the ciphertext. The
    /// key is the name of the patch.
    pub sealed: BTreeMap<String, String>,
    /// The names of the machines whose file was deleted, but whose TalosMachine stays in the
    /// cluster.
    pub unlisted: BTreeSet<String>,
    /// The names of the machines whose stored status says that they run these objects. Files have
    /// no status.
    pub in_sync: BTreeSet<String>,
    /// The number of patches and storages.
    pub declared: Count,
}

/// A patch whose Secret is encrypted or missing, so that its text is unknown.
#[derive(PartialEq, Eq)]
pub(super) struct UnreadPatch {
    pub(super) name: String,
    /// Everything besides the name that determines the effect of the patch, joined for comparison.
    pub(super) inputs: String,
}

impl Side {
    /// Returns the objects that apply to a machine, without the patches whose Secret was not read.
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

    /// Returns the patches of a machine whose Secret was not read, in the order in which they
    /// apply.
    pub(super) fn unread_patches(&self, machine: &TalosMachine) -> Vec<UnreadPatch> {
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
            let inputs = format!(
                "{:?} {} {contracts:?} {allowed:?}",
                self.sealed.get(&name),
                patch.spec.priority
            );
            UnreadPatch { name, inputs }
        };
        patches.into_iter().map(describe).collect()
    }
}
