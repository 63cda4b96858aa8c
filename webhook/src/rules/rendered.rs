//! Judges a patch, a storage or a machine by the configurations that are rendered with it [check-the-render]. The
//! controller applies the same rules before it acts, so they may use caches, and may leave out machines.

use crate::lookups::{Found, Lookups};
use crate::ports::Selector;
use crate::review::denial::FailedLookup;
use crate::review::field::FieldError;
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_core::config::fleet::{Fleet, Verdict};
use ichor_core::config::target::applies;
use ichor_crds::text::bounded_bytes;
use ichor_crds::{
    LocalReference, MachineTarget, TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage,
};
use ichor_machineconfig::{CONTRACTS, Weight};
use serde_json::json;
use std::borrow::Cow;

/// The work for one review, in bytes of patches. It is enough for some hundred renders with small patches.
const WORK: usize = 2 << 20;
/// Clients cut off longer warnings.
const WARNING_MAX: usize = 256;
/// Completes `cannot check …`.
pub(crate) const RENDERS: &str = "the rendered configurations";

/// The other objects that determine the configurations of a cluster's machines.
#[derive(Default)]
pub(crate) struct Sources {
    pub(crate) machines: Found<TalosMachine>,
    pub(crate) patches: Found<TalosConfigPatch>,
    pub(crate) storages: Found<TalosStorage>,
}

impl Sources {
    /// Returns the objects of a cluster.
    pub(crate) fn fleet<'a>(&'a self, cluster: &'a TalosCluster) -> Fleet<'a> {
        let machines = self.machines.iter().map(|it| &***it);
        let patches = self.patches.iter().map(|it| &***it);
        let storages = self.storages.iter().map(|it| &***it);
        Fleet::new(cluster, machines, patches, storages).limited(WORK)
    }
}

/// Lists the machines of a cluster, from the cache even if one was just admitted: there may be thousands.
pub(crate) async fn machines(
    lookups: &Lookups<'_>,
    cluster: Option<&LocalReference>,
) -> Result<Found<TalosMachine>, FailedLookup> {
    let name = crate::review::object_names::named(cluster);
    let selector = name.map(|name| Selector::Field("spec.clusterRef.name", name.to_owned()));
    lookups
        .list_others(RENDERS, selector.into_iter().collect(), &[])
        .await
}

/// The cluster to render with.
pub(crate) struct Cluster<'a> {
    pub(crate) object: Cow<'a, TalosCluster>,
    /// Whether the other objects can be expected to fit it.
    is_settled: bool,
}

impl<'a> Cluster<'a> {
    /// Returns the cluster, or one with `contract` (by default the newest) if it does not exist yet.
    pub(crate) fn of(
        found: Option<&'a TalosCluster>,
        name: &str,
        contract: Option<&str>,
    ) -> Option<Self> {
        let object = if let Some(found) = found {
            Cow::Borrowed(found)
        } else {
            let spec = json!({
                "endpoint": "https://unknown:6443", "talosVersion": contract.or(CONTRACTS.last().copied()),
                "kubernetesVersion": "unknown", "secretsBundleRef": {"name": name}, "kubernetesAccess": "bundle",
            });
            Cow::Owned(TalosCluster::new(name, serde_json::from_value(spec).ok()?))
        };
        let is_settled = found.is_some();
        Some(Self { object, is_settled })
    }

    /// Assumes that the cluster changes to this contract, and that its other patches may follow later [contract-with-patches].
    pub(crate) fn move_to(&mut self, contract: &str) {
        self.object.to_mut().spec.version_contract = Some(contract.to_owned());
        self.is_settled = false;
    }

    /// Judges a change for these machines. Before the cluster exists, other objects are still missing too, so only wrong
    /// values are refused [declare-in-any-order].
    pub(crate) fn judge<'m, 'f>(
        &self,
        [old, new]: [&Fleet<'f>; 2],
        machines: impl IntoIterator<Item = (&'m TalosMachine, &'m TalosMachine)>,
    ) -> Verdict {
        if self.is_settled {
            return new.judge_change(old, machines, Weight::Incomplete);
        }
        // The other objects may be written for another contract.
        let known = Vec::new();
        let verdict = new.judge_change(old, machines, Weight::Invalid);
        Verdict { known, ..verdict }
    }
}

/// Returns the machines that a target includes, as they are before and after a change of another object.
pub(crate) fn targeted<'m>(
    fleet: &Fleet<'m>,
    cluster: &LocalReference,
    target: Option<&MachineTarget>,
) -> Vec<(&'m TalosMachine, &'m TalosMachine)> {
    let machines = fleet.machines().iter().copied();
    let machines = machines.filter(|it| applies(cluster, target, it));
    machines.map(|it| (it, it)).collect()
}

/// Machines may run what a restored object says, and the objects that complete it may follow. So its problems are
/// warnings [declare-in-any-order].
pub(crate) fn excused(verdict: Option<Verdict>, is_restored: bool) -> Verdict {
    let mut verdict = verdict.unwrap_or_default();
    if is_restored {
        let refusals = verdict.refusals.drain(..);
        let excused = refusals.map(|text| Warning::new(WarningKind::Excused, text));
        verdict.warnings.splice(..0, excused);
    }
    verdict
}

/// Returns the refusals as errors of a field.
pub(crate) fn errors(path: &'static str, verdict: &Verdict) -> Vec<FieldError> {
    let refusals = verdict.refusals.iter();
    refusals
        .map(|text| FieldError::forbidden(path, text))
        .collect()
}

/// Returns the first warning, with the number of the others.
pub(crate) fn warning(verdict: &Verdict) -> Option<Warning> {
    let all = verdict.all_warnings();
    let (first, others) = all.split_first()?;
    let more = match others.len() {
        0 => String::new(),
        more => format!(" (and {more} more)"),
    };
    let start = first.to_string().len() - first.text.len();
    let text = bounded_bytes(&first.text, WARNING_MAX - start - more.len()) + &more;
    Some(Warning::new(first.kind, text))
}
