//! Predicts the Talos and Kubernetes upgrades of a machine, by calling the upgrade policy and the
//! preflight checks for images.

use super::{Change, Side, Upgrade};
use crate::MachineExt as _;
use crate::cluster::skew::{Product, Running, preview_warning};
use crate::common::version::is_older;
use crate::config::breaking;
use crate::config::image::{self, Source};
use crate::operations::policy::{self, Decision};
use crate::operations::preflight;
use crate::operations::steps::removed::unchecked_warning;
use ichor_crds::{OperationKind, TalosCluster, TalosMachine};
use ichor_machineconfig::{Concealed, Secrets};

/// The cluster before and after a commit, and the decision of the upgrade policy about the new
/// objects.
pub(super) struct Upgrades<'a> {
    old: &'a TalosCluster,
    new: &'a TalosCluster,
    new_side: &'a Side,
    decision: Decision,
}

impl<'a> Upgrades<'a> {
    pub(super) fn new(old: &'a Side, new: &'a Side) -> Self {
        let machines: Vec<_> = new.machines.iter().collect();
        Self {
            old: &old.cluster,
            new: &new.cluster,
            new_side: new,
            decision: policy::decide(&new.cluster, &machines, &[]),
        }
    }

    /// Adds to `change` the upgrades that the commit requests for a machine, and why they would
    /// wait.
    pub(super) fn add(
        &self,
        change: &mut Change,
        old_machine: &TalosMachine,
        machine: &TalosMachine,
        secrets: &Secrets,
    ) {
        let old = &self.old.spec;
        let new = &self.new.spec;
        let has_other_image = Source::of(&old_machine.spec, old) != Source::of(&machine.spec, new);
        if has_other_image || old.talos_version != new.talos_version {
            let mut upgrade = self.upgrade(Product::Talos, machine, &new.talos_version);
            let step = breaking::Step::of(machine, &new.talos_version);
            upgrade.notes = step.new_release().map(breaking::release_notes);
            if self.new.is_managed() && step.has_known_breakage() {
                match self.new_side.objects(machine).render(None, secrets) {
                    Ok(config) => {
                        upgrade.warnings.extend(step.warnings(&config));
                        let obstacles = breaking::obstacles(&config, machine.is_control_plane());
                        if obstacles.iter().any(|obstacle| step.meets(obstacle)) {
                            change.waits.push("the upgrade waits until you correct the settings that would stop it".to_owned());
                        }
                    }
                    Err(_) => change
                        .unknown
                        .push("which settings the new Talos breaks".to_owned()),
                }
            }
            let needs_upgrade = !policy::has_talos(self.new, machine, &new.talos_version);
            if let Err(why) = self.compare_images(change, &mut upgrade, machine, needs_upgrade) {
                change.unknown.push(why);
            }
            if needs_upgrade {
                change.upgrades.push(upgrade);
            }
        }
        if old.kubernetes_version != new.kubernetes_version {
            let upgrade = self.upgrade(Product::Kubernetes, machine, &new.kubernetes_version);
            if upgrade.old != upgrade.new {
                change.upgrades.push(upgrade);
            }
        }
        if change.upgrades.is_empty() {
            return;
        }
        if machine.has_upgrade_hold() {
            change
                .waits
                .push("upgrades skip the machine because of spec.upgradeHold".to_owned());
        } else if self.decision.start.is_none() {
            change.waits.extend(self.decision.note.clone());
        }
    }

    fn upgrade(&self, product: Product, machine: &TalosMachine, version: &str) -> Upgrade {
        let kind = match product {
            Product::Talos => OperationKind::TalosUpgrade,
            Product::Kubernetes => OperationKind::KubernetesUpgrade,
        };
        let starts_now = self
            .decision
            .start
            .iter()
            .any(|operation| operation.spec.kind == kind);
        let starts_later = self
            .decision
            .upcoming
            .iter()
            .any(|operation| operation.kind == kind);
        let running = Running::of(machine).version(product).unwrap_or_default();
        let warning = match product {
            Product::Talos => preview_warning(version),
            Product::Kubernetes => unchecked_warning(version),
        };
        Upgrade {
            product: product.name(),
            old: running.to_owned(),
            new: version.to_owned(),
            image: Vec::new(),
            warnings: Vec::from_iter(warning),
            notes: None,
            automatic: (starts_now || starts_later) && !machine.has_upgrade_hold(),
            reboots: product == Product::Talos
                && !machine.has_upgrade_hold()
                && !is_older(version, running),
        }
    }

    /// Compares the image that the machine runs with the image that it will get. Adds the
    /// differences to `upgrade`, and the needed acceptances and waits to `change`. The error
    /// describes what cannot be predicted.
    fn compare_images(
        &self,
        change: &mut Change,
        upgrade: &mut Upgrade,
        machine: &TalosMachine,
        needs_upgrade: bool,
    ) -> Result<(), String> {
        let unusable = |why: String| format!("which image the machine gets: {why}");
        let wanted =
            image::Upgrade::new(&upgrade.new, None, machine, &self.new.spec).map_err(unusable)?;
        // Unless the user has requested another image, an upgrade keeps the extensions that the
        // machine runs.
        if !wanted.is_requested() {
            return Ok(());
        }
        let running = machine
            .running_image()
            .ok_or("which image the machine runs")?;
        let installer = wanted.choose(running).map_err(unusable)?.image;
        if !needs_upgrade {
            change.waits.extend(wanted.difference(running));
            return Ok(());
        }
        let Some(image_change) = wanted.image_change(&installer, running) else {
            return Ok(());
        };
        upgrade.image = wanted
            .changes(&installer, running)
            .into_iter()
            .map(conceal)
            .collect();
        if let (Some(old), Some(new)) = (&image_change.old, &image_change.new)
            && upgrade.old == upgrade.new
            && upgrade.image.is_empty()
            && is_reordered(old, new)
        {
            let text = "Only the order of the extensions differs, which gives the image another ID. Restore the order to avoid this upgrade";
            upgrade.warnings.push(text.to_owned());
        }
        // If only the new schematic is known here, the needed acceptances cannot be predicted. The
        // controller will compare it with the schematic that the machine reports.
        if upgrade.automatic && (image_change.old.is_some() || image_change.new.is_none()) {
            let entries = preflight::consent(&preflight::image_change_findings(
                &image_change,
                &installer,
                running,
                true,
            ));
            change.accept.extend(entries.accept);
        }
        if image_change.old.is_none() {
            let parts = image_change.new.iter().flat_map(image::Schematic::parts);
            upgrade.image = parts
                .map(|part| format!("the new image has {}", conceal(part)))
                .collect();
            return Err(
                "what the new image lacks, because the old objects have no schematic. A loss holds the upgrade"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

/// Whether two schematics with the same extensions differ only in their order.
fn is_reordered(old: &image::Schematic, new: &image::Schematic) -> bool {
    old != new && old.clone().with_extensions(&[]).id() == new.clone().with_extensions(&[]).id()
}

/// Hides the secret in a part of an image, because a kernel argument may contain a token.
fn conceal(part: String) -> String {
    if !Concealed::is_private(&part) {
        return part;
    }
    match part.split_once('=') {
        Some((name, _)) if !Concealed::is_private(name) => format!("{name}={}", Concealed::HIDDEN),
        Some(_) | None => Concealed::HIDDEN.to_owned(),
    }
}
