//! Checks the rendered configuration of a machine against the other machines of its cluster
//! [check-the-render]. Admission, the command line and the controller all use these checks.
//!
//! A cluster may have 10,000 machines, so only a few are rendered. To judge a change, one machine
//! is rendered for each set of patches that the change affects. To check an address, only machines
//! whose patches contain the address are rendered. Host names are compared in
//! [`crate::machines::patches::hostnames`].

mod blocks;
#[cfg(test)]
mod tests;
mod verdict;

pub use crate::config::claims::Claim;
pub(crate) use crate::config::claims::{Conflict, claims};
pub use blocks::{BlockVerdicts, overriding};
pub use verdict::Verdict;

use crate::MachineExt as _;
use crate::config::claims::{Usage, is_declared, is_in_spec};
use crate::config::configuration::{ConfigurationError, Update};
use crate::config::patch_text::{contract_of, for_role};
use crate::config::target::applies;
use ichor_crds::{MachineTarget, TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage};
use ichor_machineconfig::{
    Allowed, Config, Input, MergeConflict, Patch, RankedPatch, RenderError, Running, Secrets,
    Skipped, merge_conflicts, render_noting,
};
use kube::ResourceExt;
use std::borrow::Cow;
use std::cell::{Cell, OnceCell};
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;

/// The cost of a render without patches, in bytes of patch text (see [`Fleet::with_work_budget`]).
const BASE_RENDER_COST: usize = 8 << 10;

/// The machines, patches and storages of a cluster. Clones share the parsed patches and the work
/// budget.
#[derive(Clone)]
pub struct Fleet<'a> {
    cluster: &'a TalosCluster,
    machines: Rc<[&'a TalosMachine]>,
    patches: Vec<Rc<LazyPatch<'a>>>,
    storages: Vec<&'a TalosStorage>,
    /// Whether all patches and storages apply to every machine.
    ignores_targets: bool,
    /// The remaining work budget; `None` once a check was skipped because the budget was too small.
    budget: Rc<Cell<Option<usize>>>,
}

/// A TalosConfigPatch whose text is parsed only when a render needs it.
struct LazyPatch<'a> {
    object: &'a TalosConfigPatch,
    parsed: OnceCell<Option<Patch>>,
}

impl<'a> Fleet<'a> {
    /// Collects the patches, storages and approved machines that belong to `cluster`. Objects of
    /// other clusters are ignored.
    pub fn new(
        cluster: &'a TalosCluster,
        machines: impl IntoIterator<Item = &'a TalosMachine>,
        patches: impl IntoIterator<Item = &'a TalosConfigPatch>,
        storages: impl IntoIterator<Item = &'a TalosStorage>,
    ) -> Self {
        let name = cluster.name_any();
        let machines = machines.into_iter().filter(|machine| {
            let reference = machine.spec.cluster_ref.as_ref();
            machine.is_approved() && reference.is_some_and(|reference| reference.name == name)
        });
        let patches = patches
            .into_iter()
            .filter(|patch| patch.spec.cluster_ref.name == name);
        let storages = storages
            .into_iter()
            .filter(|storage| storage.spec.cluster_ref.name == name);
        Self {
            cluster,
            machines: machines.collect(),
            patches: patches.map(LazyPatch::new).collect(),
            storages: storages.collect(),
            ignores_targets: false,
            budget: Rc::new(Cell::new(Some(usize::MAX))),
        }
    }

    /// Sets the work budget to the cost of rendering `bytes` bytes of patches. Checks beyond the
    /// budget are skipped, and [`Verdict::is_partial`] reports that.
    #[must_use]
    pub fn with_work_budget(self, bytes: usize) -> Self {
        self.budget.set(Some(bytes));
        self
    }

    /// Replaces the patch called `name` with `patch`, or removes it if `patch` is `None`.
    #[must_use]
    pub fn with_patch(mut self, name: &str, patch: Option<&'a TalosConfigPatch>) -> Self {
        self.patches.retain(|patch| patch.name() != name);
        self.patches.extend(patch.map(LazyPatch::new));
        self
    }

    /// Removes the patches with these sorted names.
    #[must_use]
    pub fn without_patches(mut self, names: &[String]) -> Self {
        self.patches.retain(|patch| {
            let found = names.binary_search_by(|name| name.as_str().cmp(patch.name()));
            found.is_err()
        });
        self
    }

    /// Replaces the storage called `name` with `storage`, or removes it if `storage` is `None`.
    #[must_use]
    pub fn with_storage(mut self, name: &str, storage: Option<&'a TalosStorage>) -> Self {
        self.storages.retain(|storage| storage.name_any() != name);
        self.storages.extend(storage);
        self
    }

    /// Returns a fleet for checking a machine that does not exist yet. The new fleet has no
    /// machines, and only the patches and storages whose target `includes` accepts.
    #[must_use]
    pub fn for_future_machine(&self, includes: impl Fn(Option<&MachineTarget>) -> bool) -> Self {
        let mut fleet = self.clone();
        fleet
            .patches
            .retain(|patch| includes(patch.object.spec.target.as_ref()));
        fleet
            .storages
            .retain(|storage| includes(storage.spec.target.as_ref()));
        fleet.machines = Rc::new([]);
        fleet.ignores_targets = true;
        fleet
    }

    /// Returns the approved machines.
    pub fn machines(&self) -> &[&'a TalosMachine] {
        &self.machines
    }

    /// Checks the addresses that an update adds to a machine. Returns the addresses that another
    /// machine also has, on links that may be isolated from each other. Any other conflict is an
    /// error.
    pub(crate) fn check_added_addresses(
        &self,
        machine: &TalosMachine,
        added: &[Claim],
    ) -> Result<Vec<IpAddr>, ConfigurationError> {
        added
            .iter()
            .filter_map(|claim| self.find_conflict(machine, *claim))
            .map(|conflict| {
                if conflict.is_acceptable() {
                    Ok(conflict.address)
                } else {
                    Err(ConfigurationError::Conflict(conflict))
                }
            })
            .collect()
    }

    /// Like [`Self::check_added_addresses`], but stricter if a shared address comes from a Secret.
    /// The machine's status must not show such an address, so it cannot ask for an acceptance.
    /// Every shared address must then be in `spec.accept` already.
    pub fn check_update(
        &self,
        machine: &TalosMachine,
        update: &Update,
    ) -> Result<Vec<IpAddr>, ConfigurationError> {
        let shared = self.check_added_addresses(machine, &update.added)?;
        let concealed = update.rendered.concealed();
        if shared
            .iter()
            .any(|address| concealed.contains(&address.to_string()))
        {
            self.check_first(machine, &update.added)?;
        }
        Ok(shared)
    }

    /// Checks the addresses in the first configuration of a machine. An address may be shared with
    /// another machine only if the cluster's `spec.accept` allows it.
    pub fn check_first(
        &self,
        machine: &TalosMachine,
        added: &[Claim],
    ) -> Result<(), ConfigurationError> {
        let refused = added
            .iter()
            .filter_map(|claim| self.find_conflict(machine, *claim))
            .find(|conflict| !conflict.is_accepted(self.cluster));
        match refused {
            Some(conflict) => Err(ConfigurationError::Conflict(conflict)),
            None => Ok(()),
        }
    }

    /// Finds another machine that has the claimed address. If there are several, a conflict that
    /// `spec.accept` cannot allow is returned first. Also returns `None` if the work budget is used
    /// up.
    fn find_conflict(&self, machine: &TalosMachine, claim: Claim) -> Option<Conflict> {
        let bytes: usize = self.patches.iter().map(|patch| patch.text().len()).sum();
        // Searching the texts is much cheaper than rendering them, so it costs only a fraction.
        self.spend_budget(self.machines.len() + bytes / 64)?;
        let address = claim.address;
        let written = address.to_string();
        let mentioning: Vec<_> = self
            .patches
            .iter()
            .map(Rc::as_ref)
            .filter(|patch| mentions(patch.text(), address, &written))
            .collect();
        let is_from_spec = is_in_spec(machine, address);
        // Admission already keeps the addresses in specs unique [unique-approved-machines].
        if mentioning.is_empty() && is_from_spec {
            return None;
        }
        let source_patch = if is_from_spec {
            None
        } else {
            mentioning
                .iter()
                .filter(|patch| self.applies(patch, machine))
                .map(|patch| patch.name())
                .min()
        };
        let conflict_with = |other: &TalosMachine, usage| Conflict {
            address,
            machines: [(machine.label(), claim.usage), (other.label(), usage)],
            patch: source_patch.map(str::to_owned),
        };
        let others = self
            .machines
            .iter()
            .copied()
            .filter(|other| other.metadata.name != machine.metadata.name);
        // Choose the machine by name. Otherwise the message could change between reconciles, and
        // cause needless status writes [steady-state-writes-nothing].
        let declared = others.clone().filter(|other| is_declared(other, claim));
        if let Some(other) = declared.min_by_key(|other| &other.metadata.name) {
            return Some(conflict_with(other, Usage::Dialled));
        }
        let usages = self
            .candidates(others, &mentioning)
            .into_iter()
            .flat_map(|other| {
                self.render(other)
                    .and_then(Result::ok)
                    .map(|(config, _)| claims(other, &config))
                    .into_iter()
                    .flatten()
                    .filter(move |other_claim| other_claim.address == address)
                    .map(move |other_claim| (other, other_claim.usage))
            });
        let mut acceptable = None;
        for (other, usage) in usages {
            match (claim.usage, usage) {
                // Machines are meant to share a virtual IP.
                (Usage::Virtual, Usage::Virtual) => {}
                (Usage::Other, Usage::Other) => {
                    acceptable.get_or_insert_with(|| conflict_with(other, usage));
                }
                _ => return Some(conflict_with(other, usage)),
            }
        }
        acceptable
    }

    /// Returns the machines to render in the search for an address, sorted by name. `mentioning`
    /// are the patches that contain the address.
    ///
    /// Machines are grouped by their role and by the patches that may set or delete the address.
    /// Only the first machine of each group is returned.
    fn candidates<'m>(
        &self,
        machines: impl Iterator<Item = &'m TalosMachine>,
        mentioning: &[&LazyPatch<'_>],
    ) -> Vec<&'m TalosMachine> {
        if mentioning.is_empty() {
            return Vec::new();
        }
        let deleting = self.patches.iter().filter(|patch| may_delete(patch.text()));
        let relevant: Vec<_> = mentioning
            .iter()
            .copied()
            .chain(deleting.map(Rc::as_ref))
            .collect();
        let affected =
            machines.filter(|machine| mentioning.iter().any(|patch| self.applies(patch, machine)));
        let mut groups = HashMap::new();
        for machine in affected {
            let names: Vec<_> = relevant
                .iter()
                .filter(|patch| self.applies(patch, machine))
                .map(|patch| patch.name())
                .collect();
            let first = groups
                .entry((machine.is_control_plane(), names))
                .or_insert(machine);
            if machine.metadata.name < first.metadata.name {
                *first = machine;
            }
        }
        let mut candidates: Vec<_> = groups.into_values().collect();
        candidates.sort_unstable_by(|left, right| left.metadata.name.cmp(&right.metadata.name));
        candidates
    }

    /// Renders a machine with placeholders for its secrets, and skips patches that cannot be
    /// parsed. Returns `None` if the work budget is used up.
    fn render(
        &self,
        machine: &TalosMachine,
    ) -> Option<Result<(Config, Vec<Skipped>), RenderError>> {
        let bytes: usize = self
            .patches_of(machine)
            .map(|entry| entry.text().len())
            .sum();
        self.spend_budget(BASE_RENDER_COST + bytes)?;
        let parsed: Vec<_> = self.parsed_patches_of(machine).collect();
        let patches = parsed.iter().map(|(entry, patch)| entry.ranked(patch));
        Some(self.render_with(machine, &patches.collect::<Vec<_>>()))
    }

    fn render_with(
        &self,
        machine: &TalosMachine,
        patches: &[RankedPatch<'_>],
    ) -> Result<(Config, Vec<Skipped>), RenderError> {
        let volumes = self
            .storages_of(machine)
            .flat_map(|storage| &storage.spec.volumes);
        render_noting(&Input {
            cluster: self.cluster,
            machine: &machine.spec,
            secrets: &Secrets::placeholders("unknown"),
            running: Running {
                kubernetes: machine.kubernetes_version(),
                config: None,
            },
            volumes: &volumes.collect::<Vec<_>>(),
            patches,
        })
    }

    /// Returns the settings of a machine for which Ichor merges its patches differently than Talos.
    fn merge_conflicts(&self, machine: &TalosMachine) -> Vec<MergeConflict> {
        let parsed: Vec<_> = self.parsed_patches_of(machine).collect();
        let patches: Vec<_> = parsed
            .iter()
            .map(|(entry, patch)| entry.ranked(patch))
            .collect();
        let contract = contract_of(&self.cluster.spec);
        let unpatched = || Some(self.render_with(machine, &[]).ok()?.0);
        merge_conflicts(contract, unpatched, &patches)
    }

    /// Returns the patches of a machine as its role gets them, without those that cannot be parsed.
    fn parsed_patches_of(
        &self,
        machine: &TalosMachine,
    ) -> impl Iterator<Item = (&LazyPatch<'a>, Cow<'_, Patch>)> {
        self.patches_of(machine).filter_map(move |entry| {
            let parsed = entry
                .parsed
                .get_or_init(|| Patch::parse_allowing(entry.text(), &Allowed::all()).ok());
            let spec = &entry.object.spec;
            let patch = for_role(spec, parsed.as_ref()?, machine.is_control_plane());
            Some((entry, patch))
        })
    }

    fn patches_of(&self, machine: &TalosMachine) -> impl Iterator<Item = &LazyPatch<'a>> {
        self.patches
            .iter()
            .map(Rc::as_ref)
            .filter(move |patch| self.applies(patch, machine))
    }

    fn storages_of(&self, machine: &TalosMachine) -> impl Iterator<Item = &'a TalosStorage> {
        self.storages.iter().copied().filter(move |storage| {
            self.ignores_targets
                || applies(
                    &storage.spec.cluster_ref,
                    storage.spec.target.as_ref(),
                    machine,
                )
        })
    }

    fn applies(&self, patch: &LazyPatch<'_>, machine: &TalosMachine) -> bool {
        let spec = &patch.object.spec;
        self.ignores_targets || applies(&spec.cluster_ref, spec.target.as_ref(), machine)
    }

    /// Subtracts `work` from the budget and returns the rest; `None` if the budget is used up.
    fn spend_budget(&self, work: usize) -> Option<usize> {
        self.budget.update(|left| left?.checked_sub(work));
        self.budget.get()
    }
}

impl<'a> LazyPatch<'a> {
    fn new(object: &'a TalosConfigPatch) -> Rc<Self> {
        let parsed = OnceCell::new();
        Rc::new(Self { object, parsed })
    }

    fn name(&self) -> &'a str {
        self.object.metadata.name.as_deref().unwrap_or_default()
    }

    fn ranked<'p>(&'p self, patch: &'p Patch) -> RankedPatch<'p> {
        RankedPatch {
            priority: self.object.spec.priority,
            name: self.name(),
            patch,
        }
    }

    fn text(&self) -> &'a str {
        &self.object.spec.patch
    }
}

/// Whether another machine may have one of the `added` addresses, so that a [`Fleet`] must check
/// them. An address that is in the spec of the machine and in no patch needs no such check, because
/// admission keeps the addresses in specs unique [unique-approved-machines].
pub fn may_conflict<'p>(
    machine: &TalosMachine,
    added: &[Claim],
    patches: &(impl Iterator<Item = &'p TalosConfigPatch> + Clone),
) -> bool {
    added.iter().any(|Claim { address, .. }| {
        let written = address.to_string();
        !is_in_spec(machine, *address)
            || patches
                .clone()
                .any(|patch| mentions(&patch.spec.patch, *address, &written))
    })
}

/// Whether the text of a patch may contain a deletion. Searching the text is much faster than
/// parsing the patch.
pub fn may_delete(patch: &str) -> bool {
    patch.contains("$patch") || patch.contains("remove")
}

/// Whether the text of a patch contains `address`, which `written` has as a string. An IPv4 address
/// has only that spelling, so a substring search rules out most patches. An IPv6 address has
/// several spellings, so the words of the patch are always parsed.
fn mentions(patch: &str, address: IpAddr, written: &str) -> bool {
    let is_address_character =
        |character: char| character.is_ascii_hexdigit() || character == '.' || character == ':';
    let mut words = patch.split(|character| !is_address_character(character));
    (address.is_ipv6() || patch.contains(written)) && words.any(|word| word.parse() == Ok(address))
}
