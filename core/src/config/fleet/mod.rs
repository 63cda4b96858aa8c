//! Checks rendered configurations among the machines of a cluster, for admission, the command line and the controller [check-the-render].
//!
//! A cluster may have 10,000 machines, so few of them are rendered: one for each set of patches that a change affects, and for an address
//! only those whose patches contain it. Host names are compared in [`crate::machines::patches::hostnames`].

mod skew;
#[cfg(test)]
mod tests;
mod verdict;

pub use crate::config::claims::{Claim, Conflict, claims};
pub use verdict::Verdict;

use crate::config::claims::{Usage, is_declared, is_in_spec};
use crate::config::configuration::{ConfigurationError, Update};
use crate::config::patch_text::for_role;
use crate::config::target::applies;
use ichor_crds::{MachineTarget, TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage};
use ichor_machineconfig::{
    Allowed, Config, Input, Patch, RankedPatch, RenderError, Running, Secrets, Skipped,
    render_noting,
};
use kube::ResourceExt;
use std::borrow::Cow;
use std::cell::{Cell, OnceCell};
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;

/// The work of a render without patches, in the unit of [`Fleet::limited`].
const RENDER: usize = 8 << 10;

/// The objects of a cluster. Clones share the parsed patches and the limit of work.
#[derive(Clone)]
pub struct Fleet<'a> {
    cluster: &'a TalosCluster,
    machines: Rc<[&'a TalosMachine]>,
    patches: Vec<Rc<Entry<'a>>>,
    storages: Vec<&'a TalosStorage>,
    /// Whether all patches and storages apply to every machine.
    ignores_targets: bool,
    /// The work that may still be done; `None` after some was left out.
    work: Rc<Cell<Option<usize>>>,
}

/// A patch, which is parsed when a render needs it.
struct Entry<'a> {
    object: &'a TalosConfigPatch,
    parsed: OnceCell<Option<Patch>>,
}

impl<'a> Fleet<'a> {
    /// Takes the objects of the cluster, and of its machines the approved ones.
    pub fn new(
        cluster: &'a TalosCluster,
        machines: impl IntoIterator<Item = &'a TalosMachine>,
        patches: impl IntoIterator<Item = &'a TalosConfigPatch>,
        storages: impl IntoIterator<Item = &'a TalosStorage>,
    ) -> Self {
        let name = cluster.name_any();
        let machines = machines.into_iter().filter(|machine| {
            let reference = machine.spec.cluster_ref.as_ref();
            machine.is_approved() && reference.is_some_and(|it| it.name == name)
        });
        let (patches, storages) = (patches.into_iter(), storages.into_iter());
        let patches = patches.filter(|it| it.spec.cluster_ref.name == name);
        let storages = storages.filter(|it| it.spec.cluster_ref.name == name);
        Self {
            cluster,
            machines: machines.collect(),
            patches: patches.map(Entry::new).collect(),
            storages: storages.collect(),
            ignores_targets: false,
            work: Rc::new(Cell::new(Some(usize::MAX))),
        }
    }

    /// Limits the work to that of rendering so many bytes of patches. A [`Verdict`] says if this was not enough.
    #[must_use]
    pub fn limited(self, bytes: usize) -> Self {
        self.work.set(Some(bytes));
        self
    }

    /// Replaces or removes the patch with a name.
    #[must_use]
    pub fn with_patch(mut self, name: &str, patch: Option<&'a TalosConfigPatch>) -> Self {
        self.patches.retain(|it| it.name() != name);
        self.patches.extend(patch.map(Entry::new));
        self
    }

    /// Replaces or removes the storage with a name.
    #[must_use]
    pub fn with_storage(mut self, name: &str, storage: Option<&'a TalosStorage>) -> Self {
        self.storages.retain(|it| it.name_any() != name);
        self.storages.extend(storage);
        self
    }

    /// Returns the objects for a machine that does not exist yet: those whose targets are assumed to include it.
    #[must_use]
    pub fn assuming(&self, includes: impl Fn(Option<&MachineTarget>) -> bool) -> Self {
        let mut fleet = self.clone();
        fleet
            .patches
            .retain(|it| includes(it.object.spec.target.as_ref()));
        fleet
            .storages
            .retain(|it| includes(it.spec.target.as_ref()));
        fleet.machines = Rc::new([]);
        fleet.ignores_targets = true;
        fleet
    }

    /// Returns the approved machines.
    pub fn machines(&self) -> &[&'a TalosMachine] {
        &self.machines
    }

    /// Checks the addresses that an update adds to a machine. Returns those that it shares with others on links that may be isolated.
    pub fn shared(
        &self,
        machine: &TalosMachine,
        added: &[Claim],
    ) -> Result<Vec<IpAddr>, ConfigurationError> {
        let conflicts = added.iter().filter_map(|it| self.conflict(machine, *it));
        let shared = conflicts.map(|conflict| {
            if conflict.is_acceptable() {
                Ok(conflict.address)
            } else {
                Err(ConfigurationError::Conflict(conflict))
            }
        });
        shared.collect()
    }

    /// Like [`Self::shared`], but refuses an address from a Secret, which a status cannot offer for acceptance.
    pub fn check_update(
        &self,
        machine: &TalosMachine,
        update: &Update,
    ) -> Result<Vec<IpAddr>, ConfigurationError> {
        let shared = self.shared(machine, &update.added)?;
        let concealed = update.rendered.concealed();
        if shared
            .iter()
            .any(|address| concealed.contains(&address.to_string()))
        {
            self.check_first(machine, &update.added)?;
        }
        Ok(shared)
    }

    /// Checks the addresses of the first configuration of a machine. It may share only those that the cluster accepts.
    pub fn check_first(
        &self,
        machine: &TalosMachine,
        added: &[Claim],
    ) -> Result<(), ConfigurationError> {
        let mut conflicts = added.iter().filter_map(|it| self.conflict(machine, *it));
        let refused = conflicts.find(|it| !it.is_accepted(self.cluster));
        refused.map_or(Ok(()), |it| Err(ConfigurationError::Conflict(it)))
    }

    /// Finds another machine with the address. A conflict that nobody can accept takes precedence.
    fn conflict(&self, machine: &TalosMachine, claim: Claim) -> Option<Conflict> {
        let bytes: usize = self.patches.iter().map(|it| it.text().len()).sum();
        self.spend(self.machines.len() + bytes / 64)?;
        let (address, written) = (claim.address, claim.address.to_string());
        let patches = self.patches.iter().map(Rc::as_ref);
        let setting: Vec<_> = patches
            .filter(|it| mentions(it.text(), address, &written))
            .collect();
        if setting.is_empty() && is_in_spec(machine, address) {
            return None;
        }
        let own = setting.iter().filter(|it| self.applies(it, machine));
        let own = own.map(|it| it.name()).min();
        let own = own.filter(|_| !is_in_spec(machine, address));
        let conflict = |other: &TalosMachine, usage| Conflict {
            address,
            machines: [(machine.label(), claim.usage), (other.label(), usage)],
            patch: own.map(str::to_owned),
        };
        let others = self.machines.iter().copied();
        let others = others.filter(|it| it.metadata.name != machine.metadata.name);
        // A message names the same machine each time [steady-state-writes-nothing].
        let declared = others.clone().filter(|it| is_declared(it, claim));
        if let Some(other) = declared.min_by_key(|it| &it.metadata.name) {
            return Some(conflict(other, Usage::Dialled));
        }
        let usages = self
            .candidates(others, &setting)
            .into_iter()
            .flat_map(|other| {
                let config = self.render(other).and_then(Result::ok);
                let theirs = config.map(|(config, _)| claims(other, &config));
                let same = theirs
                    .into_iter()
                    .flatten()
                    .filter(move |it| it.address == address);
                same.map(move |it| (other, it.usage))
            });
        let mut acceptable = None;
        for (other, usage) in usages {
            match (claim.usage, usage) {
                (Usage::Virtual, Usage::Virtual) => {}
                (Usage::Other, Usage::Other) => {
                    acceptable.get_or_insert_with(|| conflict(other, usage));
                }
                _ => return Some(conflict(other, usage)),
            }
        }
        acceptable
    }

    /// Returns machines that may get an address from the patches in `setting`. Of those with the same role, and the same patches that may set or
    /// delete it, one stands for all.
    fn candidates<'m>(
        &self,
        machines: impl Iterator<Item = &'m TalosMachine>,
        setting: &[&Entry<'_>],
    ) -> Vec<&'m TalosMachine> {
        let patches = self.patches.iter().filter(|_| !setting.is_empty());
        let deleting = patches.filter(|it| may_delete(it.text()));
        let relevant: Vec<_> = setting
            .iter()
            .copied()
            .chain(deleting.map(Rc::as_ref))
            .collect();
        let mut groups = HashMap::new();
        for machine in machines.filter(|machine| setting.iter().any(|it| self.applies(it, machine)))
        {
            let patches = relevant.iter().filter(|it| self.applies(it, machine));
            let names: Vec<_> = patches.map(|it| it.name()).collect();
            let first = groups
                .entry((is_control_plane(machine), names))
                .or_insert(machine);
            if machine.metadata.name < first.metadata.name {
                *first = machine;
            }
        }
        let mut candidates: Vec<_> = groups.into_values().collect();
        candidates.sort_unstable_by(|one, other| one.metadata.name.cmp(&other.metadata.name));
        candidates
    }

    /// Renders a machine without its secrets, and without patches that cannot be parsed. `None` if the limit of work is reached.
    fn render(
        &self,
        machine: &TalosMachine,
    ) -> Option<Result<(Config, Vec<Skipped>), RenderError>> {
        self.render_by(machine, |_| None)
    }

    /// Does the same with each patch in the form that `convert` returns, if it has one.
    fn render_by(
        &self,
        machine: &TalosMachine,
        convert: fn(&Patch) -> Option<Patch>,
    ) -> Option<Result<(Config, Vec<Skipped>), RenderError>> {
        let patches: Vec<_> = self.patches_of(machine).collect();
        self.spend(RENDER + patches.iter().map(|it| it.text().len()).sum::<usize>())?;
        let patches = patches.into_iter().filter_map(|entry| {
            let parsed = entry
                .parsed
                .get_or_init(|| Patch::parse_allowing(entry.text(), &Allowed::all()).ok());
            let spec = &entry.object.spec;
            let own = for_role(spec, parsed.as_ref()?, is_control_plane(machine));
            Some((entry, convert(&own).map_or(own, Cow::Owned)))
        });
        let patches: Vec<_> = patches.collect();
        let patches = patches.iter().map(|(entry, patch)| RankedPatch {
            priority: entry.object.spec.priority,
            name: entry.name(),
            patch,
        });
        let volumes = self.storages_of(machine).flat_map(|it| &it.spec.volumes);
        Some(render_noting(&Input {
            cluster: self.cluster,
            machine: &machine.spec,
            secrets: &Secrets::placeholders("unknown"),
            running: Running {
                kubernetes: kubernetes_version(machine),
                config: None,
            },
            volumes: &volumes.collect::<Vec<_>>(),
            patches: &patches.collect::<Vec<_>>(),
        }))
    }

    fn patches_of(&self, machine: &TalosMachine) -> impl Iterator<Item = &Entry<'a>> {
        let patches = self.patches.iter().map(Rc::as_ref);
        patches.filter(move |it| self.applies(it, machine))
    }

    fn storages_of(&self, machine: &TalosMachine) -> impl Iterator<Item = &'a TalosStorage> {
        self.storages.iter().copied().filter(move |it| {
            self.ignores_targets || applies(&it.spec.cluster_ref, it.spec.target.as_ref(), machine)
        })
    }

    fn applies(&self, patch: &Entry<'_>, machine: &TalosMachine) -> bool {
        let spec = &patch.object.spec;
        self.ignores_targets || applies(&spec.cluster_ref, spec.target.as_ref(), machine)
    }

    /// Counts work. `None` if it is beyond the limit.
    fn spend(&self, work: usize) -> Option<usize> {
        self.work.update(|left| left?.checked_sub(work));
        self.work.get()
    }
}

impl<'a> Entry<'a> {
    fn new(object: &'a TalosConfigPatch) -> Rc<Self> {
        let parsed = OnceCell::new();
        Rc::new(Self { object, parsed })
    }

    fn name(&self) -> &'a str {
        self.object.metadata.name.as_deref().unwrap_or_default()
    }

    fn text(&self) -> &'a str {
        &self.object.spec.patch
    }
}

/// Whether another machine may have one of these addresses. That specs are unique is checked without a render [unique-approved-machines].
pub fn are_contested<'p>(
    machine: &TalosMachine,
    added: &[Claim],
    patches: &(impl Iterator<Item = &'p TalosConfigPatch> + Clone),
) -> bool {
    added.iter().any(|Claim { address, .. }| {
        let written = address.to_string();
        !is_in_spec(machine, *address)
            || patches
                .clone()
                .any(|it| mentions(&it.spec.patch, *address, &written))
    })
}

/// Whether the text of a patch may contain a deletion. This is much faster than parsing it.
pub fn may_delete(patch: &str) -> bool {
    patch.contains("$patch") || patch.contains("remove")
}

/// Whether the text of a patch contains an address. Only IPv6 addresses have other spellings than `written`.
fn mentions(patch: &str, address: IpAddr, written: &str) -> bool {
    let is_part = |sign: char| sign.is_ascii_hexdigit() || sign == '.' || sign == ':';
    let mut words = patch.split(|sign| !is_part(sign));
    (address.is_ipv6() || patch.contains(written)) && words.any(|it| it.parse() == Ok(address))
}

fn kubernetes_version(machine: &TalosMachine) -> Option<&str> {
    machine.status.as_ref()?.kubernetes_version.as_deref()
}

fn is_control_plane(machine: &TalosMachine) -> bool {
    machine.spec.role == Some(ichor_crds::MachineRole::ControlPlane)
}
