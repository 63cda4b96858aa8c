//! The installer image or the schematic of a machine. It gives root access to the machine, like the install image of the cluster, so it
//! requires the same right, also before the machine is approved. The policy `ichor-machine-images` enforces the same rule
//! when the webhook is not running.

use super::{Facts, Snapshot};
use crate::lookups::{Lookups, Permission};
use crate::request::AdmissionKind;
use crate::review::denial::{Denial, FailedLookup};
use crate::review::field::FieldError;
use crate::rules::schematic::validate_schematic;
use ichor_crds::{TalosCluster, TalosMachine, TalosMachineSpec};

/// Whether the request changes the image, or the cluster of a machine with an image.
pub(super) fn changes(facts: &Facts) -> bool {
    let Some(spec) = facts.spec() else {
        return false;
    };
    let old = facts.old();
    let moves = old.is_some_and(|old| old.cluster_ref != spec.cluster_ref);
    image(spec) != old.and_then(image) || (moves && image(spec).is_some())
}

fn image(spec: &TalosMachineSpec) -> Option<[Option<&str>; 2]> {
    let install = spec.install.as_ref()?;
    let both = [install.image.as_deref(), install.schematic.as_deref()];
    (both != [None, None]).then_some(both)
}

pub(super) fn schematic(facts: &Facts) -> Vec<FieldError> {
    let [new, old] =
        [facts.spec(), facts.old()].map(|spec| spec?.install.as_ref()?.schematic.as_deref());
    validate_schematic("spec.install.schematic", new, old)
}

/// Why the caller may not change the image, if they may not.
pub(super) async fn denial(
    facts: &Facts,
    lookups: &Lookups<'_>,
) -> Result<Option<Denial>, FailedLookup> {
    let cluster = facts.spec().and_then(|spec| spec.cluster_ref.as_ref());
    let permission = changes(facts).then(|| Permission {
        verb: "update",
        resource: TalosCluster::RESOURCE,
        name: cluster.map_or_default(|it| it.name.clone()),
        action: "change spec.install.image of machines",
        role: "ichor-admin",
    });
    match lookups.require(permission).await.err() {
        Some(Denial::FailedLookup(failed)) => Err(failed),
        denial => Ok(denial),
    }
}

/// Requires verb `update` on the cluster for a change of the image.
pub(super) fn needs_update_of_cluster(snapshot: &Snapshot) -> Vec<FieldError> {
    let name = &snapshot.facts.name;
    let denial = snapshot.findings.image.iter();
    let why = denial.map(|denial| denial.message(TalosMachine::KIND, name));
    let install = snapshot.facts.spec().and_then(|it| it.install.as_ref());
    let path = match install.and_then(|it| it.schematic.as_ref()) {
        Some(_) => "spec.install.schematic",
        None => "spec.install.image",
    };
    why.map(|why| FieldError::forbidden(path, why)).collect()
}
