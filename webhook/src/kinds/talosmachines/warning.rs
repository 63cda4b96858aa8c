//! Warnings about valid requests that are probably mistakes [warn-about-likely-mistakes].

use super::{Snapshot, approves};
use crate::rules::installer_image::{overlay_warning, unpublished_image_warning};
use ichor_core::cluster::warnings::PlanWarning;
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_crds::ABANDON;

/// Configurations are sent only to a machine with the approved certificate [pin-maintenance-certificate]. The warning does not
/// contain the current fingerprint, which a person has to compare with the console [compare-at-the-console].
pub(super) fn fingerprint(snapshot: &Snapshot) -> Option<String> {
    let pinned = snapshot.facts.spec()?.maintenance_fingerprint.as_deref()?;
    let seen = snapshot
        .facts
        .status()?
        .maintenance_fingerprint
        .as_deref()?;
    (pinned != seen && approves(&snapshot.facts)).then(|| {
        "spec.maintenanceFingerprint does not match the current fingerprint of the machine: no configuration is sent until it does. Compare it with the machine's console again".to_owned()
    })
}

/// Some vendors use the same UUID for many boards [distrust-shared-uuids].
pub(super) fn shared_uuid(snapshot: &Snapshot) -> Option<Warning> {
    let uuid = snapshot.facts.spec()?.identity.system_uuid()?;
    (approves(&snapshot.facts) && !uuid.is_distinctive()).then(|| {
        let text = format!("the UUID {uuid} is a vendor default that many boards share: another machine may have it too");
        Warning::new(WarningKind::Lasting, text)
    })
}

pub(super) fn abandoned(snapshot: &Snapshot) -> Option<String> {
    snapshot
        .facts
        .annotates(ABANDON)
        .then(|| PlanWarning::AbandonedMachine.text())
}

/// Warns about an image that the machine cannot pull.
pub(super) fn installer(snapshot: &Snapshot) -> Option<Warning> {
    let install = snapshot.facts.spec()?.install.as_ref()?;
    let cluster = snapshot.findings.cluster.as_ref()?.found()?;
    let version = &cluster.spec.talos_version;
    unpublished_image_warning("spec.install.image", install.image.as_ref()?, version)
}

/// Warns if another image changes the overlay of the machine.
pub(super) fn overlay(snapshot: &Snapshot) -> Option<String> {
    let facts = &snapshot.facts;
    let (spec, old) = facts.change_of_spec()?;
    let cluster = snapshot.findings.cluster.as_ref()?.found()?;
    let mut machine = ichor_crds::TalosMachine::new(&facts.name, spec.clone());
    machine.status = facts.status().cloned();
    overlay_warning(&machine, &cluster.spec).filter(|_| spec.install != old.install)
}
