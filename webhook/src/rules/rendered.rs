//! Validates a change of a TalosConfigPatch, a TalosStorage or a TalosMachine by rendering the
//! configurations of the affected machines, before and after the change [check-the-render].
//!
//! This check only gives early feedback: the controller checks each configuration again before it
//! sends it to a machine. It is therefore safe that admission reads from caches that may be
//! outdated, and skips machines once its work budget is used up.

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

/// The budget of one review, in bytes of patches to apply. It is enough for a few hundred renders
/// with small patches.
const WORK_BUDGET: usize = 2 << 20;
/// Maximum length of a warning in bytes. Clients cut off longer warnings.
const WARNING_MAX: usize = 256;
/// The subject in the message `cannot check …`, which is returned if a lookup fails.
pub(crate) const LOOKUP_SUBJECT: &str = "the rendered configurations";

/// The other objects that determine the configurations of a cluster's machines.
#[derive(Default)]
pub(crate) struct Sources {
    pub(crate) machines: Found<TalosMachine>,
    pub(crate) patches: Found<TalosConfigPatch>,
    pub(crate) storages: Found<TalosStorage>,
}

impl Sources {
    /// Returns the objects of a cluster, ready to be rendered within the budget of one review.
    pub(crate) fn fleet<'a>(&'a self, cluster: &'a TalosCluster) -> Fleet<'a> {
        let machines = self.machines.iter().map(|stored| stored.object());
        let patches = self.patches.iter().map(|stored| stored.object());
        let storages = self.storages.iter().map(|stored| stored.object());
        Fleet::new(cluster, machines, patches, storages).with_work_budget(WORK_BUDGET)
    }
}

/// Lists the machines of a cluster. There may be thousands, so the cache is used even if it may
/// lack a machine that was just admitted.
pub(crate) async fn list_machines(
    lookups: &Lookups<'_>,
    cluster: Option<&LocalReference>,
) -> Result<Found<TalosMachine>, FailedLookup> {
    let name = crate::review::object_names::named(cluster);
    let selector = name.map(|name| Selector::Field("spec.clusterRef.name", name.to_owned()));
    lookups
        .list_others(LOOKUP_SUBJECT, selector.into_iter().collect(), &[])
        .await
}

/// The cluster to render with.
pub(crate) struct Cluster<'a> {
    pub(crate) object: Cow<'a, TalosCluster>,
    /// Whether the other objects can be expected to fit the cluster. False if the cluster does not
    /// exist yet, or is assumed to change its contract.
    is_settled: bool,
}

impl<'a> Cluster<'a> {
    /// Returns the stored cluster. If it does not exist yet, returns a placeholder with `contract`,
    /// or else with the newest contract.
    pub(crate) fn of(
        found: Option<&'a TalosCluster>,
        name: &str,
        contract: Option<&str>,
    ) -> Option<Self> {
        let object = if let Some(found) = found {
            Cow::Borrowed(found)
        } else {
            let spec = json!({
                "endpoint": "https://unknown:6443",
                "talosVersion": contract.or(CONTRACTS.last().copied()),
                "kubernetesVersion": "unknown",
                "secretsBundleRef": {"name": name},
                "kubernetesAccess": "bundle",
            });
            Cow::Owned(TalosCluster::new(name, serde_json::from_value(spec).ok()?))
        };
        let is_settled = found.is_some();
        Some(Self { object, is_settled })
    }

    /// Assumes that the cluster changes to this contract, and that its other patches may follow
    /// later [contract-with-patches].
    pub(crate) fn assume_contract(&mut self, contract: &str) {
        self.object.to_mut().spec.version_contract = Some(contract.to_owned());
        self.is_settled = false;
    }

    /// Judges a change for these machines, each given as it is before and after the change.
    ///
    /// Usually an incomplete configuration is rejected. If the cluster is not settled, other
    /// objects may still be missing, so only invalid values are rejected [declare-in-any-order].
    pub(crate) fn judge<'m, 'f>(
        &self,
        [old, new]: [&Fleet<'f>; 2],
        machines: impl IntoIterator<Item = (&'m TalosMachine, &'m TalosMachine)>,
    ) -> Verdict {
        if self.is_settled {
            return new.judge_change(old, machines, Weight::Incomplete);
        }
        // Problems that existed before the change are not reported, because the other objects may
        // be written for another contract.
        let preexisting = Vec::new();
        let verdict = new.judge_change(old, machines, Weight::Invalid);
        Verdict {
            preexisting,
            ..verdict
        }
    }
}

/// Returns the machines that a target includes, as pairs for [`Cluster::judge`]. Both halves of a
/// pair are the same, because the request changes another object, not the machine.
pub(crate) fn targeted_machines<'m>(
    fleet: &Fleet<'m>,
    cluster: &LocalReference,
    target: Option<&MachineTarget>,
) -> Vec<(&'m TalosMachine, &'m TalosMachine)> {
    fleet
        .machines()
        .iter()
        .copied()
        .filter(|machine| applies(cluster, target, machine))
        .map(|machine| (machine, machine))
        .collect()
}

/// Turns the refusals of a verdict into warnings if `is_exempt` is true, as for an object that is
/// restored from a backup. Machines may already run such an object, and the objects that complete
/// it may be restored later [declare-in-any-order].
pub(crate) fn excuse_refusals_if(verdict: Option<Verdict>, is_exempt: bool) -> Verdict {
    let mut verdict = verdict.unwrap_or_default();
    if is_exempt {
        let refusals = verdict.refusals.drain(..);
        let excused = refusals.map(|text| Warning::new(WarningKind::Excused, text));
        verdict.warnings.splice(..0, excused);
    }
    verdict
}

/// Returns the refusals as errors of a field.
pub(crate) fn field_errors(path: &'static str, verdict: &Verdict) -> Vec<FieldError> {
    verdict
        .refusals
        .iter()
        .map(|text| FieldError::forbidden(path, text))
        .collect()
}

/// Returns the first warning, with the number of the others.
pub(crate) fn summary_warning(verdict: &Verdict) -> Option<Warning> {
    let all = verdict.all_warnings();
    let (first, others) = all.split_first()?;
    let more = match others.len() {
        0 => String::new(),
        more => format!(" (and {more} more)"),
    };
    let prefix_len = first.to_string().len() - first.text.len();
    let text = bounded_bytes(&first.text, WARNING_MAX - prefix_len - more.len()) + &more;
    Some(Warning::new(first.kind, text))
}
