//! Previews what an operation would do. The preview runs the controller's planner and preflight
//! checks, but reads with the user's permissions.

use super::{planned, readings};
use crate::actions::api::object;
use crate::actions::credentials::bundle;
use crate::actions::text::rows::visible;
use crate::runtime::clock;
use ichor_core::backup::snapshot_warning;
use ichor_core::cluster::manifests::restart_warnings;
use ichor_core::cluster::skew::{Running, preview_warning};
use ichor_core::cluster::volumes::UNKNOWN;
use ichor_core::common::text::listed;
use ichor_core::config::breaking::release_notes;
use ichor_core::operations::preflight::{self, ConsentEntries, Facts, Finding, Hold};
use ichor_core::operations::steps::Step;
use ichor_core::operations::steps::removed::unchecked_warning;
use ichor_core::operations::{Batch, Kind, Procedure, Request};
use ichor_core::{MachineExt as _, Parsed};
use ichor_crds::{
    ManifestObject, ManifestState, TalosEtcdBackup, TalosMachine, TalosOperation,
    TalosOperationSpec,
};
use kube::Client;
use kube::api::ListParams;
use std::collections::BTreeMap;

/// What an operation would do.
#[derive(Debug, Default)]
pub struct Preview {
    /// The names of the machines in each batch, and their steps.
    pub batches: Vec<(Vec<String>, Vec<Step>)>,
    /// The objects that differ from the bootstrap manifests, if the operation applies them.
    pub manifests: Vec<ManifestObject>,
    /// The images of an upgrade, each with the names of the machines that get it. The key is `None`
    /// for machines whose running image is not known yet.
    pub images: BTreeMap<Option<String>, Vec<String>>,
    /// What each machine gets in an upgrade of Talos.
    pub upgrades: Vec<MachineUpgrade>,
    /// The URL of the release notes, if the operation upgrades to a new minor release of Talos.
    release_notes: Option<String>,
    /// The names of the machines that reboot through their firmware.
    pub power_cycled: Vec<String>,
    /// What would stop the operation or delay it, and what it risks.
    pub warnings: Vec<String>,
    /// The warnings that stop the operation unless a person confirms them.
    pub to_confirm: Vec<String>,
    /// The Kubernetes version that each machine runs, by display name.
    pub kubernetes: BTreeMap<String, String>,
    /// The entries of `spec.accept` and `spec.confirmDataLoss` that confirm the warnings.
    pub consent: ConsentEntries,
    /// The part of `consent` that a script has to name.
    pub consent_of_script: ConsentEntries,
}

/// One machine in an upgrade of Talos.
#[derive(Debug)]
pub struct MachineUpgrade {
    /// The display name of the machine.
    pub machine: String,
    /// The version that the machine runs now.
    pub from: String,
    /// The version after the upgrade.
    pub to: String,
    /// What the machine's image gains and loses, such as `+iscsi-tools`.
    pub changes: Vec<String>,
}

impl MachineUpgrade {
    /// Returns the machine, both versions and the changes. Hidden characters are escaped.
    pub(crate) fn cells(&self) -> [String; 4] {
        let changes = match self.changes.as_slice() {
            [] => "unchanged".to_owned(),
            all => all.join(", "),
        };
        [&self.machine, &self.from, &self.to, &changes].map(|cell| visible(cell))
    }
}

impl Preview {
    /// Confirms the findings of this preview in the operation's spec. A user who agrees to the
    /// preview confirms only the findings that it has shown.
    pub(crate) fn confirm_in(&self, spec: &mut TalosOperationSpec) {
        self.consent.add_to(spec);
    }

    /// Describes the images, the power cycles and the objects. Hidden characters are escaped.
    pub fn changes(&self) -> Vec<String> {
        let images = self.images.iter().map(|(image, machines)| {
            let image = image.as_deref().unwrap_or("the schematic that they run");
            format!("image for {}: {image}", listed(machines))
        });
        let objects = self.manifests.iter().map(|object| {
            let state = match object.state {
                ManifestState::Outdated => "outdated",
                ManifestState::Obsolete => "obsolete",
                ManifestState::Missing => "missing",
                ManifestState::TakenOver => "left to Helm, Flux or Argo CD",
            };
            format!("{state}: {}", object.name)
        });
        let power_cycles = (!self.power_cycled.is_empty()).then(|| {
            format!(
                "power cycle instead of kexec: {}",
                listed(&self.power_cycled)
            )
        });
        let notes = self
            .release_notes
            .iter()
            .map(|url| format!("release notes: {url}"));
        images
            .chain(notes)
            .chain(power_cycles)
            .chain(objects)
            .map(|line| visible(&line))
            .collect()
    }
}

/// Previews an operation. Fails if the controller would refuse the operation.
/// `allow_local_addresses` allows an Image Factory and machines at local addresses.
pub async fn preview(
    client: &Client,
    operation: &TalosOperation,
    allow_local_addresses: bool,
) -> anyhow::Result<Preview> {
    let spec = &operation.spec;
    let (cluster, machines) = planned::read_cluster(client, operation).await?;
    let plan = planned::plan(operation, &cluster, &machines)?;
    let mut preview = Preview::default();
    add_talos_upgrades(&mut preview, &plan, spec)?;
    if plan.batches.iter().any(Batch::applies_manifests) {
        // For a rollout, such as a Kubernetes upgrade, only the outdated objects are listed.
        preview.manifests = cluster
            .status
            .iter()
            .flat_map(|status| &status.manifests)
            .filter(|object| {
                !Kind::of(spec).is_rollout() || object.state == ManifestState::Outdated
            })
            .cloned()
            .collect();
        preview
            .warnings
            .extend(restart_warnings(&preview.manifests));
    }
    if let Some(rotation) = Request::of(spec).rotation() {
        let left_out = super::left_out::warnings(client, &cluster, &machines, rotation);
        preview.warnings.extend(Box::pin(left_out).await);
    }
    let left_patches = super::left_patches::warning(client, operation).await;
    preview.warnings.extend(left_patches);
    preview
        .warnings
        .extend(backup_warning(client, operation).await);
    if let Some(upgrade) = &spec.talos_upgrade {
        preview.warnings.extend(preview_warning(&upgrade.version));
    }
    if let Some(upgrade) = &spec.kubernetes_upgrade {
        preview.warnings.extend(unchecked_warning(&upgrade.version));
    }
    let facts = Facts {
        operation,
        cluster: &cluster,
        machines: &machines,
        plan: &plan,
        now: clock::now(),
    };
    preview.release_notes = facts
        .new_releases()
        .first()
        .map(|(_, release)| release_notes(*release));
    let readings = Box::pin(readings::read_all(client, &facts, allow_local_addresses)).await;
    let findings = preflight::findings(&facts, &readings);
    let texts = preflight::texts(&findings);
    preview
        .warnings
        .extend(texts.iter().map(|text| visible(text)));
    preview.consent = preflight::consent(&findings);
    preview.consent_of_script = consent_of_script(client, &facts, &findings).await;
    let mut needing_consent = findings;
    needing_consent.retain(|finding| {
        matches!(
            finding.hold,
            Hold::UntilAccepted(_) | Hold::UntilConfirmed(_)
        )
    });
    preview.to_confirm = preflight::texts(&needing_consent)
        .iter()
        .map(|text| visible(text))
        .collect();
    let name_and_kubernetes_version = |machine: &TalosMachine| {
        Some((machine.label(), Running::of(machine).kubernetes?.to_owned()))
    };
    preview.kubernetes = machines
        .iter()
        .filter_map(name_and_kubernetes_version)
        .collect();
    let images = readings
        .components
        .into_iter()
        .flat_map(|components| components.images);
    preview
        .images
        .extend(images.map(|(image, machines)| (Some(image), machines)));
    preview.power_cycled = power_cycled(&plan, spec);
    let names_and_steps = |batch: Batch<'_>| {
        let names = batch.machines.into_iter().map(TalosMachine::label);
        (names.collect(), batch.steps)
    };
    preview.batches = plan.batches.into_iter().map(names_and_steps).collect();
    Ok(preview)
}

/// Warns of a failing backup for which the operation would wait. A user who may not read backups
/// gets no warning.
async fn backup_warning(client: &Client, operation: &TalosOperation) -> Option<String> {
    let namespace = operation.metadata.namespace.as_deref()?;
    let stored = object::list::<TalosEtcdBackup>(client, namespace, &ListParams::default())
        .await
        .ok()?;
    let parsed: Vec<Parsed<TalosEtcdBackup>> = stored.iter().filter_map(object::parsed).collect();
    let backups: Vec<_> = parsed.iter().map(Parsed::object).collect();
    snapshot_warning(&operation.spec, &backups).map(|text| visible(&text))
}

/// Returns the entries that a script of this user has to name.
async fn consent_of_script(
    client: &Client,
    facts: &Facts<'_>,
    findings: &[Finding],
) -> ConsentEntries {
    let mut entries = preflight::consent_of_script(facts, findings);
    // A user who may not read the bundle can never list the PVCs, which says nothing about the
    // cluster. The controller lists them, and holds the wipe if it has to.
    if entries.confirm_data_loss == [UNKNOWN]
        && matches!(bundle(client, facts.cluster).await, Ok(None))
    {
        entries.confirm_data_loss.clear();
    }
    entries
}

/// Adds what each machine gets in an upgrade of Talos.
fn add_talos_upgrades(
    preview: &mut Preview,
    plan: &Procedure<'_>,
    spec: &TalosOperationSpec,
) -> anyhow::Result<()> {
    let Request::TalosUpgrade(block) = Request::of(spec) else {
        return Ok(());
    };
    for (machine, upgrade) in &plan.upgrades {
        let name = machine.label();
        let mut image = block.image.clone();
        let mut changes = Vec::new();
        if let Some(running) = machine.running_image() {
            let choice = upgrade
                .choose(running)
                .map_err(|why| anyhow::anyhow!("{}", visible(&format!("{name}: {why}"))))?;
            changes = upgrade.changes(&choice.image, running);
            image = Some(choice.image);
        }
        preview.images.entry(image).or_default().push(name.clone());
        preview.upgrades.push(MachineUpgrade {
            machine: name,
            from: machine.talos_version().unwrap_or("unknown").to_owned(),
            to: upgrade.version.clone(),
            changes,
        });
    }
    Ok(())
}

/// Returns the names of the machines that reboot without kexec.
fn power_cycled(plan: &Procedure<'_>, spec: &TalosOperationSpec) -> Vec<String> {
    plan.batches
        .iter()
        .filter(|batch| batch.reboots())
        .flat_map(|batch| &batch.machines)
        .filter(|machine| Kind::of(spec).cycles_power || machine.spec.power_cycle == Some(true))
        .map(|machine| machine.label())
        .collect()
}
